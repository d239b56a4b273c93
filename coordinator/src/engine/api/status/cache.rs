//! Caches each status for a moment. Building one costs a round of the planner, and every page and every polling client
//! asks for it.

use crate::engine::mutex::lock;
use crate::store::Revision;
use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

/// A fifth of the time between the quickest reports. What was written to the store shows at once.
const KEPT_MS: u64 = 100;
/// Clusters that are looked at closely at the same time.
const KEPT: usize = 16;

#[derive(Default)]
pub struct StatusCache(Mutex<VecDeque<Entry>>);

struct Entry {
    revision: Revision,
    at_ms: u64,
    status: Arc<Parts>,
}

/// A status, and apart from it its nodes, of which a page has some only.
pub type Parts = (ClusterStatus, Vec<ClusterNodeStatus>);

impl StatusCache {
    pub fn get(&self, cluster: &str, revision: Revision, now_ms: u64) -> Option<Arc<Parts>> {
        let mut all = lock(&self.0);
        all.retain(|it| it.revision >= revision && now_ms < it.at_ms + KEPT_MS);
        let found = all.iter().find(|it| it.status.0.name == cluster)?;
        Some(Arc::clone(&found.status))
    }

    /// `revision`: the store's before it was made.
    pub fn keep(&self, mut status: ClusterStatus, revision: Revision, at_ms: u64) -> Arc<Parts> {
        let nodes = std::mem::take(&mut status.nodes);
        let status = Arc::new((status, nodes));
        let mut all = lock(&self.0);
        all.push_front(Entry {
            revision,
            at_ms,
            status: Arc::clone(&status),
        });
        all.truncate(KEPT);
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_holds_for_a_moment_and_until_anything_is_written() {
        for (cluster, revision, now_ms, holds) in [
            ("c", 7, KEPT_MS - 1, true),
            ("c", 7, KEPT_MS, false),
            ("c", 8, 0, false),
            ("d", 7, 0, false),
        ] {
            let lately = StatusCache::default();
            let status = ClusterStatus {
                name: "c".into(),
                ..ClusterStatus::default()
            };
            lately.keep(status, Revision(7), 0);
            let found = lately.get(cluster, Revision(revision), now_ms);
            assert_eq!(found.is_some(), holds, "{cluster} {revision} {now_ms}");
        }
    }
}
