//! Stages a group of transactions. The conditions of each are checked against the writes of those before it.

use super::record::{Record, Records, Revision, Writes};
use super::transaction::Change;
use super::{AUDIT_KEPT, AuditRecord, Key, Kind, Prefix, StoreError, Transaction};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The share of a full audit log for one kind of entry by one party. Whoever repeats an action, such as a sign-in or a failed enrollment,
/// then displaces only their own entries of it.
const AUDIT_SHARE: usize = AUDIT_KEPT / 20;
/// The audit log is shortened after this many entries, because that reads all of it.
const AUDIT_INTERVAL: u64 = 1_000;

pub(crate) struct Staged<'a> {
    base: &'a Records,
    pub writes: Writes,
    pub revision: Revision,
    /// The sequence number of the next audit entry.
    next_audit: u64,
}

impl<'a> Staged<'a> {
    pub fn over(base: &'a Records) -> Self {
        Staged {
            base,
            writes: Writes::new(),
            revision: base.revision,
            next_audit: next_audit(base),
        }
    }

    /// Adds the transaction atomically.
    pub fn add(&mut self, transaction: Transaction) -> Result<Revision, StoreError> {
        if let Some(broken) = transaction.broken {
            return Err(broken);
        }
        for (key, expected) in &transaction.conditions {
            if self.get(key.as_str()).map(|record| record.revision) != *expected {
                return Err(StoreError::Conflict(key.to_string()));
            }
        }
        let revision = Revision(self.revision.0 + 1);
        for change in transaction.changes {
            match change {
                Change::Put(key, value) => self.put(&key, Record { revision, value }),
                Change::Delete(key) => self.delete(key.as_str()),
                Change::DeleteAll(prefix) => self.delete_all(&prefix),
            }
        }
        let interval = self.next_audit / AUDIT_INTERVAL;
        for line in &transaction.audit {
            let key = Key::audit(self.next_audit);
            let value =
                serde_json::to_vec(line).map_err(|error| StoreError::encode(&key, error))?;
            self.put(&key, Record { revision, value });
            self.next_audit += 1;
        }
        if self.next_audit / AUDIT_INTERVAL != interval {
            self.shorten_audit();
        }
        self.revision = revision;
        Ok(revision)
    }

    fn get(&self, key: &str) -> Option<Arc<Record>> {
        match self.writes.get(key) {
            Some(written) => written.clone(),
            None => self.base.get(key),
        }
    }

    fn put(&mut self, key: &Key, record: Record) {
        self.writes
            .insert(key.as_str().into(), Some(Arc::new(record)));
    }

    fn delete(&mut self, key: &str) {
        self.writes.insert(key.into(), None);
    }

    /// In order, and including those that are staged for deletion.
    fn keys(&self, prefix: &Prefix) -> BTreeSet<Arc<str>> {
        let base = self.base.range(prefix.as_str()).map(|(key, _)| key);
        let staged = self
            .writes
            .keys()
            .filter(|key| key.starts_with(prefix.as_str()));
        base.chain(staged).cloned().collect()
    }

    fn delete_all(&mut self, prefix: &Prefix) {
        for key in self.keys(prefix) {
            self.delete(&key);
        }
    }

    /// Deletes the oldest entries, beginning with those beyond their [`AUDIT_SHARE`].
    fn shorten_audit(&mut self) {
        let prefix = Prefix::all(Kind::Audit);
        let entries = self.keys(&prefix).into_iter().filter_map(|key| {
            // An unreadable entry counts toward the limit too.
            let line = serde_json::from_slice::<AuditRecord>(&self.get(&key)?.value).ok();
            Some((key, line.map(|it| (it.who, it.what))))
        });
        let entries = Vec::from_iter(entries);
        let mut newer = BTreeMap::new();
        let ranked = entries.iter().rev().map(|(key, source)| {
            let count = newer.entry(source).or_insert(0);
            *count += 1;
            (*count <= AUDIT_SHARE, key)
        });
        let mut ranked = Vec::from_iter(ranked);
        ranked.sort_unstable();
        for (_, key) in &ranked[..entries.len().saturating_sub(AUDIT_KEPT)] {
            self.delete(key);
        }
    }
}

fn next_audit(records: &Records) -> u64 {
    let prefix = Prefix::all(Kind::Audit);
    let last = records.last_below(prefix.as_str(), 1);
    let last = last
        .first()
        .and_then(|(key, _)| prefix.rest(key).parse::<u64>().ok());
    last.map_or(1, |last| last.saturating_add(1))
}
