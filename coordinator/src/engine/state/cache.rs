//! Caches each decoded cluster record with its desired state. For thousands of nodes, decoding takes longer than the
//! round or the status request that needs it.

use super::desired;
use super::records::ClusterRecord;
use crate::engine::mutex::lock;
use crate::store::{Key, Revision, Store, StoreError};
use quorate_planner::model::Intent;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The record as of this revision, and what it comes to.
#[derive(Clone)]
pub struct CachedCluster {
    pub stored: Revision,
    pub record: Arc<ClusterRecord>,
    pub intent: Arc<Intent>,
}

#[derive(Default)]
pub struct ClusterCache(Mutex<BTreeMap<String, CachedCluster>>);

impl ClusterCache {
    /// As the store has it now.
    pub fn get(&self, store: &Store, cluster: &str) -> Result<Option<CachedCluster>, StoreError> {
        let key = Key::cluster(cluster);
        let newest = store.revision_of(&key);
        if let Some(held) = lock(&self.0)
            .get(cluster)
            .filter(|it| Some(it.stored) == newest)
        {
            return Ok(Some(held.clone()));
        }
        let Some(entry) = store.entry::<ClusterRecord>(&key)? else {
            lock(&self.0).remove(cluster);
            return Ok(None);
        };
        Ok(Some(self.insert(entry.value, entry.revision)))
    }

    /// What was just written need not be decoded.
    pub fn insert(&self, record: ClusterRecord, stored: Revision) -> CachedCluster {
        let cached = CachedCluster {
            stored,
            intent: Arc::new(desired::intent(&record)),
            record: Arc::new(record),
        };
        lock(&self.0).insert(cached.record.name.clone(), cached.clone());
        cached
    }
}
