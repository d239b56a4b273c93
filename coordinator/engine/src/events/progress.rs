//! Debounces the progress of nodes. Between two steps a node briefly waits for its next report, and an event for each
//! of these waits would hide the waits that matter.

use super::activities::LatestActivities;
use super::operation::Nodes;
use quorate_planner::model::{NodeName, Phase, Time};
use quorate_planner::progress::{Progress, Reason};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The duration of three agent reports during an operation. Shorter waits are not reported.
const DEBOUNCE_MS: u64 = 1_500;
/// A busy node takes a few seconds to report after a step. Only a longer wait is news.
const LATE_REPORT_MS: u64 = 6_000;

#[derive(Default)]
pub struct ProgressReporter {
    /// The ID of the operation.
    pub operation: String,
    pub activities: LatestActivities,
    nodes: Arc<Nodes>,
    /// Since when each waiting node has waited while its previous progress is still reported.
    idle: BTreeMap<NodeName, Time>,
}

impl ProgressReporter {
    pub fn of(operation: &str) -> Self {
        Self {
            operation: operation.to_owned(),
            ..Self::default()
        }
    }

    /// Whether nothing has been reported yet.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub fn reported(&self) -> Arc<Nodes> {
        Arc::clone(&self.nodes)
    }

    /// Returns the progress of all nodes, if it has changed.
    pub fn take(
        &mut self,
        observed: &BTreeMap<NodeName, Progress>,
        now: Time,
    ) -> Option<Arc<Nodes>> {
        let nodes: Nodes = observed
            .iter()
            .map(|(name, progress)| (name.clone(), self.one(name, progress, now).clone()))
            .collect();
        self.idle.retain(|name, _| observed.contains_key(name));
        if nodes == *self.nodes {
            return None;
        }
        self.nodes = Arc::new(nodes);
        Some(self.reported())
    }

    fn one<'a>(&'a mut self, name: &NodeName, observed: &'a Progress, now: Time) -> &'a Progress {
        let Some(reported) = self.nodes.get(name) else {
            return observed;
        };
        // A node that has joined is ready between two steps. An operation's last event does not pass through here.
        let waits = observed.idle || observed.phase == Phase::Ready;
        if !waits || observed == reported {
            self.idle.remove(name);
            return observed;
        }
        let since = *self.idle.entry(name.clone()).or_insert(now);
        let debounce_ms = match observed.reason == Some(Reason::NextReport) {
            true => LATE_REPORT_MS,
            false => DEBOUNCE_MS,
        };
        if now.since(since) < debounce_ms {
            reported
        } else {
            self.idle.remove(name);
            observed
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(phase: Phase, detail: &str, idle: bool) -> Progress {
        Progress {
            idle,
            ..Progress::new(phase, detail)
        }
    }

    /// The details that are reported for one node over these observations.
    fn reported(observations: &[(u64, &Progress)]) -> Vec<String> {
        let mut reported = ProgressReporter::default();
        let mut lines = Vec::new();
        for (at, observed) in observations {
            let nodes = BTreeMap::from([(NodeName("n1".into()), (*observed).clone())]);
            if let Some(nodes) = reported.take(&nodes, Time(*at)) {
                lines.extend(nodes.values().map(|it| it.detail.clone()));
            }
        }
        lines
    }

    #[test]
    fn a_short_wait_between_two_steps_is_not_reported() {
        let one = progress(Phase::Install, "installing", false);
        let two = progress(Phase::Join, "joining", false);
        let turn = progress(Phase::Waiting, "its turn", true);
        let other = progress(Phase::Waiting, "n2 first", true);
        let steps = [(0, &one), (500, &turn), (900, &other), (1_900, &two)];
        assert_eq!(reported(&steps), ["installing", "joining"]);
    }

    #[test]
    fn a_long_wait_is_reported_with_its_latest_reason() {
        let work = progress(Phase::Install, "installing", false);
        let turn = progress(Phase::Waiting, "its turn", true);
        let other = progress(Phase::Waiting, "n2 first", true);
        let lasts = [(0, &work), (10, &turn), (500, &other), (1_510, &other)];
        assert_eq!(reported(&lasts), ["installing", "n2 first"]);
        // Each wait is timed from its own start.
        let passing = [(0, &work), (10, &other), (1_510, &other), (1_600, &turn)];
        assert_eq!(reported(&passing), ["installing", "n2 first"]);
        let twice = [
            (0, &work),
            (10, &turn),
            (1_400, &work),
            (1_500, &turn),
            (2_900, &turn),
        ];
        assert_eq!(reported(&twice), ["installing"]);
        assert_eq!(
            reported(&[(0, &turn), (1, &turn)]),
            ["its turn"],
            "the first state at once"
        );
    }

    #[test]
    fn only_a_late_report_is_mentioned() {
        let work = progress(Phase::Install, "installing", false);
        let wait = Progress::waiting("no report").because(Reason::NextReport);
        let until = |end| reported(&[(0, &work), (10, &wait), (end, &wait)]);
        assert_eq!(until(4_000), ["installing"]);
        assert_eq!(until(7_000), ["installing", "no report"]);
    }

    #[test]
    fn a_short_wait_of_a_rotation_is_not_reported() {
        let step = progress(Phase::Endpoint, "probing", false);
        let short = progress(Phase::Ready, "n1 is being changed", false);
        let long = progress(Phase::Ready, "soaking", false);
        let steps = [(0, &step), (10, &short), (500, &long), (1_600, &long)];
        assert_eq!(reported(&steps), ["probing", "soaking"]);
    }

    #[test]
    fn a_failure_is_reported_at_once_and_a_moment_of_readiness_never() {
        let work = progress(Phase::Finish, "finishing", false);
        let ready = progress(Phase::Ready, "", false);
        let failed = progress(Phase::Failed, "failed", false);
        assert_eq!(
            reported(&[(0, &work), (1, &ready), (2, &failed)]),
            ["finishing", "failed"]
        );
    }
}
