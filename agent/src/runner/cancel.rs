//! Requests to cancel an order. An order may run in another process, so a request is a file on tmpfs.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Order, Problem};
use std::path::PathBuf;
use std::time::Duration;

/// Short enough that an operator does not notice the delay.
const POLL: Duration = Duration::from_millis(200);

pub fn request(paths: &Paths, id: &str) -> Result<(), Problem> {
    files::write_atomic(&file(paths, id), b"", 0o600)
}

/// Returns once cancellation has been requested. Never returns for an order that must run to its end.
pub async fn requested(paths: &Paths, order: &Order) {
    if !order.action.as_ref().is_some_and(Action::is_cancellable) {
        return std::future::pending().await;
    }
    while !file(paths, &order.id).exists() {
        tokio::time::sleep(POLL).await;
    }
}

pub fn discard(paths: &Paths, id: &str) {
    if let Err(problem) = files::remove(&file(paths, id)) {
        tracing::warn!(order = id, %problem, "cannot remove a cancellation request");
    }
}

fn file(paths: &Paths, id: &str) -> PathBuf {
    paths.runtime().join("cancel").join(id)
}
