mod starting;

use super::*;
use crate::controllers::dead::Dead;
use crate::model::*;
use crate::round::{self, Round};
use crate::testing::*;

const LATER: Time = Time(NOW.0 + BOOT_DEADLINE_MS);

const ALL: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

/// A running cluster with control planes n1 to n3, load balancer n4 and worker n5.
fn cluster() -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    desired.balancing = Balancing::Managed;
    desired.nodes.extend([balancer(4), worker(5)]);
    for n in 1..=5 {
        let node = facts.nodes.entry(name(&format!("n{n}")));
        let node = node.or_insert_with(fresh_node);
        node.node_ready = Observed::Known(true);
        node.balancer = Observed::Known(BalancerFacts::default());
        known_mut(&mut node.markers).claimed = true;
    }
    node_mut(&mut facts, "n4").balancer = haproxy(&[], &["n1"]);
    markers_mut(node_mut(&mut facts, "n5")).worker = true;
    (facts, desired)
}

/// Sets what the node's agent reports after a stop or a start.
fn set(facts: &mut Facts, of: &str, stopped: bool) {
    let known = node_mut(facts, of);
    known_mut(&mut known.markers).stopped = stopped;
    let member = ["n1", "n2", "n3"].contains(&of);
    known.etcd_running = Observed::Known(member && !stopped);
    known.api_ready = Observed::Known(member && !stopped);
    known.node_ready = Observed::Known(!stopped && of != "n4");
    if of == "n4"
        && let Observed::Known(balancer) = &mut known.balancer
    {
        balancer.running = !stopped;
    }
    let up = |f: &Facts, n: &str| f.node(&name(n)).etcd_running.is(&true);
    let serving = ["n1", "n2", "n3"].iter().filter(|n| up(facts, n)).count();
    facts.etcd.list = match serving {
        0 | 1 => MemberList::Unknown,
        _ => healthy(3).etcd.list,
    };
}

fn set_all(facts: &mut Facts, nodes: &[&str], stopped: bool) {
    nodes.iter().for_each(|it| set(facts, it, stopped));
}

fn all_stopped() -> (Facts, DesiredState) {
    let (mut facts, desired) = cluster();
    set_all(&mut facts, &ALL, true);
    (facts, desired)
}

fn next_round(facts: &Facts, desired: &DesiredState, wanted: ShutdownTarget, now: Time) -> Round {
    let mut desired = desired.clone();
    desired.operation = Some(ActiveOperation::Shutdown(Shutdown::new(wanted, NOW)));
    round::next(facts, &desired, now)
}

fn done(facts: &Facts, desired: &DesiredState, wanted: ShutdownTarget, now: Time) -> String {
    let round = next_round(facts, desired, wanted, now);
    assert_eq!(round.membership, MembershipDecision::Settled);
    assert_eq!(round.steps, round.operation.steps);
    assert_eq!(round.dead, Dead::default());
    brief_decision(&round.operation)
}

#[test]
fn each_rule_of_a_stop_applies() {
    let check = |what: &str, expected: &str, change: fn(&mut Facts)| {
        let (mut facts, desired) = cluster();
        change(&mut facts);
        let actual = done(&facts, &desired, ShutdownTarget::Stopped, NOW);
        assert_eq!(actual, expected, "{what}");
    };
    check("workers first", "StopNode(n5)", |_| {});
    check("then load balancers", "StopNode(n4)", |f| {
        set(f, "n5", true)
    });
    check("then members from the end", "StopNode(n3)", |f| {
        set_all(f, &["n5", "n4"], true)
    });
    check("one after the other", "StepRunning(n3)", |f| {
        set_all(f, &["n5", "n4"], true);
        f.running.push(running("n3", StepKind::StopNode));
    });
    check(
        "the first of the file last, without a quorum",
        "StopNode(n1)",
        |f| set_all(f, &["n5", "n4", "n3", "n2"], true),
    );
    check("all are down", "complete", |f| set_all(f, &ALL, true));
    check("the state of a node is unknown", "StateUnknown(n5)", |f| {
        node_mut(f, "n5").markers = Observed::Unknown
    });
    check(
        "an unreachable node is not waited for",
        "StopNode(n4)",
        |f| disconnect(f, "n5"),
    );
    check(
        "another step on an unreachable node is not waited for",
        "StopNode(n4)",
        |f| {
            disconnect(f, "n5");
            f.running.push(running("n5", StepKind::Install));
        },
    );
    check(
        "a node that may reconnect is waited for",
        "Reconnecting(n5)",
        |f| *node_mut(f, "n5") = reconnecting_node(),
    );
    check("somebody started its etcd by hand", "StopNode(n2)", |f| {
        set_all(f, &ALL, true);
        node_mut(f, "n2").etcd_running = Observed::Known(true);
    });
    check(
        "one is unreachable and all others are down",
        "StoppedOnReturn(n3) complete",
        |f| {
            set_all(f, &["n1", "n2", "n4", "n5"], true);
            disconnect(f, "n3");
        },
    );
}

#[test]
fn a_node_with_several_roles_is_in_the_highest_tier() {
    let mut both = desired_node(1);
    for (roles, expected) in [
        ((true, false, false), Tier::ControlPlane),
        ((true, true, true), Tier::ControlPlane),
        ((false, true, true), Tier::Balancer),
        ((false, false, true), Tier::Balancer),
        ((false, true, false), Tier::Worker),
    ] {
        (both.control_plane, both.worker, both.balancer) = roles;
        assert!(tier(&both) == expected, "{roles:?}");
    }
}

#[test]
fn each_rule_of_a_forget_applies() {
    let check = |what: &str, now: Time, expected: &str, change: fn(&mut Facts)| {
        let (mut facts, desired) = cluster();
        facts.dirty = names(&["n1", "n2", "n3"]);
        change(&mut facts);
        let actual = done(&facts, &desired, ShutdownTarget::Forgotten, now);
        assert_eq!(actual, expected, "{what}");
    };
    let all = "Reset(n1) Reset(n2) Reset(n3)";
    check("all at once", NOW, all, |_| {});
    check("only dirty nodes are reset", NOW, "Reset(n2)", |f| {
        f.dirty = [name("n2")].into()
    });
    check("no node is dirty", NOW, "complete", |f| f.dirty.clear());
    check(
        "one holds nothing of the cluster",
        NOW,
        "Reset(n2) Reset(n3)",
        |f| node_mut(f, "n1").markers = Observed::Known(Markers::default()),
    );
    check(
        "unless a step is running on it",
        NOW,
        "StepRunning(n1)",
        |f| {
            f.dirty = [name("n1")].into();
            node_mut(f, "n1").markers = Observed::Known(Markers::default());
            f.running.push(running("n1", StepKind::Prepare));
        },
    );
    let died: fn(&mut Facts) = |f| {
        f.dirty = [name("n1")].into();
        disconnect(f, "n1");
    };
    check("one has died since", NOW, "Offline(n1)", died);
    check("until the deadline", LATER, "complete", died);
    check("unless it may still reconnect", LATER, "Offline(n1)", |f| {
        f.dirty = [name("n1")].into();
        *node_mut(f, "n1") = reconnecting_node();
        node_mut(f, "n1").last_seen = LATER;
    });
}
