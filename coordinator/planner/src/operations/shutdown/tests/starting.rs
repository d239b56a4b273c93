//! The order in which a cluster starts, and what the start waits for.

use super::*;

#[test]
fn each_rule_of_a_start_applies() {
    let check = |what: &str, now: Time, expected: &str, change: fn(&mut Facts)| {
        let (mut facts, desired) = all_stopped();
        change(&mut facts);
        let actual = done(&facts, &desired, ShutdownTarget::Running, now);
        assert_eq!(actual, expected, "{what}");
    };
    let members = "StartNode(n1) StartNode(n2) StartNode(n3)";
    check("all members at once", NOW, members, |_| {});
    let reachable = "StartNode(n1) StartNode(n3)";
    check("only reachable ones", NOW, reachable, |f| {
        disconnect(f, "n2")
    });
    let alone: fn(&mut Facts) = |f| {
        set(f, "n1", false);
        disconnect(f, "n2");
        disconnect(f, "n3");
    };
    let waits = "MemberListUnknown Offline(n2) Offline(n3)";
    check("no quorum yet", NOW, waits, alone);
    check("a quorum is awaited indefinitely", LATER, waits, alone);
    let ailing: fn(&mut Facts) = |f| {
        set_all(f, &["n1", "n2", "n3"], false);
        node_mut(f, "n3").api_ready = Observed::Known(false);
    };
    let waits = r#"MemberNotServing { name: "n3" }"#;
    check("a member that does not serve", NOW, waits, ailing);
    check(
        "it is awaited until the deadline",
        LATER,
        "StartNode(n4)",
        ailing,
    );
    check("then load balancers", NOW, "StartNode(n4)", |f| {
        set_all(f, &["n1", "n2", "n3"], false)
    });
    check(
        "which must have a healthy backend",
        NOW,
        "BalancerNotReady",
        |f| {
            set_all(f, &["n1", "n2", "n3", "n4"], false);
            known_mut(&mut node_mut(f, "n4").balancer).up.clear();
        },
    );
    check("then workers", NOW, "StartNode(n5)", |f| {
        set_all(f, &["n1", "n2", "n3", "n4"], false)
    });
    check("which must become Ready", NOW, "NodeNotReady(n5)", |f| {
        set_all(f, &ALL, false);
        node_mut(f, "n5").node_ready = Observed::Known(false);
    });
    let away: fn(&mut Facts) = |f| {
        set_all(f, &["n1", "n2", "n3", "n4"], false);
        disconnect(f, "n5");
    };
    check("an unreachable worker is awaited", NOW, "Offline(n5)", away);
    check("until the deadline", LATER, "complete", away);
    check("everything is running", NOW, "complete", |f| {
        set_all(f, &ALL, false)
    });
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
    for seed in 0..120_usize {
        let (mut facts, desired) = all_stopped();
        ALL.iter().for_each(|n| disconnect(&mut facts, n));
        let mut away = ALL.to_vec();
        let mut random = seed;
        let mut complete = false;
        for round in 0..60 {
            if !away.is_empty() && round % 2 == 0 {
                let back = away.remove(random % away.len());
                random = random / 2 + 7 * seed;
                node_mut(&mut facts, back).connected = true;
            }
            let decision = next_round(&facts, &desired, ShutdownTarget::Running, NOW).operation;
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
    desired.nodes[4] = balancer(5);
    let waits = |facts: &Facts| done(facts, &desired, ShutdownTarget::Running, NOW);
    assert_eq!(waits(&facts), "BalancerNotReady");
    let mut empty = facts.clone();
    node_mut(&mut empty, "n5").markers = Observed::Known(Markers::default());
    assert_eq!(waits(&empty), "complete", "it was reinstalled");
    let first = facts.node(&name("n4")).balancer.clone();
    node_mut(&mut facts, "n5").balancer = first;
    assert_eq!(waits(&facts), "complete");
}
