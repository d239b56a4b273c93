//! The backend in the etcd that several coordinators share. Only the leader opens it.
//!
//! ```text
//! key                               <- the key of the values, encrypted
//! head                              <- the revision of the last commit
//! records/KEY#REVISION#CHUNK        <- a part of a value, encrypted; an empty value is a deletion
//! ```
//!
//! A group of commits may exceed what etcd accepts in one transaction. It is therefore written as new versions beside the old ones, and
//! takes effect with `head`. Each transaction also writes `head` and compares its version, so one that arrives late or twice does nothing.

#[cfg(test)]
mod tests;

use super::StoreError;
use super::record::{Record, Records, Revision, Writes};
use super::writer::Backend;
use crate::etcd::{Leadership, Unreachable, delete, put};
use prost::Message;
use quorate_pki::Cipher;
use quorate_proto::etcd::compare::{CompareTarget, TargetUnion};
use quorate_proto::etcd::{Compare, RequestOp, TxnRequest};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;
use zeroize::Zeroizing;

const CHUNK_BYTES: usize = 256 * 1024;
/// etcd's defaults are 128 operations and 1.5 MiB.
const MAX_OPERATIONS: usize = 120;
const MAX_TRANSACTION_BYTES: usize = 1024 * 1024;
const HEAD: &str = "head";
const KEY: &str = "key";
const RECORDS: &str = "records";

pub struct Replicated {
    leadership: Arc<Leadership>,
    runtime: Handle,
    cipher: Cipher,
    /// The value of `head`, and how often it has been written.
    head: Revision,
    head_version: i64,
    /// Deletes the versions that no longer count. It goes with the next write.
    garbage: Vec<RequestOp>,
}

impl From<Unreachable> for StoreError {
    fn from(error: Unreachable) -> Self {
        StoreError::NotLeader(error.to_string())
    }
}

fn damaged(what: &str) -> StoreError {
    StoreError::Corrupt(format!("the coordinators' etcd {what}"))
}

impl Replicated {
    pub async fn open(
        leadership: Arc<Leadership>,
        wrapping: &Cipher,
        seed: Option<&Records>,
    ) -> Result<(Self, Records), StoreError> {
        let client = leadership.client.clone();
        let head = client.get(HEAD).await?.unwrap_or_default();
        let revision = match head.version {
            0 => Some(0),
            _ => std::str::from_utf8(&head.value)
                .ok()
                .and_then(|it| it.parse().ok()),
        };
        let stored = client.get(KEY).await?;
        let key = match &stored {
            Some(it) => wrapping
                .decrypt(KEY.as_bytes(), &it.value)
                .map(Zeroizing::new),
            None => Cipher::generate_key(),
        };
        let (cipher, key) = key
            .and_then(|it| Cipher::new(&it).zip(Some(it)))
            .ok_or(damaged("belongs to coordinators with another CA"))?;
        let mut backend = Replicated {
            leadership,
            runtime: Handle::current(),
            cipher,
            head: Revision(revision.ok_or(damaged("has an unreadable head"))?),
            head_version: head.version,
            garbage: Vec::new(),
        };
        let records = backend.load().await?;
        // The versions of an unfinished write must go before their revision is used again.
        let garbage = std::mem::take(&mut backend.garbage);
        backend.commit(garbage, backend.head).await?;
        if backend.head != Revision::default() {
            return Ok((backend, records));
        }
        let seed = seed.ok_or(damaged("holds no state"))?;
        let wrapped = wrapping
            .encrypt(KEY.as_bytes(), &key)
            .ok_or(damaged("cannot get a key"))?;
        let mut operations = vec![put(client.key(KEY), wrapped)];
        for (name, record) in &seed.map {
            operations.extend(backend.version(name, Some(record), seed.revision)?);
        }
        backend.commit(operations, seed.revision).await?;
        Ok((backend, seed.clone()))
    }

