//! Rotations of clusters in which a component is missing or broken.

use super::*;

#[test]
fn a_rotation_works_without_cluster_info() {
    let (mut facts, desired) = soaking();
    known_mut(&mut facts.objects).info_signed = false;
    assert_eq!(steps(&facts, &desired), [StepKind::UpdateEndpointObjects]);
    known_mut(&mut facts.objects).info.clear();
    assert_advances(&facts, &desired, EndpointRotationStage::Drop);
}

#[test]
fn a_rotation_can_move_away_from_a_dead_load_balancer() {
    let (mut facts, mut desired) = cluster(0);
    add_node(&mut facts, &mut desired, balancer(9), fresh_node());
    disconnect(&mut facts, "n9");
    let begins = |host: &str, external: bool| {
        let desired = leaving_n9(&desired, host, external);
        next(&facts, &desired, NOW).waits.is_empty()
    };
    assert!(begins("foreign", true));
    assert!(begins("10.0.0.2", false), "a control plane's own address");
    assert!(!begins("10.0.0.99", false), "a managed load balancer");
}

/// Its agent is connected, but HAProxy is down. One repair is attempted.
#[test]
fn a_rotation_can_move_away_from_a_broken_load_balancer() {
    let (mut facts, mut desired) = cluster(0);
    for n in [8, 9] {
        let mut node = balancer_node(&["n1", "n2", "n3"]);
        let haproxy = known_mut(&mut node.balancer);
        (haproxy.running, haproxy.current) = (n == 8, n == 8);
        add_node(&mut facts, &mut desired, balancer(n), node);
    }
    let waits = |facts: &Facts, host: &str, external: bool| {
        let desired = leaving_n9(&desired, host, external);
        let round = round::next(facts, &desired, NOW);
        let repairs = kinds(&round.steps).contains(&StepKind::ConfigureBalancer);
        let waits = round.operation.waits == [WaitReason::BalancerOutdated(name("n9"))];
        assert_eq!(repairs, waits, "{host}");
        waits
    };
    assert!(
        waits(&facts, "foreign", true),
        "HAProxy may only need a start"
    );
    facts.failures = vec![failure("n9", StepKind::ConfigureBalancer, 1)].into();
    assert!(!waits(&facts, "foreign", true));
    assert!(!waits(&facts, "10.0.0.2", false), "a control plane's own");
    assert!(!waits(&facts, "10.0.0.8", false), "the other load balancer");
    assert!(waits(&facts, "vip", false), "the name may lead to it");
}

/// This happens after `set-names --drop` of such a name, or if the old endpoint had the name of the `kubernetes` Service.
#[test]
fn names_that_agents_always_keep_do_not_block_the_drop() {
    let (mut facts, mut desired) = soaking();
    let service = "10.96.0.1";
    let kept = [
        "localhost",
        "127.0.0.1",
        "::1",
        "kubernetes.default",
        service,
    ];
    desired.endpoint.service = Some(service.to_owned());
    let rotation = rotation_mut(&mut desired);
    (rotation.previous, rotation.stage) = (None, EndpointRotationStage::Drop);
    rotation.drop = kept.map(str::to_owned).into();
    add_to_certificates(&mut facts, &kept);
    assert_advances(&facts, &desired, EndpointRotationStage::Retire);
}
