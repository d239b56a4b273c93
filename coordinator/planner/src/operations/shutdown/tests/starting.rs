//! The order in which a cluster starts, and what the start waits for.

use super::*;

#[test]
fn each_rule_of_a_start_applies() {
    let rows: Vec<TimedRow> = vec![
        (
            "all members at once",
            |_| {},
            NOW,
            "start n1 start n2 start n3",
        ),
        (
            "only reachable ones",
            |f| node_mut(f, "n2").connected = false,
            NOW,
            "start n1 start n3",
        ),
        (
            "no quorum yet",
            |f| {
                set(f, "n1", false);
                node_mut(f, "n2").connected = false;
                node_mut(f, "n3").connected = false;
            },
            NOW,
            r#"MemberListUnknown Offline(NodeName("n2")) Offline(NodeName("n3"))"#,
        ),
        (
            "a quorum is awaited indefinitely",
            |f| {
                set(f, "n1", false);
                node_mut(f, "n2").connected = false;
                node_mut(f, "n3").connected = false;
            },
            LATER,
            r#"MemberListUnknown Offline(NodeName("n2")) Offline(NodeName("n3"))"#,
        ),
        (
            "a member that does not serve",
            |f| {
                set_all(f, &["n1", "n2", "n3"], false);
                node_mut(f, "n3").api_ready = Observed::Known(false);
            },
            NOW,
            r#"MemberNotServing { name: "n3" }"#,
        ),
        (
            "it is awaited only until the deadline",
            |f| {
                set_all(f, &["n1", "n2", "n3"], false);
                node_mut(f, "n3").api_ready = Observed::Known(false);
            },
            LATER,
            "start n4",
        ),
        (
            "then load balancers",
            |f| set_all(f, &["n1", "n2", "n3"], false),
            NOW,
            "start n4",
        ),
        (
            "which must have a healthy backend",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4"], false);
                known_mut(&mut node_mut(f, "n4").balancer).up.clear();
            },
            NOW,
            "BalancerNotReady",
        ),
        (
            "then workers",
            |f| set_all(f, &["n1", "n2", "n3", "n4"], false),
            NOW,
            "start n5",
        ),
        (
            "which must become Ready",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4", "n5"], false);
                node_mut(f, "n5").node_ready = Observed::Known(false);
            },
            NOW,
            r#"NodeNotReady(NodeName("n5"))"#,
        ),
        (
            "an unreachable worker is awaited",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4"], false);
                node_mut(f, "n5").connected = false;
            },
            NOW,
            r#"Offline(NodeName("n5"))"#,
        ),
        (
            "until the deadline",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4"], false);
                node_mut(f, "n5").connected = false;
            },
            LATER,
            "complete",
        ),
        (
            "everything is running",
            |f| set_all(f, &["n1", "n2", "n3", "n4", "n5"], false),
            NOW,
            "complete",
        ),
    ];
    for (what, change, now, expected) in rows {
        let (mut facts, desired) = all_stopped();
        change(&mut facts);
        assert_eq!(
            done(&facts, &desired, ShutdownTarget::Running, now),
            expected,
            "{what}"
        );
    }
}

#[test]
fn a_node_that_returns_after_the_start_is_started() {
    let (mut facts, desired) = cluster();
    set(&mut facts, "n5", true);
    let round = round::next(&facts, &desired, NOW);
    let step = Step::StartNode { node: name("n5") };
    assert!(round.steps.contains(&step), "{:?}", round.steps);
    assert_eq!(round.progress[&name("n5")].phase, Phase::Stopped);
}

/// All machines are off at first. Each step either succeeds at once, or is killed and repeated.
#[test]
fn it_starts_in_whatever_order_machines_come_back() {
    let names = ["n1", "n2", "n3", "n4", "n5"];
    for seed in 0..120_usize {
        let (mut facts, desired) = all_stopped();
        names
            .iter()
            .for_each(|n| node_mut(&mut facts, n).connected = false);
        let mut away: Vec<&str> = names.to_vec();
        let mut random = seed;
        let mut complete = false;
        for round in 0..60 {
            if !away.is_empty() && round % 2 == 0 {
                let back = away.remove(random % away.len());
                random = random / 2 + 7 * seed;
                node_mut(&mut facts, back).connected = true;
            }
            let mut starting = desired.clone();
            starting.operation = Some(ActiveOperation::Shutdown(asked(ShutdownTarget::Running)));
            let decision = round::next(&facts, &starting, NOW).operation;
            for (at, step) in decision.steps.iter().enumerate() {
                let killed = (seed + round + at) % 3 == 0;
                if !killed {
                    set(&mut facts, &step.subject().0.clone(), false);
                }
            }
            complete = decision.is_complete();
        }
        assert!(complete && away.is_empty(), "seed {seed}: {facts:?}");
    }
}

/// The second load balancer must work too, since it is the failover for the first.
#[test]
fn a_start_waits_until_every_load_balancer_forwards() {
    let (mut facts, mut desired) = cluster();
    desired.nodes[4].worker = false;
    desired.nodes[4].balancer = true;
    let waits = |facts: &Facts| done(facts, &desired, ShutdownTarget::Running, NOW);
    assert_eq!(waits(&facts), "BalancerNotReady");
    let first = facts.node(&name("n4")).balancer.clone();
    node_mut(&mut facts, "n5").balancer = first;
    assert_eq!(waits(&facts), "complete");
}

#[test]
fn a_start_does_not_wait_for_a_reinstalled_load_balancer() {
    let (mut facts, mut desired) = cluster();
    desired.nodes[4].worker = false;
    desired.nodes[4].balancer = true;
    node_mut(&mut facts, "n5").markers = Observed::Known(Default::default());
    assert_eq!(
        done(&facts, &desired, ShutdownTarget::Running, NOW),
        "complete"
    );
}
