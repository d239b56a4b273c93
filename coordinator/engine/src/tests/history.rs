//! The steps that `quorate operation show` lists.

use super::*;

#[tokio::test(start_paused = true)]
async fn failed_attempts_of_a_successful_operation_survive_a_restart() {
    let world = World::new(&["n1"]);
    edit_node(&world, "n1", |it| it.peer_away = 2);
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    let id = begin_apply(&engine, file(1, false)).await;
    done(&engine, &id).await;
    engine.stop();

    let shown = start(&world, &store).show_operation(&id).unwrap();
    let steps = shown.steps.iter();
    let steps: Vec<_> = steps
        .map(|it| (&*it.action, &*it.outcome, it.attempt))
        .collect();
    let expected = [
        ("preflight", "failed", 1),
        ("preflight", "failed", 2),
        ("preflight", "succeeded", 3),
        ("install", "succeeded", 1),
    ];
    assert_eq!(steps[..4], expected);
    let first = &shown.steps[0];
    let second = &shown.steps[1];
    let cause = &first.problem.as_ref().unwrap().cause;
    assert!(cause.contains("n9 is not reachable"), "{cause}");
    assert!(first.started_unix_ms <= first.finished_unix_ms);
    assert!(first.finished_unix_ms < second.started_unix_ms);
}

#[tokio::test(start_paused = true)]
async fn an_operation_of_an_earlier_release_shows_its_last_failures() {
    let store = Arc::new(Store::in_memory());
    let record = serde_json::json!({
        "id": "old", "cluster": "c", "kind": "apply", "state": "failed", "ordered_by": "admin/root",
        "started_ms": 1, "finished_ms": 2, "problem": null, "rejected_calls": 0, "membership_held_ms": 0,
        "troubles": [{
            "subject": "n1", "kind": StepKind::Install, "attempts": 3, "last_error": "no space",
            "retry_at": Time(2), "permanent": false,
        }],
    });
    let put = Transaction::new().put(Key::operation("old"), &record);
    store.commit(put).await.unwrap();
    let engine = start(&World::new(&[]), &store);
    let step = engine.show_operation("old").unwrap().steps.remove(0);
    assert_eq!((&*step.node, step.attempt), ("n1", 3));
    assert_eq!(step.problem.unwrap().what, "no space");
    let unknown = engine.show_operation("other").unwrap_err();
    assert_eq!(unknown.code, "not-found-operation");
}
