//! Caches each status for a moment. Building one costs a round of the planner, and every page and every polling client
//! asks for it.

use quorate_proto::sync::lock;
use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus};
use quorate_store::Revision;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

/// A fifth of the shortest report interval. A write to the store invalidates the cache immediately.
const TTL_MS: u64 = 100;
/// How many clusters are cached at a time.
const CAPACITY: usize = 16;

#[derive(Default)]
pub struct StatusCache(Mutex<VecDeque<Entry>>);

struct Entry {
    revision: Revision,
    at_ms: u64,
    status: Arc<CachedStatus>,
}

/// A status and its nodes, stored separately because a page holds only some of the nodes.
pub type CachedStatus = (ClusterStatus, Vec<ClusterNodeStatus>);

impl StatusCache {
    pub fn get(&self, cluster: &str, revision: Revision, now_ms: u64) -> Option<Arc<CachedStatus>> {
        let mut all = lock(&self.0);
        all.retain(|it| it.revision >= revision && now_ms < it.at_ms + TTL_MS);
        let found = all.iter().find(|it| it.status.0.name == cluster)?;
        Some(Arc::clone(&found.status))
    }

    pub fn clear(&self) {
        lock(&self.0).clear();
    }

    /// `revision` is the store's revision from before the status was built.
    pub fn insert(
        &self,
        mut status: ClusterStatus,
        revision: Revision,
        at_ms: u64,
    ) -> Arc<CachedStatus> {
        let nodes = std::mem::take(&mut status.nodes);
        let status = Arc::new((status, nodes));
        let mut all = lock(&self.0);
        all.push_front(Entry {
            revision,
            at_ms,
            status: Arc::clone(&status),
        });
        all.truncate(CAPACITY);
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_expire_and_are_invalidated_by_writes() {
        for (cluster, revision, now_ms, hit) in [
            ("c", 7, TTL_MS - 1, true),
            ("c", 7, TTL_MS, false),
            ("c", 8, 0, false),
            ("d", 7, 0, false),
        ] {
            let cache = StatusCache::default();
            let status = ClusterStatus {
                name: "c".into(),
                ..ClusterStatus::default()
            };
            cache.insert(status, Revision(7), 0);
            let found = cache.get(cluster, Revision(revision), now_ms);
            assert_eq!(found.is_some(), hit, "{cluster} {revision} {now_ms}");
        }
    }
}
