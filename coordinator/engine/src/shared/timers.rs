//! The durations that a cluster's loop has measured. Requests such as `status` observe only once, so they borrow these.

use quorate_planner::model::{Facts, Liveness, NodeName, Time};
use std::collections::BTreeMap;

/// The fields of [`Facts`] that say since when something has been true.
#[derive(Clone)]
pub struct Timers {
    /// Only silent nodes have an entry.
    lives: BTreeMap<NodeName, Liveness>,
    quiet: Option<Time>,
    out: BTreeMap<NodeName, Time>,
    stable: Option<Time>,
    unstable: Option<Time>,
}

impl Timers {
    pub fn of(facts: &Facts) -> Self {
        let nodes = facts.nodes.iter();
        let silent = nodes.filter(|(_, node)| node.liveness.lease.known().is_some());
        Timers {
            lives: silent
                .map(|(name, node)| (name.clone(), node.liveness.clone()))
                .collect(),
            quiet: facts.old_endpoint_unused_since,
            out: facts.out_of_balancers_since.clone(),
            stable: facts.etcd.stable_since,
            unstable: facts.etcd.unstable_since,
        }
    }

    /// Corrects the facts of a single observation, in which everything seems to have just started.
    pub fn apply(self, facts: &mut Facts) {
        facts.old_endpoint_unused_since = self.quiet;
        for (node, since) in &mut facts.out_of_balancers_since {
            *since = self.out.get(node).copied().unwrap_or(*since);
        }
        let stable = &mut facts.etcd.stable_since;
        *stable = stable.map(|now| self.stable.unwrap_or(now));
        facts.etcd.unstable_since = self.unstable;
        for (name, life) in self.lives {
            if let Some(node) = facts.nodes.get_mut(&name) {
                let silent_since = node.liveness.silent_since.clone();
                node.liveness = Liveness {
                    silent_since,
                    ..life
                };
            }
        }
    }
}
