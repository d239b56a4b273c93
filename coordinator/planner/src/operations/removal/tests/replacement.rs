//! Whether a replacement joins before or after the removal.

use super::*;
use crate::membership::removal::RECOVERS_WITHIN_MS;

/// The fresh machine n4 is to replace n3.
fn replacing() -> (Facts, DesiredState) {
    let (mut facts, mut desired) = cluster(Distribution::Etcd, &["n1", "n2", "n3"]);
    add_node(&mut facts, &mut desired, desired_node(4), fresh_node());
    removal_mut(&mut desired).replacement = Some(name("n4"));
    (facts, desired)
}

/// The old node may still be serving its clients.
#[test]
fn a_node_that_may_reconnect_stays_until_its_replacement_serves() {
    let (mut facts, desired) = replacing();
    facts.nodes.insert(name("n3"), reconnecting_node());
    members_mut(&mut facts)[2].health = Observed::Unknown;
    for (ms, leaves) in [
        (RECONNECT_WITHIN_MS - 1, false),
        (RECONNECT_WITHIN_MS, true),
    ] {
        let excluded = decide(&facts, &desired, NOW.plus(ms)).out_of_balancers;
        assert_eq!(excluded.contains(&name("n3")), leaves, "after {ms} ms");
    }
}

#[test]
fn a_member_that_fails_a_probe_stays_until_its_replacement_serves() {
    let (mut facts, desired) = replacing();
    members_mut(&mut facts)[2].health = Observed::Unknown;
    facts.etcd.unstable_since = Some(NOW);
    for (ms, leaves) in [(RECOVERS_WITHIN_MS - 1, false), (RECOVERS_WITHIN_MS, true)] {
        let excluded = decide(&facts, &desired, NOW.plus(ms)).out_of_balancers;
        assert_eq!(excluded.contains(&name("n3")), leaves, "after {ms} ms");
    }
}

#[test]
fn a_node_returns_to_the_load_balancer_only_if_that_does_not_reach_its_replacement() {
    for (up, out) in [(&["n1", "n4"][..], &["n3"][..]), (&["n1"], &[])] {
        let (mut facts, mut desired) = replacing();
        node_mut(&mut facts, "n4").markers = Observed::Unknown;
        node_mut(&mut facts, "n8").balancer = haproxy(&["n1", "n2", "n4"], up);
        assert_eq!(decide(&facts, &desired, NOW).out_of_balancers, names(out));
        // This one would be left without the new node too.
        add_node(
            &mut facts,
            &mut desired,
            balancer(9),
            balancer_node(&["n3"]),
        );
        assert_eq!(decide(&facts, &desired, NOW).out_of_balancers, names(&[]));
    }
}

#[test]
fn a_replacement_is_planned_in_the_safer_order() {
    for (old_is_well, expected) in [(true, vec![4, 3]), (false, vec![2, 3])] {
        let (mut facts, mut desired) = replacing();
        if !old_is_well {
            declare_dead(&mut facts, &mut desired);
        }
        let stages = predict::unroll(&facts, &desired, NOW);
        let voters: Vec<usize> = stages.iter().filter_map(|it| it.voters).collect();
        assert_eq!(voters, expected, "well: {old_is_well}");
    }
}

/// n3 is to join again at another address, and the worker n4 can take its pods.
fn with_new_address() -> (Facts, DesiredState) {
    let (mut facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2"]);
    add_node(
        &mut facts,
        &mut desired,
        worker(4),
        as_worker(member_node(false)),
    );
    removal_mut(&mut desired).rejoin = Some(Rejoin::AtAddress("10.0.0.57".into()));
    (facts, desired)
}

#[test]
fn a_node_with_a_new_address_is_drained_if_that_can_spare_its_pods() {
    for (node, ready, first) in [
        ("n3", Observed::Known(true), StepKind::Drain),
        ("n3", Observed::Unknown, StepKind::Drain),
        ("n3", Observed::Known(false), StepKind::StopServing),
        ("n4", Observed::Known(false), StepKind::StopServing),
    ] {
        let (mut facts, desired) = with_new_address();
        node_mut(&mut facts, node).node_ready = ready;
        assert_eq!(steps(&facts, &desired), [first], "{node}");
    }
}

#[test]
fn a_change_of_readiness_neither_cuts_a_drain_short_nor_starts_a_late_one() {
    let (mut facts, desired) = with_new_address();
    facts.running.push(running_via("n1", StepKind::Drain, "n3"));
    node_mut(&mut facts, "n3").node_ready = Observed::Known(false);
    assert_eq!(steps(&facts, &desired), []);

    let (mut facts, mut desired) = with_new_address();
    removal_mut(&mut desired).stopped = true;
    node_mut(&mut facts, "n3").api_ready = Observed::Known(false);
    assert!(removes(&facts, &desired));
}

#[test]
fn a_worker_that_was_reset_does_not_wait_for_a_lost_replacement() {
    let (mut facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    for number in [4, 5] {
        add_node(&mut facts, &mut desired, worker(number), fresh_node());
    }
    disconnect(&mut facts, "n5");
    *removal_mut(&mut desired) = Removal {
        replacement: Some(name("n5")),
        reset: true,
        ..removal("n4")
    };
    assert_eq!(steps(&facts, &desired), [StepKind::DeleteNode]);
}
