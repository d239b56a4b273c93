//! The order in which an update takes nodes down.

use crate::model::*;
use crate::testing::*;

const THREE: [&str; 3] = ["n1", "n2", "n3"];

/// An update that has begun, on three control planes behind the load balancer n8, and on the workers n4 to n6.
fn updating() -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    for node in (4..=6).map(worker) {
        add_node(&mut facts, &mut desired, node, as_worker(prepared_node()));
    }
    for node in facts.nodes.values_mut() {
        markers_mut(node).update_prepared = true;
    }
    add_node(&mut facts, &mut desired, balancer(8), prepared_node());
    desired.balancing = Balancing::Managed;
    (desired.update.active, desired.update.begun) = (true, true);
    set_backends(&mut facts, &THREE, &THREE);
    (facts, desired)
}

fn set_backends(facts: &mut Facts, listed: &[&str], up: &[&str]) {
    node_mut(facts, "n8").balancer = haproxy(listed, up);
}

/// Makes each change on top of the earlier ones, and compares the decision after it.
#[track_caller]
fn assert_rounds(rounds: &[(&str, Edit)]) {
    let (mut facts, mut desired) = updating();
    for (expected, change) in rounds {
        change(&mut facts, &mut desired);
        assert_eq!(brief_decision(&decide(&facts, &desired, NOW)), *expected);
    }
}

#[test]
fn a_control_plane_leaves_as_the_previous_one_returns_and_restarts_once_that_is_healthy() {
    assert_rounds(&[
        ("BalancerOutdated(n8)", |f, d| {
            d.update.servers = names(&["n2", "n3"]);
            set_backends(f, &["n2", "n3"], &["n2"]);
        }),
        ("out(n2) BalancerOutdated(n8)", |f, _| {
            set_backends(f, &["n2", "n3"], &["n2", "n3"])
        }),
        ("out(n2) BalancerOutdated(n8)", |f, _| {
            set_backends(f, &["n1", "n3"], &["n3"]);
            f.out_of_balancers_since = [(name("n2"), Time(0))].into();
        }),
        ("out(n2) UpdateControlPlane(n2)", |f, _| {
            set_backends(f, &["n1", "n3"], &["n1", "n3"])
        }),
    ]);
}

#[test]
fn the_first_control_plane_stays_out_while_a_node_has_yet_to_report() {
    assert_rounds(&[
        ("out(n1) BalancerOutdated(n8)", |_, d| {
            (d.update.servers, d.update.begun) = (names(&THREE), false)
        }),
        ("StateUnknown(n2)", |f, _| {
            node_mut(f, "n2").markers = Observed::Unknown
        }),
        ("out(n1) StateUnknown(n2)", |f, _| {
            set_backends(f, &["n2", "n3"], &["n2", "n3"])
        }),
    ]);
}

#[test]
fn a_control_plane_is_drained_while_its_connections_end() {
    assert_rounds(&[
        ("out(n2) BalancerOutdated(n8)", |_, d| {
            (d.update.nodes, d.update.to_drain) = (names(&["n2"]), names(&["n2"]))
        }),
        ("out(n2) Drain(n2)", |f, _| {
            set_backends(f, &["n1", "n3"], &["n1", "n3"])
        }),
        (
            "out(n2) ConnectionsDraining { node: n2, remaining_ms: 4000 }",
            |f, d| {
                d.update.cordoned = std::mem::take(&mut d.update.to_drain);
                f.out_of_balancers_since = [(name("n2"), ago(1_000))].into();
            },
        ),
        ("ApiNotReady(n3)", |f, _| {
            node_mut(f, "n3").api_ready = Observed::Known(false)
        }),
    ]);
}

#[test]
fn a_server_that_an_update_left_broken_goes_first_but_never_costs_the_quorum() {
    assert_rounds(&[
        ("UpdateControlPlane(n3)", |f, d| {
            (d.update.servers, d.update.uncertain) = (names(&THREE), names(&["n3"]));
            f.nodes
                .values_mut()
                .for_each(|it| it.api_ready = Observed::Known(false));
        }),
        ("MemberNotServing { name: \"n2\" }", |f, _| {
            health_mut(f, 1).serving = false
        }),
        ("UpdateControlPlane(n3)", |f, _| {
            node_mut(f, "n3").etcd_running = Observed::Known(false)
        }),
    ]);
}

#[test]
fn the_next_worker_begins_as_soon_as_another_is_uncordoned() {
    assert_rounds(&[
        ("Drain(n4) Drain(n5)", |_, d| {
            d.update.nodes = names(&["n4", "n5", "n6"]);
            (d.update.to_drain, d.update.max_unavailable) = (d.update.nodes.clone(), 2);
        }),
        ("UpdateNode(n5) Uncordon(n4) StepRunning(n4)", |_, d| {
            (d.update.nodes, d.update.to_drain) = (names(&["n5", "n6"]), names(&["n6"]));
            d.update.cordoned = names(&["n4", "n5"]);
        }),
        ("UpdateNode(n5) Drain(n6)", |_, d| {
            d.update.cordoned = names(&["n5"])
        }),
        (
            "UpdateNode(n5) PrepareUpdate(n6) StepRunning(n6)",
            |f, _| markers_mut(node_mut(f, "n6")).update_prepared = false,
        ),
    ]);
}
