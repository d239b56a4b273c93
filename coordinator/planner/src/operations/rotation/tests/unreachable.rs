//! Nodes that are away, may yet return, or have come back.

use super::*;

#[test]
fn nobody_is_led_to_a_member_that_lacks_the_name() {
    let (mut facts, mut intent) = soaking();
    intent.nodes.push(NodeIntent {
        member: false,
        balancer: true,
        ..node_intent(9)
    });
    let all: BTreeSet<NodeName> = intent.members().map(|node| node.name.clone()).collect();
    let mut balancer = fresh_node();
    balancer.balancer = Observed::Known(BalancerFacts {
        running: true,
        members: all.clone(),
        up: all,
        current: true,
        retired: false,
    });
    balancer.marks = Observed::Known(Marks {
        preflight: Digest("p".into()),
        install: Digest("i".into()),
        ..Marks::default()
    });
    facts.nodes.insert(name("n9"), balancer);
    let pool = |facts: &Facts| {
        round::next(facts, &intent, NOW)
            .side
            .into_iter()
            .find_map(|step| match step {
                SideStep::ConfigureBalancer { members, .. } => Some(members),
                _ => None,
            })
    };
    assert_eq!(pool(&facts), None, "as it is");
    let away = node_mut(&mut facts, "n3");
    (away.connected, away.endpoint, away.api_ready) = (false, Observed::Unknown, Observed::Unknown);
    assert_eq!(
        pool(&facts),
        None,
        "its own health check deals with a mere silence"
    );
    facts.behind.insert(name("n3"));
    let without = Some([name("n1"), name("n2")].into());
    assert_eq!(pool(&facts), without);
    assert!(caught_up(&facts, &intent).is_empty());
    // A coordinator that was just restarted does not know whether it is back.
    let mut restarted = facts.clone();
    restarted.nodes.insert(name("n3"), unheard_node());
    assert_eq!(pool(&restarted), None, "it stays in");

    // Back, and what it presents is not known yet: neither out nor in.
    node_mut(&mut facts, "n3").connected = true;
    assert_eq!(pool(&facts), None, "it stays in");
    let in_pool = |facts: &mut Facts, members: &[&str]| {
        let balancer = node_mut(facts, "n9");
        if let Observed::Known(balancer) = &mut balancer.balancer {
            balancer.members = members.iter().map(|it| name(it)).collect();
        }
    };
    in_pool(&mut facts, &["n1", "n2"]);
    assert_eq!(pool(&facts), None, "it stays out");

    let serves = |facts: &mut Facts, names: &[&str]| {
        let node = node_mut(facts, "n3");
        node.api_ready = Observed::Known(true);
        node.endpoint = Observed::Known(EndpointFacts {
            serving: Some(ServingFacts {
                names: names.iter().map(|it| (*it).to_owned()).collect(),
                fingerprint: "f3".into(),
            }),
            carriers: Vec::new(),
        });
    };
    serves(&mut facts, &["10.0.0.1", "lb"]);
    assert_eq!(pool(&facts), Some(["n1", "n2", "n3"].map(name).into()));
    in_pool(&mut facts, &["n1", "n2", "n3"]);
    serves(&mut facts, &["10.0.0.1"]);
    assert_eq!(pool(&facts), without, "it lacks the name");
}

/// After the coordinator's restart agents come back one by one; in an operation's first moments none has spoken for as long as at rest.
#[test]
fn a_member_that_is_silent_for_a_moment_is_not_away() {
    let (mut facts, intent) = soaking();
    for (met, returns_within) in [(true, UNREACHABLE_AFTER_MS), (false, RECONNECT_WITHIN_MS)] {
        let silent = node_mut(&mut facts, "n2");
        (silent.connected, silent.heard, silent.met) = (false, NOW, met);
        let decision = |ms: u64| next(&facts, &intent, NOW.plus(ms));
        let early = decision(returns_within - 1);
        assert_eq!(
            (early.steps, early.advance, early.waits),
            (vec![], None, vec![WaitingOn::Reconnecting(name("n2"))])
        );
        let late = decision(returns_within);
        assert!(
            late.waits.contains(&WaitingOn::Unreachable(name("n2"))),
            "{late:?}"
        );
    }
    let mut known = facts.clone();
    known.behind.insert(name("n2"));
    let waits = next(&known, &intent, NOW).waits;
    assert!(
        waits.contains(&WaitingOn::Unreachable(name("n2"))),
        "{waits:?}"
    );
    // The plan goes on without it, as the rotation would.
    let mut accept = intent.clone();
    accept.operation = Some(ActiveOperation::Rotation(rotation(Stage::Accept)));
    facts.proven.clear();
    assert!(!predict::unroll_rotation(&facts, &accept, NOW).is_empty());
}

#[test]
fn a_repair_leaves_alone_what_is_as_kubeadm_made_it() {
    let (mut facts, mut intent) = cluster(1);
    let rotation = rotation_mut(&mut intent);
    (rotation.other, rotation.target) = (None, address("10.0.0.1"));
    rotation.without_absent = true;
    assert_eq!(predict::unroll_rotation(&facts, &intent, NOW), vec![]);
    facts.behind.insert(name("n4"));
    let stages = predict::unroll_rotation(&facts, &intent, NOW);
    let restarted = SideStep::RestartProxies {
        via: name("n1"),
        nodes: [name("n4")].into(),
    };
    assert_eq!(
        stages.iter().flat_map(|it| &it.side).collect::<Vec<_>>(),
        [&restarted]
    );
}

/// Nothing else is installed while the endpoint moves.
#[test]
fn a_load_balancer_that_came_back_empty_is_made_anew() {
    let (mut facts, mut intent) = cluster(1);
    let mut balancer = node_intent(6);
    (balancer.member, balancer.balancer) = (false, true);
    intent.nodes.extend([worker(5), balancer]);
    for n in [5, 6] {
        facts.nodes.insert(name(&format!("n{n}")), fresh_node());
    }
    let looked_at: Vec<_> = round::next(&facts, &intent, NOW)
        .side
        .into_iter()
        .filter(|step| step.kind() == StepKind::Preflight)
        .collect();
    assert_eq!(looked_at, [SideStep::Preflight { node: name("n6") }]);
}

#[test]
fn a_machine_that_came_back_empty_is_no_case_for_a_repair() {
    let (mut facts, mut intent) = soaking();
    intent.operation = None;
    facts.behind.insert(name("n3"));
    assert!(returned(&facts, &intent));
    facts.nodes.insert(name("n3"), fresh_node());
    assert!(caught_up(&facts, &intent).is_empty());
    assert!(!returned(&facts, &intent));
}
