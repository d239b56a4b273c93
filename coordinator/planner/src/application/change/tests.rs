use super::ChangeStep::*;
use super::*;

const CRASH: Failure<'_> = Failure {
    applied: Applied::NewNotReady,
    cause: Cause::Charts,
    down: &[],
    ready_without: &[],
};

fn update_at(step: ChangeStep) -> Progress {
    let mut progress = Progress::new(vec![AddArtifacts, UpdateCluster, UpdateApplication]);
    while progress.step() != Some(step) {
        progress.succeed();
    }
    progress
}

fn facts(attempt: Attempt) -> ChangeFacts {
    ChangeFacts {
        attempt,
        busy_ms: None,
        refusal: None,
    }
}

#[test]
fn only_what_has_begun_is_undone_and_only_once() {
    let mut early = update_at(UpdateCluster);
    early.fail(CRASH);
    assert_eq!(early.remaining, [RestoreImages]);

    let mut late = update_at(UpdateApplication);
    let states = [(); 3].map(|()| {
        late.fail(CRASH);
        late.state()
    });
    let expected = [
        State::RollingBack(RestoreImages),
        State::RollingBack(RollBack),
        State::Failed,
    ];
    assert_eq!(states, expected);
}

#[test]
fn a_version_stays_if_it_was_ready_or_is_the_first() {
    for applied in [Applied::First, Applied::NewReady] {
        let mut progress = update_at(UpdateApplication);
        assert_eq!(progress.fail(Failure { applied, ..CRASH }), Recovery::None);
        assert_eq!(progress.state(), State::Failed);
    }
}

#[test]
fn a_return_is_finished_if_it_is_stopped_and_not_repeated_if_it_fails() {
    let applied = Applied::Returning;
    for (cause, expected) in [
        (Cause::Stopped, Recovery::RollBack),
        (Cause::Charts, Recovery::None),
    ] {
        let failure = Failure {
            applied,
            cause,
            ..CRASH
        };
        assert_eq!(update_at(UpdateApplication).fail(failure), expected);
    }
}

#[test]
fn a_failure_that_a_lost_machine_may_explain_is_not_blamed_on_the_charts() {
    let down = &["n1".to_owned()][..];
    for (cause, ready_without, expected) in [
        (Cause::Charts, &[][..], Recovery::AwaitMachines),
        (Cause::Other, down, Recovery::AwaitMachines),
        (Cause::Charts, down, Recovery::RollBack),
        (Cause::Stopped, &[], Recovery::RollBack),
    ] {
        let failure = Failure {
            cause,
            down,
            ready_without,
            ..CRASH
        };
        assert_eq!(
            update_at(UpdateApplication).fail(failure),
            expected,
            "{cause:?}"
        );
    }
}

#[test]
fn a_step_waits_for_other_operations_but_not_for_ever() {
    let decide = |busy_ms, refused_ms: Option<u64>| {
        let by_standbys = true;
        update_at(UpdateCluster).next(ChangeFacts {
            attempt: Attempt::None,
            busy_ms,
            refusal: refused_ms.map(|ms| Refusal { ms, by_standbys }),
        })
    };
    let failed = ChangeDecision::End(Outcome::Failed);
    assert_eq!(decide(Some(0), None), ChangeDecision::Wait);
    assert_eq!(
        decide(None, Some(2 * REFUSED_FOR_MS)),
        ChangeDecision::Start(UpdateCluster)
    );
    assert_eq!(decide(Some(u64::MAX), None), failed);
    assert_eq!(decide(None, Some(u64::MAX)), failed);
}

#[test]
fn an_update_does_without_only_what_a_person_has_accepted() {
    let fails = ChangeDecision::End(Outcome::Failed);
    for (step, no_copy, no_backup, expected) in [
        (KeepData, false, true, fails),
        (KeepData, true, false, ChangeDecision::Waive),
        (BackUp, true, false, fails),
        (BackUp, false, true, ChangeDecision::Waive),
    ] {
        let mut progress = Progress::new(vec![step, UpdateApplication]);
        progress.accepted = Accepted { no_copy, no_backup };
        assert_eq!(progress.next(facts(Attempt::Failed)), expected);
        let never_begun = ChangeFacts {
            busy_ms: Some(u64::MAX),
            ..facts(Attempt::None)
        };
        assert_eq!(progress.next(never_begun), expected);
        progress.is_stopped = true;
        assert_eq!(progress.next(facts(Attempt::Failed)), fails);
    }
}

#[test]
fn a_stop_ends_the_change_but_not_its_rollback() {
    let mut progress = update_at(UpdateApplication);
    progress.is_stopped = true;
    for (attempt, expected) in [
        (Attempt::None, ChangeDecision::End(Outcome::Failed)),
        (Attempt::Running, ChangeDecision::Cancel),
        (Attempt::Cancelling, ChangeDecision::Wait),
        (Attempt::Done, ChangeDecision::End(Outcome::Succeeded)),
    ] {
        assert_eq!(progress.next(facts(attempt)), expected, "{attempt:?}");
    }
    progress.fail(CRASH);
    assert_eq!(
        progress.next(facts(Attempt::None)),
        ChangeDecision::Start(RestoreImages)
    );
    assert_eq!(progress.next(facts(Attempt::Running)), ChangeDecision::Wait);
}