    /// Reads the newest committed version of each record, and notes all others as garbage.
    async fn load(&mut self) -> Result<Records, StoreError> {
        let mut found = BTreeMap::<String, BTreeMap<Revision, Vec<u8>>>::new();
        let folder = self.leadership.client.key(&format!("{RECORDS}/"));
        for pair in self.leadership.client.list(RECORDS).await? {
            let name = std::str::from_utf8(&pair.key[folder.len()..]).unwrap_or_default();
            let parsed = name
                .split_once('#')
                .and_then(|(key, rest)| Some((key, rest.split_once('#')?.0.parse().ok()?)));
            let (key, revision) = parsed.ok_or(damaged("has a foreign key among the records"))?;
            let value = found
                .entry(key.to_owned())
                .or_default()
                .entry(Revision(revision))
                .or_default();
            if Revision(revision) <= self.head {
                value.extend(
                    self.cipher
                        .decrypt(name.as_bytes(), &pair.value)
                        .ok_or(damaged(&format!("has an unreadable value for {key}")))?,
                );
            }
        }
        let mut records = Records::default();
        for (key, versions) in found {
            let current = versions
                .range(..=self.head)
                .next_back()
                .filter(|it| !it.1.is_empty());
            let others = versions
                .keys()
                .filter(|it| Some(*it) != current.map(|it| it.0));
            let garbage =
                Vec::from_iter(others.map(|it| self.removal(&key, *it, Revision(it.0 + 1))));
            self.garbage.extend(garbage);
            if let Some((_, bytes)) = current {
                records.apply(
                    key.as_str().into(),
                    Some(Arc::new(Record::decode(&key, bytes)?)),
                );
            }
        }
        records.revision = self.head;
        Ok(records)
    }

    fn version(
        &self,
        key: &str,
        record: Option<&Record>,
        revision: Revision,
    ) -> Result<Vec<RequestOp>, StoreError> {
        let bytes = record.map(|it| it.encode(key)).unwrap_or_default();
        let chunks = bytes
            .chunks(CHUNK_BYTES)
            .chain(bytes.is_empty().then_some(&[][..]));
        let operation = |(number, chunk)| {
            let name = format!("{key}#{:020}#{number:06}", revision.0);
            let value = self
                .cipher
                .encrypt(name.as_bytes(), chunk)
                .ok_or(StoreError::encode(key, "encryption failed"))?;
            Ok(put(
                self.leadership.client.key(&format!("{RECORDS}/{name}")),
                value,
            ))
        };
        chunks.enumerate().map(operation).collect()
    }

    fn removal(&self, key: &str, from: Revision, below: Revision) -> RequestOp {
        let at = |revision: Revision| {
            self.leadership
                .client
                .key(&format!("{RECORDS}/{key}#{:020}", revision.0))
        };
        delete(at(from), at(below))
    }

    /// Runs the operations in order, and sets `head` with the last of them.
    async fn commit(
        &mut self,
        operations: Vec<RequestOp>,
        revision: Revision,
    ) -> Result<(), StoreError> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        for operation in operations {
            if batch.len() == MAX_OPERATIONS
                || bytes + operation.encoded_len() > MAX_TRANSACTION_BYTES
            {
                self.transact(std::mem::take(&mut batch), self.head).await?;
                bytes = 0;
            }
            bytes += operation.encoded_len();
            batch.push(operation);
        }
        self.transact(batch, revision).await
    }

    async fn transact(
        &mut self,
        mut success: Vec<RequestOp>,
        head: Revision,
    ) -> Result<(), StoreError> {
        let (leadership, client) = (&self.leadership, &self.leadership.client);
        let in_order = Compare {
            target: CompareTarget::Version.into(),
            key: client.key(HEAD),
            target_union: Some(TargetUnion::Version(self.head_version)),
        };
        success.push(put(client.key(HEAD), head.0.to_string().into()));
        let request = TxnRequest {
            compare: vec![leadership.fence(), in_order],
            success,
            failure: Vec::new(),
        };
        // While the leadership lasts, only an earlier attempt of this request can have written the head.
        let is_written = client.txn(&request).await?.succeeded
            || (client
                .get(HEAD)
                .await?
                .is_some_and(|it| it.version == self.head_version + 1)
                && leadership.is_held().await?);
        if !is_written {
            return Err(StoreError::NotLeader(
                "etcd has refused its write".to_owned(),
            ));
        }
        (self.head, self.head_version) = (head, self.head_version + 1);
        Ok(())
    }
}

impl Backend for Replicated {
    fn write(
        &mut self,
        base: &Records,
        writes: &Writes,
        revision: Revision,
    ) -> Result<(), StoreError> {
        let (mut operations, mut garbage) = (Vec::new(), Vec::new());
        for (key, record) in writes {
            operations.extend(self.version(key, record.as_deref(), revision)?);
            // One range takes a deletion's marker together with what it hides.
            let below = Revision(revision.0 + u64::from(record.is_none()));
            garbage.extend(
                (record.is_none() || base.get(key).is_some())
                    .then(|| self.removal(key, Revision(0), below)),
            );
        }
        let operations = [std::mem::replace(&mut self.garbage, garbage), operations].concat();
        let (runtime, ended) = (self.runtime.clone(), self.leadership.ended.clone());
        let written =
            runtime.block_on(ended.run_until_cancelled(self.commit(operations, revision)));
        // Only a new leader can find out what a failed write has left.
        written
            .unwrap_or(Err(StoreError::NotLeader("its lease has ended".to_owned())))
            .inspect_err(|_| ended.cancel())
    }
}
