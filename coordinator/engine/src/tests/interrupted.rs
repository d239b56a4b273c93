//! Stored work continues even if the caller disconnects or an agent's queue is full.

use super::*;

#[tokio::test(start_paused = true)]
async fn an_apply_whose_caller_left_during_the_commit_is_carried_out() {
    let (_, _, engine) = unformed(&["n1"]);
    tokio::select! {
        biased;
        _ = apply(&engine, file(1, false)) => panic!("it was not cut short"),
        () = std::future::ready(()) => {}
    }
    let operation = loop {
        match engine.shared.cluster("c").expect("store") {
            Some(record) => break record.operation.expect("under way"),
            None => tokio::task::yield_now().await,
        }
    };
    done(&engine, &operation).await;
}

#[tokio::test(start_paused = true)]
async fn an_order_is_resent_in_the_same_session_after_a_full_queue() {
    let (world, _, engine) = unformed(&["n1"]);
    edit_node(&world, "n1", |it| it.no_room = 3);
    let ended = apply_and_wait(&engine, file(1, false)).await;
    assert_eq!(ended.state.as_str(), "done");
    let took_ms = ended.finished_ms - ended.started_ms;
    assert!(took_ms < 30_000, "it waited to be overdue: {took_ms} ms");
}
