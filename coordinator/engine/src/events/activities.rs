//! The latest activity of each node. It is kept only in memory, so it adds nothing to an operation's history.

use quorate_planner::model::{NodeName, Time};
use quorate_proto::limits::ACTIVITY_INTERVAL_MS;
use quorate_proto::v1::Activity;
use std::collections::BTreeMap;

/// An agent repeats an activity for as long as it lasts. A few of the repetitions may be lost.
const EXPIRY_MS: u64 = 5 * ACTIVITY_INTERVAL_MS;

pub type Activities = BTreeMap<NodeName, Activity>;

#[derive(Default)]
pub struct LatestActivities {
    /// Each node's latest activity, with the ID of its order and the time when it arrived.
    nodes: BTreeMap<NodeName, (Activity, String, Time)>,
    changed: bool,
}

impl LatestActivities {
    pub fn record(&mut self, node: &str, order: String, activity: Activity, now: Time) {
        self.nodes
            .insert(NodeName(node.to_owned()), (activity, order, now));
        self.changed = true;
    }

    /// Drops the activities that have ended. Returns whether anything has changed since the last call.
    pub fn refresh(&mut self, is_running: impl Fn(&String) -> bool, now: Time) -> bool {
        let before = self.nodes.len();
        self.nodes
            .retain(|_, (_, order, at)| is_running(order) && now.since(*at) < EXPIRY_MS);
        std::mem::take(&mut self.changed) || self.nodes.len() < before
    }

    pub fn all(&self) -> Activities {
        let nodes = self.nodes.iter();
        nodes
            .map(|(name, (activity, ..))| (name.clone(), activity.clone()))
            .collect()
    }
}
