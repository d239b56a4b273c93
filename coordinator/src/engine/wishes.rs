//! Clusters' records, decoded and resolved once for each time that they were written. For thousands of nodes that takes longer than
//! the round or the status that asks for it.

use super::records::ClusterRecord;
use super::wants;
use crate::store::{Key, Revision, Store, StoreError};
use quorate_planner::intent::Intent;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The record as of this revision, and what it comes to.
#[derive(Clone)]
pub struct Wish {
    pub stored: Revision,
    pub record: Arc<ClusterRecord>,
    pub intent: Arc<Intent>,
}

#[derive(Default)]
pub struct Wishes(Mutex<BTreeMap<String, Wish>>);

impl Wishes {
    /// As the store has it now.
    pub fn get(&self, store: &Store, cluster: &str) -> Result<Option<Wish>, StoreError> {
        let key = Key::cluster(cluster);
        let newest = store.revision_of(&key);
        if let Some(held) = self
            .lock()
            .get(cluster)
            .filter(|it| Some(it.stored) == newest)
        {
            return Ok(Some(held.clone()));
        }
        let Some(entry) = store.entry::<ClusterRecord>(&key)? else {
            self.lock().remove(cluster);
            return Ok(None);
        };
        Ok(Some(self.know(entry.value, entry.revision)))
    }

    /// What was just written need not be decoded.
    pub fn know(&self, record: ClusterRecord, stored: Revision) -> Wish {
        let wish = Wish {
            stored,
            intent: Arc::new(wants::intent(&record)),
            record: Arc::new(record),
        };
        self.lock().insert(wish.record.name.clone(), wish.clone());
        wish
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Wish>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
