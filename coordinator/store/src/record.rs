//! Records in memory, and their encoding in the database.

use super::StoreError;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::collections::btree_map::Range;
use std::ops::Bound;
use std::sync::Arc;

/// Counts committed transactions.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Revision(pub u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub revision: Revision,
    /// JSON.
    pub value: Vec<u8>,
}

/// The format version.
const FORMAT_VERSION: u8 = 1;
/// 64 bits detect corruption. They do not protect against an attacker.
const CHECKSUM: usize = 8;
const HEAD: usize = 1 + CHECKSUM + 8;

impl Record {
    /// The layout is: format version, checksum of (key, revision, value), revision, value.
    pub fn encode(&self, key: &str) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(HEAD + self.value.len());
        bytes.push(FORMAT_VERSION);
        bytes.extend_from_slice(&self.checksum(key));
        bytes.extend_from_slice(&self.revision.0.to_be_bytes());
        bytes.extend_from_slice(&self.value);
        bytes
    }

    pub fn decode(key: &str, bytes: &[u8]) -> Result<Self, StoreError> {
        let damaged = |reason: &str| StoreError::Corrupt(format!("{key}: {reason}"));
        let [FORMAT_VERSION, rest @ ..] = bytes else {
            return Err(damaged("unknown record format"));
        };
        let (checksum, rest) = rest
            .split_first_chunk::<CHECKSUM>()
            .ok_or_else(|| damaged("truncated"))?;
        let (revision, value) = rest
            .split_first_chunk::<8>()
            .ok_or_else(|| damaged("truncated"))?;
        let record = Record {
            revision: Revision(u64::from_be_bytes(*revision)),
            value: value.to_vec(),
        };
        if record.checksum(key) != *checksum {
            return Err(damaged("checksum mismatch"));
        }
        Ok(record)
    }

    /// The checksum as a number, for sums over many records.
    pub fn sum(&self, key: &str) -> u64 {
        u64::from_be_bytes(self.checksum(key))
    }

    /// Includes the key, to detect a value under the wrong key.
    fn checksum(&self, key: &str) -> [u8; CHECKSUM] {
        let mut hash = Sha256::new();
        hash.update((key.len() as u64).to_be_bytes());
        hash.update(key);
        hash.update(self.revision.0.to_be_bytes());
        hash.update(&self.value);
        let full = hash.finalize();
        let mut short = [0; CHECKSUM];
        short.copy_from_slice(&full[..CHECKSUM]);
        short
    }
}

/// A value of `None` deletes the key.
pub(crate) type Writes = BTreeMap<Arc<str>, Option<Arc<Record>>>;

pub(crate) type Map = BTreeMap<Arc<str>, Arc<Record>>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    pub map: Map,
    pub revision: Revision,
    /// The number of writes by kind, which is the first part of the key.
    pub(super) changes: BTreeMap<String, u64>,
}

impl Records {
    pub fn apply(&mut self, key: Arc<str>, record: Option<Arc<Record>>) {
        let kind = key.split('/').next().unwrap_or_default();
        match self.changes.get_mut(kind) {
            Some(count) => *count += 1,
            None => {
                self.changes.insert(kind.to_owned(), 1);
            }
        }
        match record {
            Some(record) => self.map.insert(key, record),
            None => self.map.remove(&key),
        };
    }

    /// Applies a whole group.
    pub fn advance(&mut self, writes: Writes, revision: Revision) {
        for (key, record) in writes {
            self.apply(key, record);
        }
        self.revision = revision;
    }

    pub fn changes(&self, kind: &str) -> u64 {
        self.changes.get(kind).copied().unwrap_or_default()
    }

    pub fn get(&self, key: &str) -> Option<Arc<Record>> {
        self.map.get(key).cloned()
    }

    pub fn below(&self, prefix: &str) -> Vec<(Arc<str>, Arc<Record>)> {
        self.range(prefix)
            .map(|(key, record)| (Arc::clone(key), Arc::clone(record)))
            .collect()
    }

    /// The last records under a prefix, in reverse order.
    pub fn last_below(&self, prefix: &str, limit: usize) -> Vec<(Arc<str>, Arc<Record>)> {
        self.range(prefix)
            .rev()
            .take(limit)
            .map(|(key, record)| (Arc::clone(key), Arc::clone(record)))
            .collect()
    }

    pub fn range(&self, prefix: &str) -> Range<'_, Arc<str>, Arc<Record>> {
        let end = format!("{prefix}{}", char::MAX);
        let bounds = (Bound::Included(prefix), Bound::Excluded(end.as_str()));
        self.map.range::<str, _>(bounds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_is_noticed() {
        let record = Record {
            revision: Revision(7),
            value: b"{\"a\":1}".to_vec(),
        };
        let bytes = record.encode("node/a");
        assert_eq!(Record::decode("node/a", &bytes).unwrap(), record);
        assert!(Record::decode("node/b", &bytes).is_err());
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut wrong = bytes.clone();
                wrong[at] ^= 1 << bit;
                assert!(Record::decode("node/a", &wrong).is_err(), "{at} {bit}");
            }
            assert!(Record::decode("node/a", &bytes[..at]).is_err(), "{at}");
        }
    }
}
