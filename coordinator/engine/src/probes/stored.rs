//! Stores the failed checks, so that a coordinator that restarts or takes over does not call the cluster healthy.

use crate::shared::Shared;
use quorate_planner::diagnosis::Checked;
use quorate_proto::v1::CheckLine;
use quorate_store::{Key, Transaction};
use std::time::Duration;

/// The most nodes to store, and the most lines for each node and for the trial. They keep the record far below the size limit of a request to etcd.
const LIMITS: (usize, usize) = (50, 5);
/// A check must answer even if the store hangs.
const TIMEOUT: Duration = Duration::from_secs(2);

pub fn load(shared: &Shared, name: &str, id: &str) -> Option<Checked> {
    let (of, checked) = shared
        .store
        .read::<(String, Checked)>(&Key::failed_checks(name))
        .ok()??;
    (of == id).then_some(checked)
}

/// Writes only if other checks fail than before, because their texts change with each measurement.
pub async fn save(shared: &Shared, name: &str, id: &str) {
    let mut checked = shared.checked.get(id).unwrap_or_default();
    checked.nodes = checked.nodes.into_iter().take(LIMITS.0).collect();
    for lines in checked.nodes.values_mut().chain([&mut checked.trial]) {
        lines.truncate(LIMITS.1);
    }
    let before = load(shared, name, id).unwrap_or_default();
    if before.refuted == checked.refuted
        && before
            .lines()
            .map(CheckLine::key)
            .eq(checked.lines().map(CheckLine::key))
    {
        return;
    }
    let transaction = Transaction::new().put(Key::failed_checks(name), &(id, checked));
    if !matches!(
        tokio::time::timeout(TIMEOUT, shared.commit(transaction)).await,
        Ok(Ok(_))
    ) {
        tracing::warn!(cluster = name, "cannot store the failed checks");
    }
}
