//! A point-in-time copy of all records, which backups write and restore line by line, and migrations edit.

use super::lock::Lock;
use super::record::{Record, Records, Revision};
use super::recovery::{self, Paths};
use super::transaction::Change;
use super::wal::Written;
use super::{Key, Kind, Prefix, Store, StoreError, Transaction, decode, json_line, replicated};
use crate::etcd::Client;
use quorate_pki::Cipher;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::path::Path;
use std::sync::Arc;

/// Shares its records with the store, so it needs little extra memory.
#[derive(Clone, Debug, Default)]
pub struct Copy {
    pub(super) records: Records,
}

impl Store {
    /// Copies the records that are durable now. Later changes do not affect the copy.
    pub fn copy(&self) -> Copy {
        Copy {
            records: self.shared.records(Records::clone),
        }
    }

    /// Fails if a running coordinator has the store open.
    pub fn check_unused(folder: &Path) -> Result<(), StoreError> {
        Lock::take(folder).map(drop)
    }

    /// Atomically creates a store in a directory that does not exist yet.
    pub fn create(folder: &Path, copy: &Copy) -> Result<(), StoreError> {
        recovery::create(&Paths::new(folder), copy.records.clone())
    }
}

impl Copy {
    /// Any coordinator can read it, whoever leads.
    pub async fn of_etcd(client: &Client, wrapping: &Cipher) -> Result<Self, StoreError> {
        let records = replicated::read(client, wrapping).await?;
        Ok(Copy { records })
    }

    pub fn at(revision: Revision) -> Self {
        let mut copy = Copy::default();
        copy.records.revision = revision;
        copy
    }

    pub fn revision(&self) -> Revision {
        self.records.revision
    }

    pub fn read<T: DeserializeOwned>(&self, key: &Key) -> Result<Option<T>, StoreError> {
        let record = self.records.get(key.as_str());
        let entry = record.map(|record| decode::<T>(key.as_str(), &record));
        Ok(entry.transpose()?.map(|entry| entry.value))
    }

    pub fn revision_of(&self, key: &Key) -> Option<Revision> {
        self.records.get(key.as_str()).map(|record| record.revision)
    }

    /// Replaces each record of this kind for which `edit` returns a value. `edit` also gets the rest of the key.
    pub fn edit(
        &mut self,
        kind: Kind,
        edit: impl Fn(&str, &Value) -> Option<Value>,
    ) -> Result<(), StoreError> {
        let prefix = Prefix::all(kind);
        for (key, record) in self.records.below(prefix.as_str()) {
            let Some(new) = edit(&prefix.rest(&key), &decode(&key, &record)?.value) else {
                continue;
            };
            let (revision, value) = (record.revision, new.to_string().into_bytes());
            self.records
                .apply(key, Some(Arc::new(Record { revision, value })));
        }
        Ok(())
    }

    /// The transaction that writes what has been edited since the copy was `before`, if there is anything.
    pub fn changes_since(&self, before: &Copy) -> Option<Transaction> {
        let mut transaction = Transaction::new();
        for (key, record) in &self.records.map {
            if before.records.map.get(key) != Some(record) {
                let put = Change::Put(Key(key.to_string()), record.value.clone());
                transaction.changes.push(put);
            }
        }
        (!transaction.changes.is_empty()).then_some(transaction)
    }

    pub fn len(&self) -> usize {
        self.records.map.len()
    }

    pub fn is_empty(&self) -> bool {
        self.records.map.is_empty()
    }

    pub fn values<T: DeserializeOwned>(&self, prefix: &Prefix) -> Result<Vec<T>, StoreError> {
        let found = self.records.below(prefix.as_str()).into_iter();
        found
            .map(|(key, record)| Ok(decode::<T>(&key, &record)?.value))
            .collect()
    }

    /// Encodes one line per record.
    pub fn lines(&self) -> impl Iterator<Item = Result<String, StoreError>> {
        self.records.map.iter().map(|(key, record)| {
            let text = json_line::of(|out| Written::write(out, key, Some(record)));
            let text = text.and_then(|it| String::from_utf8(it).map_err(std::io::Error::other));
            text.map_err(|error| StoreError::encode(key, error))
        })
    }

    /// Decodes and adds one line. Returns whether it was intact and had a new key.
    pub fn add(&mut self, text: &str) -> bool {
        let before = self.len();
        match json_line::decode::<Written>(text) {
            Some(written) => written.apply(&mut self.records),
            None => return false,
        }
        self.len() > before
    }
}
