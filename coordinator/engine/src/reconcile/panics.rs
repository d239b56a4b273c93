//! Catches a panic in one cluster's loop, so that the loop can be restarted.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::Poll;

/// Returns false if the task panicked. The panic hook has logged it by then.
pub async fn completes(task: impl Future<Output = ()>) -> bool {
    let mut task = pin!(task);
    std::future::poll_fn(|context| {
        match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(context))) {
            Ok(poll) => poll.map(|()| true),
            Err(_) => Poll::Ready(false),
        }
    })
    .await
}
