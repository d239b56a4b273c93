mod starting;

use super::*;
use crate::facts::{BalancerFacts, Marks, NodeFacts, Running};
use crate::fixtures::{NOW, fresh_node, healthy, intent, name, node_intent, unheard_node};
use crate::round;
use crate::step::{Membership, StepKind};

const LATER: Time = Time(NOW.0 + AWAITED_MS);

/// Three members n1..n3, a load balancer n4, a worker n5; all of it runs.
fn running() -> (Facts, Intent) {
    let mut facts = healthy(3);
    let mut wish = intent(5);
    wish.distribution = Distribution::Kubeadm;
    wish.balancing = Balancing::Managed;
    for node in &mut wish.nodes[3..] {
        node.member = false;
    }
    wish.nodes[3].balancer = true;
    wish.nodes[4].worker = true;
    for n in 1..=5 {
        let node = facts.nodes.entry(name(&format!("n{n}")));
        let node = node.or_insert_with(fresh_node);
        node.node_ready = Observed::Known(true);
        node.balancer = Observed::Known(BalancerFacts::default());
        if let Observed::Known(marks) = &mut node.marks {
            marks.claimed = true;
        }
    }
    node(&mut facts, "n4").balancer = Observed::Known(BalancerFacts {
        running: true,
        current: true,
        up: [name("n1")].into(),
        ..BalancerFacts::default()
    });
    if let Observed::Known(marks) = &mut node(&mut facts, "n5").marks {
        marks.worker = true;
    }
    (facts, wish)
}

fn node<'a>(facts: &'a mut Facts, of: &str) -> &'a mut NodeFacts {
    facts.nodes.get_mut(&name(of)).expect("node")
}

