//! A cluster runs again: who is started when, and what is waited for.

use super::*;

#[test]
fn starting_one_row_a_rule() {
    let rows: Vec<TimedRow> = vec![
        (
            "all members at once",
            |_| {},
            NOW,
            "start n1 start n2 start n3",
        ),
        (
            "those that are there",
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
            "no quorum is waited for without end",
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
            "it is not waited for without end",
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
            "which lead to somebody",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4"], false);
                if let Observed::Known(balancer) = &mut node_mut(f, "n4").balancer {
                    balancer.up.clear();
                }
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
            "which are to be ready",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4", "n5"], false);
                node_mut(f, "n5").node_ready = Observed::Known(false);
            },
            NOW,
            r#"NodeNotReady(NodeName("n5"))"#,
        ),
        (
            "a worker whose machine is away",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4"], false);
                node_mut(f, "n5").connected = false;
            },
            NOW,
            r#"Offline(NodeName("n5"))"#,
        ),
        (
            "for so long",
            |f| {
                set_all(f, &["n1", "n2", "n3", "n4"], false);
                node_mut(f, "n5").connected = false;
            },
            LATER,
            "complete",
        ),
        (
            "all of it runs",
            |f| set_all(f, &["n1", "n2", "n3", "n4", "n5"], false),
            NOW,
            "complete",
        ),
    ];
    for (what, change, now, expected) in rows {
        let (mut facts, wish) = all_stopped();
        change(&mut facts);
        assert_eq!(
            done(&facts, &wish, Wanted::Running, now),
            expected,
            "{what}"
        );
    }
}

#[test]
fn who_comes_back_after_the_start_is_started() {
    let (mut facts, wish) = cluster();
    set(&mut facts, "n5", true);
    let round = round::next(&facts, &wish, NOW);
    let step = SideStep::StartNode { node: name("n5") };
    assert!(round.side.contains(&step), "{:?}", round.side);
    assert_eq!(round.progress[&name("n5")].phase, Phase::Stopped);
}

/// Machines are off from the beginning and come back in every order; each order is carried out at once, or killed and given again.
#[test]
fn it_starts_in_whatever_order_machines_come_back() {
    let names = ["n1", "n2", "n3", "n4", "n5"];
    for seed in 0..120_usize {
        let (mut facts, wish) = all_stopped();
        names
            .iter()
            .for_each(|n| node_mut(&mut facts, n).connected = false);
        let mut away: Vec<&str> = names.to_vec();
        let mut dice = seed;
        let mut complete = false;
        for round in 0..60 {
            if !away.is_empty() && round % 2 == 0 {
                let back = away.remove(dice % away.len());
                dice = dice / 2 + 7 * seed;
                node_mut(&mut facts, back).connected = true;
            }
            let mut asked_for = wish.clone();
            asked_for.operation = Some(ActiveOperation::Shutdown(asked(Wanted::Running)));
            let decision = round::next(&facts, &asked_for, NOW).operation;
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

/// A second one is there for when the first is not.
#[test]
fn a_start_waits_until_every_load_balancer_leads_on() {
    let (mut facts, mut wish) = cluster();
    wish.nodes[4].worker = false;
    wish.nodes[4].balancer = true;
    let waits = |facts: &Facts| done(facts, &wish, Wanted::Running, NOW);
    assert_eq!(waits(&facts), "BalancerNotReady");
    let first = facts.node(&name("n4")).balancer.clone();
    node_mut(&mut facts, "n5").balancer = first;
    assert_eq!(waits(&facts), "complete");
}

#[test]
fn a_start_does_not_wait_for_a_reinstalled_load_balancer() {
    let (mut facts, mut wish) = cluster();
    wish.nodes[4].worker = false;
    wish.nodes[4].balancer = true;
    node_mut(&mut facts, "n5").marks = Observed::Known(Default::default());
    assert_eq!(done(&facts, &wish, Wanted::Running, NOW), "complete");
}
