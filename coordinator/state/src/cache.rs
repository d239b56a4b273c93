//! Caches each decoded cluster record with its desired state. For thousands of nodes, decoding takes longer than the
//! round or the status request that needs it.

use super::desired;
use super::records::ClusterRecord;
use quorate_planner::model::DesiredState;
use quorate_proto::sync::lock;
use quorate_store::{Key, Revision, Store, StoreError};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// A cluster record at one store revision, with its desired state.
#[derive(Clone)]
pub struct CachedCluster {
    pub stored: Revision,
    pub record: Arc<ClusterRecord>,
    pub desired: Arc<DesiredState>,
}

#[derive(Default)]
pub struct ClusterCache(Mutex<BTreeMap<String, CachedCluster>>);

impl ClusterCache {
    /// Returns the current record, and decodes it only if it has changed.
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

    /// Caches a record that was just written, so that it need not be decoded.
    pub fn insert(&self, record: ClusterRecord, stored: Revision) -> CachedCluster {
        let cached = CachedCluster {
            stored,
            desired: Arc::new(desired::desired_state(&record)),
            record: Arc::new(record),
        };
        lock(&self.0).insert(cached.record.name.clone(), cached.clone());
        cached
    }
}
