use super::*;
use crate::model::*;
use crate::round;
use crate::testing::*;

fn recovery() -> Recovery {
    Recovery {
        id: "r".into(),
        node: name("n1"),
        snapshot: None,
        lost: [name("n3")].into(),
        lost_when_silent: BTreeSet::new(),
        stopped: BTreeSet::new(),
        forced: false,
    }
}

/// Three members without a quorum. The third is unreachable.
fn lost() -> Facts {
    let mut facts = healthy(3);
    facts.etcd.list = MemberList::Unknown;
    facts.etcd.stable_since = None;
    facts.membership_lock = Some(lock(ChangeKind::Recover, 1));
    node_mut(&mut facts, "n3").connected = false;
    facts
}

fn stopped(facts: &mut Facts, recovery: &mut Recovery, of: &str) {
    node_mut(facts, of).etcd_running = Observed::Known(false);
    recovery.stopped.insert(name(of));
}

fn done(facts: &Facts, recovery: &Recovery) -> String {
    let mut desired = desired(3);
    desired.operation = Some(ActiveOperation::Recovery(recovery.clone()));
    let round = round::next(facts, &desired, NOW);
    assert_eq!(round.outcome, Outcome::Working);
    let membership = match &round.membership {
        MembershipDecision::Continue(step) => format!("{:?}", step.kind()),
        MembershipDecision::Wait(reasons) => reasons.iter().map(|it| format!("{it:?} ")).collect(),
        MembershipDecision::Running(kind, _) => format!("underway {kind:?}"),
        other @ (MembershipDecision::Settled
        | MembershipDecision::Begin(..)
        | MembershipDecision::Complete(_)
        | MembershipDecision::Abandon(_)
        | MembershipDecision::Release(_)) => panic!("{other:?}"),
    };
    let side = round.steps.iter().map(|step| {
        assert_eq!(step.kind(), StepKind::StopServing);
        format!("stop {} ", step.subject())
    });
    let end = if round.operation.is_complete() {
        "complete"
    } else {
        ""
    };
    let all = side.chain([membership, end.to_owned()]);
    all.collect::<String>().trim().to_owned()
}

#[test]
fn each_rule_applies() {
    type Row = (&'static str, fn(&mut Facts, &mut Recovery), &'static str);
    let rows: Vec<Row> = vec![
        ("others are stopped first", |_, _| {}, "stop n2"),
        (
            "a member that is merely down might restart",
            |f, _| node_mut(f, "n2").etcd_running = Observed::Known(false),
            "stop n2",
        ),
        (
            "stopped, and runs again",
            |_, r| {
                r.stopped.insert(name("n2"));
            },
            "stop n2",
        ),
        (
            "the state of another member is unknown",
            |f, _| node_mut(f, "n2").etcd_running = Observed::Unknown,
            r#"StateUnknown(NodeName("n2"))"#,
        ),
        (
            "an unreachable member was not declared lost",
            |f, _| node_mut(f, "n2").connected = false,
            r#"Offline(NodeName("n2"))"#,
        ),
        (
            "a member that was declared lost returns",
            |f, r| {
                stopped(f, r, "n2");
                node_mut(f, "n3").connected = true;
            },
            "stop n3",
        ),
        (
            "one that holds nothing of the cluster has nothing to stop",
            |f, _| *node_mut(f, "n2") = fresh_node(),
            "Recover",
        ),
        ("all are down", |f, r| stopped(f, r, "n2"), "Recover"),
        (
            "the survivor is unreachable",
            |f, r| {
                stopped(f, r, "n2");
                node_mut(f, "n1").connected = false;
            },
            r#"Offline(NodeName("n1"))"#,
        ),
        (
            "a step of an interrupted join is running",
            |f, _| {
                f.running
                    .push(running_via("n1", StepKind::PromoteMember, "n2"));
            },
            "underway PromoteMember",
        ),
        (
            "forced but not observed yet",
            |f, r| {
                stopped(f, r, "n2");
                r.forced = true;
            },
            "MemberListUnknown",
        ),
        (
            "forced, with another member listed",
            |f, r| {
                stopped(f, r, "n2");
                r.forced = true;
                f.etcd.list = MemberList::Known(vec![voter(1), voter(2)]);
            },
            "MemberListUnknown",
        ),
        (
            "another node is the only member",
            |f, r| {
                r.forced = true;
                f.etcd.list = MemberList::Known(vec![voter(2)]);
            },
            "MemberListUnknown",
        ),
        (
            "a single member does not prove that it was forced",
            |f, r| {
                stopped(f, r, "n2");
                f.etcd.list = MemberList::Known(vec![voter(1)]);
            },
            "Recover",
        ),
        (
            "forced and observed",
            |f, r| {
                r.forced = true;
                f.etcd.list = MemberList::Known(vec![voter(1)]);
            },
            "complete",
        ),
        (
            "beside a learner that was added by hand",
            |f, r| {
                r.forced = true;
                let mut orphan = voter(9);
                (orphan.learner, orphan.name) = (true, None);
                f.etcd.list = MemberList::Known(vec![voter(1), orphan]);
            },
            "complete",
        ),
    ];
    for (what, change, expected) in rows {
        let (mut facts, mut recovery) = (lost(), recovery());
        change(&mut facts, &mut recovery);
        assert_eq!(done(&facts, &recovery), expected.trim(), "{what}");
    }
}

#[test]
fn a_permanent_failure_ends_the_recovery() {
    let (mut facts, mut recovery) = (lost(), recovery());
    stopped(&mut facts, &mut recovery, "n2");
    facts
        .failures
        .push(failure("n1", StepKind::Recover, MAX_ATTEMPTS));
    let mut desired = desired(3);
    desired.operation = Some(ActiveOperation::Recovery(recovery));
    let round = round::next(&facts, &desired, NOW);
    assert_eq!(round.outcome, Outcome::Stuck(vec![name("n1")]));
}
