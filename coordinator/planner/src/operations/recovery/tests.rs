use crate::model::*;
use crate::round;
use crate::testing::*;

fn recovery() -> Recovery {
    Recovery {
        id: "r".into(),
        node: name("n1"),
        lost: [name("n3")].into(),
        ..Recovery::default()
    }
}

/// Three members without a quorum. The third is unreachable.
fn lost() -> Facts {
    let mut facts = healthy(3);
    facts.etcd.list = MemberList::Unknown;
    facts.etcd.stable_since = None;
    facts.membership_lock = Some(lock(ChangeKind::Recover, 1));
    disconnect(&mut facts, "n3");
    facts
}

fn stopped(facts: &mut Facts, recovery: &mut Recovery, of: &str) {
    node_mut(facts, of).etcd_running = Observed::Known(false);
    recovery.stopped.insert(name(of));
}

fn next_round(facts: &Facts, recovery: &Recovery) -> round::Round {
    let mut desired = desired(3);
    desired.operation = Some(ActiveOperation::Recovery(recovery.clone()));
    round::next(facts, &desired, NOW)
}

fn done(facts: &Facts, recovery: &Recovery) -> String {
    let round = next_round(facts, recovery);
    assert_eq!(round.outcome, Outcome::Working);
    let membership = match &round.membership {
        MembershipDecision::Continue(step) => format!("{:?}", step.kind()),
        MembershipDecision::Wait(reasons) => reasons.iter().map(|it| brief(it) + " ").collect(),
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
    let end = round.operation.is_complete().then(|| "complete".to_owned());
    let all = side.chain([membership]).chain(end);
    all.collect::<String>().trim().to_owned()
}

#[test]
fn each_rule_applies() {
    let check = |what: &str, expected: &str, change: fn(&mut Facts, &mut Recovery)| {
        let mut facts = lost();
        let mut recovery = recovery();
        change(&mut facts, &mut recovery);
        assert_eq!(done(&facts, &recovery), expected, "{what}");
    };
    let unlisted = "MemberListUnknown";
    check("others are stopped first", "stop n2", |_, _| {});
    check(
        "a member that is merely down might restart",
        "stop n2",
        |f, _| node_mut(f, "n2").etcd_running = Observed::Known(false),
    );
    check("stopped, and runs again", "stop n2", |_, r| {
        r.stopped.insert(name("n2"));
    });
    check(
        "the state of another member is unknown",
        "StateUnknown(n2)",
        |f, _| node_mut(f, "n2").etcd_running = Observed::Unknown,
    );
    check(
        "an unreachable member was not declared lost",
        "Offline(n2)",
        |f, _| disconnect(f, "n2"),
    );
    check(
        "a member that was declared lost returns",
        "stop n3",
        |f, r| {
            stopped(f, r, "n2");
            node_mut(f, "n3").connected = true;
        },
    );
    check(
        "one that holds nothing of the cluster has nothing to stop",
        "Recover",
        |f, _| *node_mut(f, "n2") = fresh_node(),
    );
    check("all are down", "Recover", |f, r| stopped(f, r, "n2"));
    check("the survivor is unreachable", "Offline(n1)", |f, r| {
        stopped(f, r, "n2");
        disconnect(f, "n1");
    });
    check(
        "a step of an interrupted join is running",
        "underway PromoteMember",
        |f, _| {
            f.running
                .push(running_via("n1", StepKind::PromoteMember, "n2"));
        },
    );
    check("forced but not observed yet", unlisted, |f, r| {
        stopped(f, r, "n2");
        r.forced = true;
    });
    check("forced, with another member listed", unlisted, |f, r| {
        stopped(f, r, "n2");
        r.forced = true;
        f.etcd.list = MemberList::Known(vec![voter(1), voter(2)]);
    });
    check("another node is the only member", unlisted, |f, r| {
        r.forced = true;
        f.etcd.list = MemberList::Known(vec![voter(2)]);
    });
    check(
        "a single member does not prove that it was forced",
        "Recover",
        |f, r| {
            stopped(f, r, "n2");
            f.etcd.list = MemberList::Known(vec![voter(1)]);
        },
    );
    check("forced and observed", "complete", |f, r| {
        r.forced = true;
        f.etcd.list = MemberList::Known(vec![voter(1)]);
    });
    check(
        "beside a learner that was added by hand",
        "complete",
        |f, r| {
            r.forced = true;
            f.etcd.list = MemberList::Known(vec![voter(1), learner(9, false)]);
        },
    );
}

#[test]
fn a_permanent_failure_ends_the_recovery() {
    let mut facts = lost();
    let mut recovery = recovery();
    stopped(&mut facts, &mut recovery, "n2");
    fail(&mut facts, "n1", StepKind::Recover, MAX_ATTEMPTS);
    assert_eq!(next_round(&facts, &recovery).outcome, stuck_on("n1"));
}
