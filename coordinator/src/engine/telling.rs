//! What watchers of an operation are told.

use super::cluster::ClusterLoop;
use super::observe::FRESH_AT_WORK_MS;
use super::records::OperationRecord;
use super::told::Told;
use super::view::{Durable, View};
use super::watched::Line;
use quorate_planner::intent::NodeName;
use quorate_planner::round::Round;
use quorate_planner::time::Time;
use quorate_proto::v1::{OperationInfo, OrderProgress, Problem};
use std::sync::Arc;

pub fn info(operation: &OperationRecord) -> OperationInfo {
    OperationInfo {
        id: operation.id.clone(),
        cluster: operation.cluster.clone(),
        kind: operation.kind.clone(),
        state: operation.state.word().to_owned(),
        ordered_by: operation.ordered_by.clone(),
        started_unix_ms: operation.started_ms as i64,
        finished_unix_ms: operation.finished_ms as i64,
        problem: operation.problem.clone(),
        rejected_etcd_calls: operation.rejected_calls,
        membership_held_ms: operation.membership_held_ms,
        measured: operation.measured.clone(),
        pending_settings: operation.pending_settings.clone(),
    }
}

/// Idle agents report less often than an operation requires. Until they have answered the request for faster reports, connected
/// nodes look disconnected and ready nodes look as if they had not joined.
fn awaits_first_reports(view: &View, started: Time) -> bool {
    view.now.since(started) < FRESH_AT_WORK_MS
        && view.agents.iter().any(|(name, agent)| {
            let marks = &view.facts.node(&NodeName(name.clone())).marks;
            agent.connected && agent.reported_ms <= started.0 && marks.known().is_none()
        })
}

impl ClusterLoop {
    /// What all nodes do, whenever one has changed for longer than a moment.
    pub(super) fn tell_round(&mut self, view: &View, round: &Round) {
        let Some(operation) = &view.operation else {
            return;
        };
        if self.told.operation != operation.id {
            self.shared.watched.end(&self.told.operation);
            self.told = Told::of(&operation.id);
        }
        if self.told.is_empty() && awaits_first_reports(view, Time(operation.started_ms)) {
            return;
        }
        if let Some(nodes) = self.told.take(&round.progress, view.now) {
            self.shared.watched.state(&info(operation), nodes);
        }
    }

    /// A line about one node: to watchers, and to the daemon's log.
    pub(super) fn say(&self, view: &Durable, node: &str, line: &str) {
        tracing::info!(cluster = %self.cluster, %node, "{line}");
        self.tell_line(view, node, line.to_owned());
    }

    pub(super) fn tell_progress(
        &mut self,
        node: &str,
        progress: OrderProgress,
    ) -> Result<(), Problem> {
        if let Some(view) = self.durable()? {
            self.tell_line(&view, node, progress.line);
        }
        Ok(())
    }

    fn tell_line(&self, view: &Durable, node: &str, text: String) {
        if let Some(operation) = &view.operation {
            let node = node.to_owned();
            let line = Line { node, text };
            self.shared.watched.line(&operation.id, line);
        }
    }

    pub(super) fn tell_end(&mut self, operation: &OperationRecord) {
        tracing::info!(
            operation = %operation.id,
            cluster = %operation.cluster,
            kind = %operation.kind,
            outcome = %operation.state.word(),
            duration_ms = operation.finished_ms.saturating_sub(operation.started_ms),
            reason = operation.problem.as_ref().map(Problem::reason),
            "operation finished"
        );
        let mut nodes = Arc::default();
        if let Ok(Some(view)) = self.look() {
            let round = quorate_planner::round::next(&view.facts, &view.intent, view.now);
            nodes = Arc::new(round.progress);
        }
        self.shared.watched.state(&info(operation), nodes);
        for ended in [&operation.id, &self.told.operation] {
            self.shared.watched.end(ended);
        }
        self.told = Told::default();
    }
}
