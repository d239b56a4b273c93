//! What the loops last saw, for those who only look: since when something has been so takes time to learn.

use quorate_planner::facts::{Facts, Life};
use quorate_planner::intent::NodeName;
use quorate_planner::time::Time;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// By cluster.
#[derive(Default)]
pub struct Since(Mutex<BTreeMap<String, Seen>>);

/// As in [`Facts`].
struct Seen {
    /// Of silent nodes.
    lives: BTreeMap<NodeName, Life>,
    quiet: Option<Time>,
    out: Option<Time>,
    stable: Option<Time>,
}

impl Since {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Seen>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn keep(&self, cluster: &str, facts: &Facts) {
        let silent = facts
            .nodes
            .iter()
            .filter(|(_, node)| node.life.lease.known().is_some());
        let seen = Seen {
            lives: silent
                .map(|(name, node)| (name.clone(), node.life.clone()))
                .collect(),
            quiet: facts.quiet_since,
            out: facts.out_since,
            stable: facts.etcd.stable_since,
        };
        self.lock().insert(cluster.to_owned(), seen);
    }

    pub fn forget(&self, cluster: &str) {
        self.lock().remove(cluster);
    }

    /// Into the facts of a single look, to which everything has just begun.
    pub fn recall(&self, cluster: &str, facts: &mut Facts) {
        let all = self.lock();
        let Some(seen) = all.get(cluster) else {
            return;
        };
        facts.quiet_since = seen.quiet;
        facts.out_since = facts.out_since.map(|now| seen.out.unwrap_or(now));
        facts.etcd.stable_since = facts
            .etcd
            .stable_since
            .map(|now| seen.stable.unwrap_or(now));
        for (name, life) in &seen.lives {
            if let Some(node) = facts.nodes.get_mut(name) {
                node.life = Life {
                    silent_since: node.life.silent_since.clone(),
                    ..life.clone()
                };
            }
        }
    }
}
