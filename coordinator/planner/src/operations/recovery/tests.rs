use super::*;
use crate::model::*;
use crate::round;
use crate::testing::*;

fn recovery() -> Recovery {
    Recovery {
        id: "r".into(),
        node: name("n1"),
        snapshot: None,
        gone: [name("n3")].into(),
        expendable: BTreeSet::new(),
        stopped: BTreeSet::new(),
        made: false,
    }
}

/// Three members, of which the third is away and nobody has a quorum.
fn lost() -> Facts {
    let mut facts = healthy(3);
    facts.etcd.list = MemberList::Unknown;
    facts.etcd.stable_since = None;
    facts.change = Some(lock(ChangeKind::Recover, 1));
    node_mut(&mut facts, "n3").connected = false;
    facts
}

fn stopped(facts: &mut Facts, recovery: &mut Recovery, of: &str) {
    node_mut(facts, of).etcd_running = Observed::Known(false);
    recovery.stopped.insert(name(of));
}

fn done(facts: &Facts, recovery: &Recovery) -> String {
    let mut wish = intent(3);
    wish.operation = Some(ActiveOperation::Recovery(recovery.clone()));
    let round = round::next(facts, &wish, NOW);
    assert_eq!(round.outcome, Outcome::Working);
    let membership = match &round.membership {
        Membership::Continue(step) => format!("{:?}", step.kind()),
        Membership::Wait(reasons) => reasons.iter().map(|it| format!("{it:?} ")).collect(),
        Membership::Underway(kind, _) => format!("underway {kind:?}"),
        other @ (Membership::Settled
        | Membership::Begin(..)
        | Membership::Complete(_)
        | Membership::Abandon(_)
        | Membership::Release(_)) => panic!("{other:?}"),
    };
    let side = round.side.iter().map(|step| {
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
fn one_row_a_rule() {
    type Row = (&'static str, fn(&mut Facts, &mut Recovery), &'static str);
    let rows: Vec<Row> = vec![
        ("others are stopped first", |_, _| {}, "stop n2"),
        (
            "down is not stopped: it might come up by itself",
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
            "what another does is not known",
            |f, _| node_mut(f, "n2").etcd_running = Observed::Unknown,
            r#"StateUnknown(NodeName("n2"))"#,
        ),
        (
            "another is away and nobody said that it is gone",
            |f, _| node_mut(f, "n2").connected = false,
            r#"Offline(NodeName("n2"))"#,
        ),
        (
            "one that was said to be gone comes back",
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
            "the source is away",
            |f, r| {
                stopped(f, r, "n2");
                node_mut(f, "n1").connected = false;
            },
            r#"Offline(NodeName("n1"))"#,
        ),
        (
            "an order of the join that went down is under way",
            |f, _| {
                f.running
                    .push(running_via("n1", StepKind::PromoteMember, "n2"));
            },
            "underway PromoteMember",
        ),
        (
            "made, and not seen yet",
            |f, r| {
                stopped(f, r, "n2");
                r.made = true;
            },
            "MemberListUnknown",
        ),
        (
            "made, and somebody else is on the list",
            |f, r| {
                stopped(f, r, "n2");
                r.made = true;
                f.etcd.list = MemberList::Known(vec![voter(1), voter(2)]);
            },
            "MemberListUnknown",
        ),
        (
            "made by another",
            |f, r| {
                r.made = true;
                f.etcd.list = MemberList::Known(vec![voter(2)]);
            },
            "MemberListUnknown",
        ),
        (
            "a list of one is no proof that it was made",
            |f, r| {
                stopped(f, r, "n2");
                f.etcd.list = MemberList::Known(vec![voter(1)]);
            },
            "Recover",
        ),
        (
            "made and seen",
            |f, r| {
                r.made = true;
                f.etcd.list = MemberList::Known(vec![voter(1)]);
            },
            "complete",
        ),
        (
            "beside a learner that was added by hand",
            |f, r| {
                r.made = true;
                let mut stray = voter(9);
                (stray.learner, stray.name) = (true, None);
                f.etcd.list = MemberList::Known(vec![voter(1), stray]);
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
fn it_ends_when_a_step_is_not_tried_again() {
    let (mut facts, mut recovery) = (lost(), recovery());
    stopped(&mut facts, &mut recovery, "n2");
    facts
        .troubles
        .push(failure("n1", StepKind::Recover, MAX_ATTEMPTS));
    let mut wish = intent(3);
    wish.operation = Some(ActiveOperation::Recovery(recovery));
    let round = round::next(&facts, &wish, NOW);
    assert_eq!(round.outcome, Outcome::Stuck(vec![name("n1")]));
}
