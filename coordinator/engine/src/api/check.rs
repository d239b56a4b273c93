//! `quorate check`: probes a cluster, and lists its diagnosis.

#[cfg(test)]
mod tests;

use super::Engine;
use super::diagnosis::{self, Gathered};
use crate::controllers::rechecks;
use crate::operations::Operation;
use crate::probes::{self, entrances, nodes};
use crate::shared::Shared;
use quorate_proto::v1::*;
use quorate_state::{ClusterRecord, desired};
use std::sync::Arc;
use tokio::task::JoinSet;

impl Engine {
    /// Tries the link of a vendor's application. A failure is kept in `Shared::link_failure`, and becomes a finding.
    pub async fn try_link(&self, record: &ClusterRecord, link: &str) {
        entrances::try_link(&self.shared, record, link).await;
    }
}

/// Checks all named clusters concurrently.
pub async fn check(
    shared: &Arc<Shared>,
    request: &CheckRequest,
    is_viewer: bool,
) -> Result<CheckResponse, Problem> {
    let mut tasks = JoinSet::new();
    let records = shared.clusters_named(&request.cluster)?;
    for (position, record) in records.into_iter().enumerate() {
        let shared = Arc::clone(shared);
        let wants_pods = !request.without_pods;
        tasks.spawn(async move {
            let lines = check_cluster(&shared, &record, wants_pods, is_viewer).await;
            (position, lines)
        });
    }
    let mut answers = tasks.join_all().await;
    answers.sort_by_key(|answer| answer.0);
    let mut lines = Vec::new();
    for (_, answer) in answers {
        lines.extend(answer?);
    }
    Ok(CheckResponse { lines })
}

async fn check_cluster(
    shared: &Arc<Shared>,
    record: &ClusterRecord,
    wants_pods: bool,
    is_viewer: bool,
) -> Result<Vec<CheckLine>, Problem> {
    let line = |finding| CheckLine::new(Category::Cluster, &record.name, finding);
    // A cluster that is stopped or still starting is not expected to be healthy.
    if let Some(problem) = record.active.shutdown().and_then(|it| it.conflict(record)) {
        return Ok(vec![line(problem.warning(CheckName::Stopped))]);
    }
    nodes::refresh_inventories(shared, record).await;
    let mut checked = probes::run(shared, record, |_| true, wants_pods && !is_viewer).await;
    rechecks::start(shared, record, diagnosis::current);
    let skipped = line(not_for_viewers());
    let has_failed = checked.trial.iter().any(|it| it.key() == skipped.key());
    if wants_pods && is_viewer && record.spec.has_kubernetes() && !has_failed {
        checked.trial.push(skipped);
    }
    let desired = desired::desired_state(record);
    let diagnosis = Gathered::of(shared, record, &desired)?.diagnose(&checked);
    let checks = diagnosis.checks.iter();
    Ok(checks.map(|it| it.to_line(&record.name)).collect())
}

/// Stands for the trial in the check of a viewer, who changes nothing.
fn not_for_viewers() -> Finding {
    let problem = Problem::new(Code::Untried, "no trial pods were started")
        .because("a viewer may not create pods")
        .next("ask an administrator to run quorate check");
    Finding::new(CheckName::PodStart, Severity::Ignored, Some(problem))
}
