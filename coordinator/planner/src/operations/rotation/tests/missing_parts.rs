//! Clusters that lack a part which others have.

use super::*;

#[test]
fn a_cluster_without_cluster_info_moves_all_the_same() {
    let (mut facts, intent) = soaking();
    if let Observed::Known(objects) = &mut facts.objects {
        objects.info_signed = false;
    }
    let unsigned = next(&facts, &intent, NOW).steps;
    assert_eq!(kinds(&unsigned), [StepKind::SetObjects]);
    if let Observed::Known(objects) = &mut facts.objects {
        objects.info.clear();
    }
    let decision = next(&facts, &intent, NOW);
    assert_eq!(
        (decision.steps, decision.advance),
        (vec![], Some(Advance::To(Stage::Drop)))
    );
}

#[test]
fn a_dead_load_balancer_can_be_left_for_something_else() {
    let (mut facts, mut intent) = cluster(0);
    let mut balancer = node_intent(9);
    (balancer.member, balancer.balancer) = (false, true);
    intent.nodes.push(balancer);
    let dead = NodeFacts {
        connected: false,
        ..fresh_node()
    };
    facts.nodes.insert(name("n9"), dead);
    intent.endpoint.address = address("10.0.0.9");
    let begins = |host: &str, external: bool| {
        let mut intent = intent.clone();
        intent.operation = Some(ActiveOperation::Rotation(Rotation {
            target: address(host),
            other: Some(address("10.0.0.9")),
            external,
            ..rotation(Stage::Accept)
        }));
        next(&facts, &intent, NOW).waits.is_empty()
    };
    assert!(begins("foreign", true));
    assert!(begins("10.0.0.2", false), "a control plane's own address");
    assert!(!begins("10.0.0.99", false), "another one of ours");
}

/// Its agent lives, and HAProxy does not. It is tried to mend it once.
#[test]
fn a_broken_load_balancer_can_be_left_for_something_else() {
    let (mut facts, mut intent) = cluster(0);
    for n in [8, 9] {
        let mut balancer = node_intent(n);
        (balancer.member, balancer.balancer) = (false, true);
        intent.nodes.push(balancer);
        let mut node = prepared_node();
        node.balancer = Observed::Known(BalancerFacts {
            running: n == 8,
            current: n == 8,
            members: ["n1", "n2", "n3"].map(name).into(),
            ..BalancerFacts::default()
        });
        facts.nodes.insert(name(&format!("n{n}")), node);
    }
    intent.endpoint.address = address("10.0.0.9");
    let waits = |facts: &Facts, host: &str, external: bool| {
        let mut intent = intent.clone();
        intent.operation = Some(ActiveOperation::Rotation(Rotation {
            target: address(host),
            other: Some(address("10.0.0.9")),
            external,
            ..rotation(Stage::Accept)
        }));
        let round = round::next(facts, &intent, NOW);
        let mends = kinds(&round.side).contains(&StepKind::ConfigureBalancer);
        let waits = round.operation.waits == [WaitingOn::BalancerOutdated(name("n9"))];
        assert_eq!(mends, waits, "{host}");
        waits
    };
    assert!(waits(&facts, "foreign", true), "it may just start");
    facts.troubles = vec![failure("n9", StepKind::ConfigureBalancer, 1)].into();
    assert!(!waits(&facts, "foreign", true));
    assert!(!waits(&facts, "10.0.0.2", false), "a control plane's own");
    assert!(!waits(&facts, "10.0.0.8", false), "the other load balancer");
    assert!(waits(&facts, "vip", false), "it may lead there");
}

/// As after `set-names --drop` of a name that was asked for, or an endpoint that was called like Kubernetes' own service.
#[test]
fn what_members_keep_in_any_case_is_not_waited_for() {
    let (mut facts, mut intent) = soaking();
    let service = "10.96.0.1";
    let kept = [
        "localhost",
        "127.0.0.1",
        "::1",
        "kubernetes.default",
        service,
    ];
    intent.endpoint.service = Some(service.to_owned());
    let rotation = rotation_mut(&mut intent);
    (rotation.other, rotation.stage) = (None, Stage::Drop);
    rotation.drop = kept.map(str::to_owned).into();
    for node in facts.nodes.values_mut() {
        if let Observed::Known(known) = &mut node.endpoint
            && let Some(serving) = &mut known.serving
        {
            serving.names.extend(kept.map(str::to_owned));
        }
    }
    let decision = next(&facts, &intent, NOW);
    assert_eq!(
        (decision.steps, decision.advance),
        (vec![], Some(Advance::To(Stage::Retire)))
    );
}
