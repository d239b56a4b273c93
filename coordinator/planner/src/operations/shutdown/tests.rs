mod starting;

use super::*;
use crate::controllers::dead::Dead;
use crate::model::*;
use crate::round;
use crate::testing::*;

const LATER: Time = Time(NOW.0 + BOOT_DEADLINE_MS);

/// A running cluster with control planes n1 to n3, load balancer n4 and worker n5.
fn cluster() -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    let mut desired = desired(5);
    desired.distribution = Distribution::Kubeadm;
    desired.balancing = Balancing::Managed;
    for node in &mut desired.nodes[3..] {
        node.control_plane = false;
    }
    desired.nodes[3].balancer = true;
    desired.nodes[4].worker = true;
    for n in 1..=5 {
        let node = facts.nodes.entry(name(&format!("n{n}")));
        let node = node.or_insert_with(fresh_node);
        node.node_ready = Observed::Known(true);
        node.balancer = Observed::Known(BalancerFacts::default());
        known_mut(&mut node.markers).claimed = true;
    }
    node_mut(&mut facts, "n4").balancer = Observed::Known(BalancerFacts {
        running: true,
        current: true,
        up: [name("n1")].into(),
        ..BalancerFacts::default()
    });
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
    for n in ["n1", "n2", "n3", "n4", "n5"] {
        set(&mut facts, n, true);
    }
    (facts, desired)
}

fn asked(wanted: ShutdownTarget) -> Shutdown {
    Shutdown { wanted, since: NOW }
}

fn done(facts: &Facts, desired: &DesiredState, wanted: ShutdownTarget, now: Time) -> String {
    let mut desired = desired.clone();
    desired.operation = Some(ActiveOperation::Shutdown(asked(wanted)));
    let round = round::next(facts, &desired, now);
    assert_eq!(round.membership, MembershipDecision::Settled);
    assert_eq!(round.steps, round.operation.steps);
    assert_eq!(round.dead, Dead::default());
    let step = |step: &Step| {
        let verbs = [
            (StepKind::StopNode, "stop"),
            (StepKind::StartNode, "start"),
            (StepKind::Reset, "reset"),
        ];
        let verb = verbs.iter().find(|(kind, _)| *kind == step.kind());
        let (_, verb) = verb.unwrap_or_else(|| panic!("{step:?}"));
        format!("{verb} {}", step.subject())
    };
    let steps = round.operation.steps.iter().map(step);
    let waits = round.operation.waits.iter().map(|it| format!("{it:?}"));
    let end = round.operation.is_complete().then(|| "complete".to_owned());
    steps.chain(waits).chain(end).collect::<Vec<_>>().join(" ")
}

type Row = (&'static str, fn(&mut Facts), &'static str);
type TimedRow = (&'static str, fn(&mut Facts), Time, &'static str);

#[test]
fn each_rule_of_a_stop_applies() {
    let rows: Vec<Row> = vec![
        ("workers first", |_| {}, "stop n5"),
        ("then load balancers", |f| set(f, "n5", true), "stop n4"),
        (
            "then members from the end",
            |f| set_all(f, &["n5", "n4"], true),
            "stop n3",
        ),
        (
            "one after the other",
            |f| {
                set_all(f, &["n5", "n4"], true);
                f.running.push(running("n3", StepKind::StopNode));
            },
            r#"StepRunning(NodeName("n3"))"#,
        ),
        (
            "the first of the file last, without a quorum",
            |f| set_all(f, &["n5", "n4", "n3", "n2"], true),
            "stop n1",
        ),
        (
            "all are down",
            |f| set_all(f, &["n1", "n2", "n3", "n4", "n5"], true),
            "complete",
        ),
        (
            "the state of a node is unknown",
            |f| node_mut(f, "n5").markers = Observed::Unknown,
            r#"StateUnknown(NodeName("n5"))"#,
        ),
        (
            "an unreachable node is not waited for",
            |f| node_mut(f, "n5").connected = false,
            "stop n4",
        ),
        (
            "another step on an unreachable node is not waited for",
            |f| {
                node_mut(f, "n5").connected = false;
                f.running.push(running("n5", StepKind::Install));
            },
            "stop n4",
        ),
        (
            "a node that may reconnect is waited for",
            |f| *node_mut(f, "n5") = reconnecting_node(),
            r#"Reconnecting(NodeName("n5"))"#,
        ),
        (
            "somebody started its etcd by hand",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4", "n5"], true);
                node_mut(f, "n2").etcd_running = Observed::Known(true);
            },
            "stop n2",
        ),
        (
            "one is unreachable and all others are down",
            |f| {
                set_all(f, &["n1", "n2", "n4", "n5"], true);
                node_mut(f, "n3").connected = false;
            },
            r#"StoppedOnReturn(NodeName("n3")) complete"#,
        ),
    ];
    for (what, change, expected) in rows {
        let (mut facts, desired) = cluster();
        change(&mut facts);
        assert_eq!(
            done(&facts, &desired, ShutdownTarget::Stopped, NOW),
            expected,
            "{what}"
        );
    }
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
    let all = ["n1", "n2", "n3", "n4", "n5"];
    let rows: Vec<TimedRow> = vec![
        ("all at once", |_| {}, NOW, "reset n1 reset n2 reset n3"),
        (
            "only dirty nodes are reset",
            |f| f.dirty = [name("n2")].into(),
            NOW,
            "reset n2",
        ),
        ("no node is dirty", |f| f.dirty.clear(), NOW, "complete"),
        (
            "one holds nothing of the cluster",
            |f| node_mut(f, "n1").markers = Observed::Known(Markers::default()),
            NOW,
            "reset n2 reset n3",
        ),
        (
            "unless a step is running on it",
            |f| {
                f.dirty = [name("n1")].into();
                node_mut(f, "n1").markers = Observed::Known(Markers::default());
                f.running.push(running("n1", StepKind::Prepare));
            },
            NOW,
            r#"StepRunning(NodeName("n1"))"#,
        ),
        (
            "one has died since",
            |f| {
                f.dirty = [name("n1")].into();
                node_mut(f, "n1").connected = false;
            },
            NOW,
            r#"Offline(NodeName("n1"))"#,
        ),
        (
            "until the deadline",
            |f| {
                f.dirty = [name("n1")].into();
                node_mut(f, "n1").connected = false;
            },
            LATER,
            "complete",
        ),
        (
            "unless it may still reconnect",
            |f| {
                f.dirty = [name("n1")].into();
                *node_mut(f, "n1") = reconnecting_node();
                node_mut(f, "n1").last_seen = LATER;
            },
            LATER,
            r#"Offline(NodeName("n1"))"#,
        ),
    ];
    for (what, change, now, expected) in rows {
        let (mut facts, desired) = cluster();
        facts.dirty = ["n1", "n2", "n3"].map(name).into();
        for n in all {
            markers_mut(node_mut(&mut facts, n)).claimed = true;
        }
        change(&mut facts);
        let actual = done(&facts, &desired, ShutdownTarget::Forgotten, now);
        assert_eq!(actual, expected, "{what}");
    }
}
