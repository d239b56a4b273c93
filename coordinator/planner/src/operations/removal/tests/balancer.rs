//! A member that leaves with a load balancer on it.

use super::*;

/// An order that fails three times would end the removal.
#[test]
fn a_broken_load_balancer_that_leaves_is_mended_in_vain_only_once() {
    let (mut facts, mut wish) = cluster(Distribution::Kubeadm, &["n1", "n2"]);
    wish.nodes[2].balancer = true;
    let mends = |facts: &Facts, wish: &Intent| {
        let third = name("n3");
        let side = round::next(facts, wish, NOW).side;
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
    assert!(mends(&facts, &wish), "it may just start");
    facts.troubles = vec![failure("n3", StepKind::ConfigureBalancer, 1)].into();
    assert!(!mends(&facts, &wish));
    node_mut(&mut facts, "n3").balancer = haproxy(true);
    assert!(mends(&facts, &wish), "it serves somebody");
    node_mut(&mut facts, "n3").balancer = haproxy(false);
    wish.operation = None;
    assert!(mends(&facts, &wish), "it stays");
}