/// As its agent reports it after the order.
fn set(facts: &mut Facts, of: &str, stopped: bool) {
    let known = node(facts, of);
    if let Observed::Known(marks) = &mut known.marks {
        marks.stopped = stopped;
    }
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

fn all_stopped() -> (Facts, Intent) {
    let (mut facts, wish) = running();
    for n in ["n1", "n2", "n3", "n4", "n5"] {
        set(&mut facts, n, true);
    }
    (facts, wish)
}

fn asked(wanted: Wanted) -> Shutdown {
    Shutdown { wanted, since: NOW }
}

fn done(facts: &Facts, wish: &Intent, wanted: Wanted, now: Time) -> String {
    let mut wish = wish.clone();
    wish.shutdown = Some(asked(wanted));
    let round = round::next(facts, &wish, now);
    assert_eq!(round.membership, Membership::Settled);
    assert_eq!(round.side, round.standstill.steps);
    assert_eq!(round.dead, crate::dead::Dead::default());
    let step = |step: &SideStep| {
        let verbs = [
            (StepKind::StopNode, "stop"),
            (StepKind::StartNode, "start"),
            (StepKind::Reset, "reset"),
        ];
        let verb = verbs.iter().find(|(kind, _)| *kind == step.kind());
        let (_, verb) = verb.unwrap_or_else(|| panic!("{step:?}"));
        format!("{verb} {}", step.nodes().1)
    };
    let steps = round.standstill.steps.iter().map(step);
    let waits = round.standstill.waits.iter().map(|it| format!("{it:?}"));
    let end = round.standstill.complete.then(|| "complete".to_owned());
    steps.chain(waits).chain(end).collect::<Vec<_>>().join(" ")
}

type Row = (&'static str, fn(&mut Facts), &'static str);
type TimedRow = (&'static str, fn(&mut Facts), Time, &'static str);

#[test]
fn stopping_one_row_a_rule() {
    let rows: Vec<Row> = vec![
        ("workers first", |_| {}, "stop n5"),
        ("then load balancers", |f| set(f, "n5", true), "stop n4"),
        (
            "then members from the end",
            |f| ["n5", "n4"].iter().for_each(|n| set(f, n, true)),
            "stop n3",
        ),
        (
            "one after the other",
            |f| {
                ["n5", "n4"].iter().for_each(|n| set(f, n, true));
                f.running.push(Running {
                    on: name("n3"),
                    kind: StepKind::StopNode,
                    subject: name("n3"),
                });
            },
            r#"Underway(NodeName("n3"))"#,
        ),
        (
            "the first of the file last, without a quorum",
            |f| {
                ["n5", "n4", "n3", "n2"]
                    .iter()
                    .for_each(|n| set(f, n, true))
            },
            "stop n1",
        ),
        (
            "all are down",
            |f| {
                ["n1", "n2", "n3", "n4", "n5"]
                    .iter()
                    .for_each(|n| set(f, n, true))
            },
            "complete",
        ),
        (
            "what one shows is not known",
            |f| node(f, "n5").marks = Observed::Unknown,
            r#"ServingUnknown(NodeName("n5"))"#,
        ),
        (
            "one that is away is not waited for",
            |f| node(f, "n5").connected = false,
            "stop n4",
        ),
        (
            "nor is what it was at when it went away",
            |f| {
                node(f, "n5").connected = false;
                f.running.push(Running {
                    on: name("n5"),
                    kind: StepKind::Install,
                    subject: name("n5"),
                });
            },
            "stop n4",
        ),
        (
            "one that may yet return is",
            |f| *node(f, "n5") = unheard_node(),
            r#"Returning(NodeName("n5"))"#,
        ),
        (
            "somebody started its etcd by hand",
            |f| {
                ["n1", "n2", "n3", "n4", "n5"]
                    .iter()
                    .for_each(|n| set(f, n, true));
                node(f, "n2").etcd_running = Observed::Known(true);
            },
            "stop n2",
        ),
        (
            "one is away, all others are down",
            |f| {
                ["n1", "n2", "n4", "n5"]
                    .iter()
                    .for_each(|n| set(f, n, true));
                node(f, "n3").connected = false;
            },
            r#"StoppedOnReturn(NodeName("n3")) complete"#,
        ),
    ];
    for (what, change, expected) in rows {
        let (mut facts, wish) = running();
        change(&mut facts);
        assert_eq!(
            done(&facts, &wish, Wanted::Stopped, NOW),
            expected,
            "{what}"
        );
    }
}

#[test]
fn ranks_follow_what_others_need() {
    let mut both = node_intent(1);
    for (roles, expected) in [
        ((true, false, false), Rank::Member),
        ((true, true, true), Rank::Member),
        ((false, true, true), Rank::Balancer),
        ((false, false, true), Rank::Balancer),
        ((false, true, false), Rank::Worker),
    ] {
        (both.member, both.worker, both.balancer) = roles;
        assert!(rank(&both) == expected, "{roles:?}");
    }
}

#[test]
fn forgetting_one_row_a_rule() {
    let all = ["n1", "n2", "n3", "n4", "n5"];
    let rows: Vec<TimedRow> = vec![
        ("all at once", |_| {}, NOW, "reset n1 reset n2 reset n3"),
        (
            "those that are to be",
            |f| f.dirty = [name("n2")].into(),
            NOW,
            "reset n2",
        ),
        ("nobody is", |f| f.dirty.clear(), NOW, "complete"),
        (
            "one holds nothing of the cluster",
            |f| node(f, "n1").marks = Observed::Known(Marks::default()),
            NOW,
            "reset n2 reset n3",
        ),
        (
            "unless something is at work there",
            |f| {
                f.dirty = [name("n1")].into();
                node(f, "n1").marks = Observed::Known(Marks::default());
                f.running.push(Running {
                    on: name("n1"),
                    kind: StepKind::Prepare,
                    subject: name("n1"),
                });
            },
            NOW,
            r#"Underway(NodeName("n1"))"#,
        ),
        (
            "one has died since",
            |f| {
                f.dirty = [name("n1")].into();
                node(f, "n1").connected = false;
            },
            NOW,
            r#"Offline(NodeName("n1"))"#,
        ),
        (
            "for so long",
            |f| {
                f.dirty = [name("n1")].into();
                node(f, "n1").connected = false;
            },
            LATER,
            "complete",
        ),
        (
            "unless it may yet return",
            |f| {
                f.dirty = [name("n1")].into();
                *node(f, "n1") = unheard_node();
                node(f, "n1").heard = LATER;
            },
            LATER,
            r#"Offline(NodeName("n1"))"#,
        ),
    ];
    for (what, change, now, expected) in rows {
        let (mut facts, wish) = running();
        facts.dirty = ["n1", "n2", "n3"].map(name).into();
        for n in all {
            if let Observed::Known(marks) = &mut node(&mut facts, n).marks {
                marks.claimed = true;
            }
        }
        change(&mut facts);
        let said = done(&facts, &wish, Wanted::Forgotten, now);
        assert_eq!(said, expected, "{what}");
    }
}
