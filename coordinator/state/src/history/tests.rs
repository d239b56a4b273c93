use super::*;

fn step(node: &str, outcome: StepOutcome, at_ms: u64) -> StepEntry {
    let problem = Problem::unlisted("failed", "it failed");
    StepEntry {
        outcome,
        ..StepEntry::failed(None, StepKind::Install, node, problem, Time(at_ms))
    }
}

#[test]
fn a_full_history_keeps_its_first_and_last_failures() {
    let mut history = History::default();
    for number in 0..1_000 {
        let outcome = match number < 100 {
            true => StepOutcome::Failed,
            false => StepOutcome::Succeeded,
        };
        history.push(step(&format!("w{number}"), outcome, number));
    }
    assert_eq!((history.steps.len(), history.omitted), (STEPS_KEPT, 800));
    let failures = history.steps.iter().filter(|it| it.outcome.is_failure());
    let failures: Vec<u64> = failures.map(|it| it.started_ms).collect();
    assert_eq!(failures, (0..15).chain(85..100).collect::<Vec<_>>());
    assert_eq!(history.steps.last().unwrap().node, "w999");
}

#[test]
fn repeated_not_ready_attempts_are_one_step() {
    let mut history = History::default();
    for at_ms in 1..=50 {
        history.push(step("n2", StepOutcome::NotReady, at_ms));
    }
    history.push(step("n2", StepOutcome::Succeeded, 51));
    let [only] = &history.steps[..] else {
        panic!("{history:?}");
    };
    assert_eq!(
        (only.started_ms, only.finished_ms, only.attempt),
        (1, 51, 51)
    );
}

#[test]
fn a_long_cause_keeps_its_last_lines() {
    let result = OrderResult {
        status: OrderStatus::Failed.into(),
        problem: Some(Problem::unlisted("failed", "it failed").because("ü".repeat(50_000))),
        log_tail: vec!["unknown flag".to_owned()],
        ..OrderResult::default()
    };
    let cause = bounded(problem_of(&result).unwrap()).cause;
    assert!(cause.len() < CAUSE_BYTES + 16 && cause.ends_with("ü\nunknown flag"));
}
