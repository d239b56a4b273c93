use super::CoordinatorStep::*;
use super::*;
use Stage::*;

/// The leader is n1, and the store is in etcd. Every machine is well, and is in etcd unless it was only added.
fn shared(stages: &[Stage]) -> CoordinatorFacts {
    let member = |(at, &stage): (usize, &Stage)| Machine {
        node: format!("n{}", at + 1),
        stage,
        enrolled: true,
        connected: true,
        etcd_agent_enrolled: true,
        etcd_agent_reports: true,
        in_etcd: (stage != Added).then_some(true),
        lacks_artifacts: Some(0),
        ..Machine::default()
    };
    CoordinatorFacts {
        own: "n1".into(),
        is_shared: true,
        has_settled: true,
        etcd: Some(Default::default()),
        members: stages.iter().enumerate().map(member).collect(),
        ..CoordinatorFacts::default()
    }
}

fn on_disk(stages: &[Stage]) -> CoordinatorFacts {
    CoordinatorFacts {
        is_shared: false,
        ..shared(stages)
    }
}

/// Like `shared`, but the last machine is lost.
fn last_lost(stages: &[Stage]) -> CoordinatorFacts {
    let mut facts = shared(stages);
    let lost = facts.members.last_mut().unwrap();
    (lost.connected, lost.etcd_agent_reports) = (false, false);
    lost.lacks_artifacts = None;
    facts
}

#[track_caller]
fn assert_step(facts: CoordinatorFacts, expected: CoordinatorStep) {
    assert_eq!(Change.next(&facts).steps, [expected]);
}

#[track_caller]
fn assert_no_step(facts: CoordinatorFacts) {
    assert_eq!(Change.next(&facts).steps, []);
}

#[test]
fn a_cancellation_takes_back_only_the_standbys_that_have_not_started() {
    let cancelled = |stages: &[Stage]| CoordinatorFacts {
        request: Some(Request::Change),
        is_cancelled: true,
        ..shared(stages)
    };
    assert_step(
        cancelled(&[Prepared, Running, Prepared]),
        Expel("n3".into()),
    );
    assert_step(cancelled(&[Prepared, Running]), Start("n1".into()));
}

#[test]
fn no_standby_starts_before_the_store_is_in_a_complete_etcd() {
    assert_step(on_disk(&[Prepared, Added]), Prepare("n2".into()));
    let mut incomplete = on_disk(&[Prepared; 3]);
    incomplete.members[2].in_etcd = None;
    assert_step(incomplete, FormEtcd);
    assert_step(on_disk(&[Prepared; 3]), MoveToEtcd);
    assert_step(shared(&[Running, Prepared]), Start("n2".into()));
    assert_no_step(last_lost(&[Running; 3]));
}

#[test]
fn lost_members_leave_first_and_the_leader_only_for_a_successor() {
    let third = || RemoveFromEtcd("n3".into());
    assert_step(last_lost(&[Running, Leaving, Leaving]), third());
    assert_step(shared(&[Leaving, Running, Leaving]), third());
    assert_step(shared(&[Leaving, Running]), Resign);
    assert_no_step(last_lost(&[Leaving, Running]));
    assert_step(shared(&[Leaving, Prepared]), Start("n2".into()));
    assert_step(shared(&[Running]), MoveToDisk);
    assert_step(on_disk(&[Prepared, Prepared, Leaving]), Dissolve);
}

#[test]
fn a_new_leader_takes_no_agent_for_dead_that_has_not_found_it_yet() {
    let mut just_elected = last_lost(&[Running, Running, Leaving]);
    just_elected.has_settled = false;
    assert_no_step(just_elected);
}

#[test]
fn a_machine_that_is_revoked_or_enrolled_again_gets_no_key_and_leaves() {
    for stage in [Added, Prepared, Running] {
        let mut facts = shared(&[Running, Running, stage]);
        facts.members[2].enrolled = false;
        assert_step(facts, Expel("n3".into()));
    }
}
