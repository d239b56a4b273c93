//! The removal of a control plane that is also a load balancer.

use super::*;

/// A step that failed three times would end the removal.
#[test]
fn a_broken_load_balancer_that_is_being_removed_gets_one_repair() {
    let (mut facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2"]);
    desired.nodes[2].balancer = true;
    let repairs = |facts: &Facts, desired: &DesiredState| {
        let third = name("n3");
        let side = round::next(facts, desired, NOW).steps;
        side.iter()
            .any(|it| it.kind() == StepKind::ConfigureBalancer && it.subject() == &third)
    };
    let haproxy = |running| {
        Observed::Known(BalancerFacts {
            running,
            ..BalancerFacts::default()
        })
    };
    node_mut(&mut facts, "n3").balancer = haproxy(false);
    assert!(repairs(&facts, &desired), "HAProxy may only need a start");
    facts.failures = vec![failure("n3", StepKind::ConfigureBalancer, 1)].into();
    assert!(!repairs(&facts, &desired));
    node_mut(&mut facts, "n3").balancer = haproxy(true);
    assert!(repairs(&facts, &desired), "it is serving clients");
    node_mut(&mut facts, "n3").balancer = haproxy(false);
    desired.operation = None;
    assert!(repairs(&facts, &desired), "it stays");
}
