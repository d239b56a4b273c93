//! Atomic transactions.

use super::{Key, Prefix, Revision, StoreError};
use serde::{Deserialize, Serialize};

/// Writes, their preconditions, and audit entries.
#[derive(Debug, Default)]
pub struct Transaction {
    pub(crate) changes: Vec<Change>,
    /// The revision that each key must have at commit time, or `None` if it must be absent. A mismatch causes [`StoreError::Conflict`].
    pub(crate) conditions: Vec<(Key, Option<Revision>)>,
    pub(crate) audit: Vec<AuditRecord>,
    pub(crate) broken: Option<StoreError>,
}

#[derive(Debug)]
pub(crate) enum Change {
    Put(Key, Vec<u8>),
    Delete(Key),
    DeleteAll(Prefix),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditRecord {
    pub unix_ms: i64,
    pub who: String,
    pub what: String,
    pub detail: String,
}

impl Transaction {
    pub fn new() -> Self {
        Transaction::default()
    }

    pub fn put<T: Serialize + ?Sized>(mut self, key: Key, value: &T) -> Self {
        match serde_json::to_vec(value) {
            // Copy to drop the spare capacity, because the value stays in memory.
            Ok(bytes) => self
                .changes
                .push(Change::Put(key, bytes.as_slice().to_vec())),
            // The commit reports the error, so that calls can be chained.
            Err(error) => {
                self.broken.get_or_insert(StoreError::encode(&key, error));
            }
        }
        self
    }

    pub fn delete(mut self, key: Key) -> Self {
        self.changes.push(Change::Delete(key));
        self
    }

    pub fn delete_all(mut self, prefix: Prefix) -> Self {
        self.changes.push(Change::DeleteAll(prefix));
        self
    }

    pub fn absent(mut self, key: Key) -> Self {
        self.conditions.push((key, None));
        self
    }

    pub fn unchanged(mut self, key: Key, revision: Revision) -> Self {
        self.conditions.push((key, Some(revision)));
        self
    }

    /// Puts the record, provided that the stored one still has this revision.
    pub fn replace<T: Serialize>(self, key: Key, revision: Revision, value: &T) -> Self {
        self.unchanged(key.clone(), revision).put(key, value)
    }

    /// `who` is an identity such as "admin/root". `detail` must not contain secrets.
    pub fn audit(mut self, who: &str, what: &str, detail: impl Into<String>) -> Self {
        self.audit.push(AuditRecord {
            unix_ms: quorate_system::clock::unix_ms(),
            who: who.to_owned(),
            what: what.to_owned(),
            detail: detail.into(),
        });
        self
    }
}
