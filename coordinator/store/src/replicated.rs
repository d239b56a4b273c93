//! The backend in the etcd that several coordinators share. Only the leader opens it.
//!
//! ```text
//! store/key                               <- the key of the values, encrypted; the earlier ones follow while it is being replaced
//! store/next-key                          <- the same for the next CA, while some coordinators have that and others do not
//! store/head                              <- the revision of the last commit
//! store/records/KEY#REVISION#CHUNK        <- a part of a value, encrypted; an empty value is a deletion
//! ```
//!
//! A group of commits may exceed what etcd accepts in one transaction. It is therefore written as new versions beside the old ones, and
//! takes effect with `head`. Each transaction also writes `head` and compares its version, so one that arrives late or twice does nothing.

#[cfg(test)]
mod tests;

use super::StoreError;
use super::record::{Record, Records, Revision, Writes};
use super::writer::Backend;
use crate::etcd::{Client, Leadership, Unreachable, delete, put};
use prost::Message;
use quorate_pki::Cipher;
use quorate_proto::etcd::compare::{CompareTarget, TargetUnion};
use quorate_proto::etcd::{Compare, KeyValue, RequestOp};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::runtime::Handle;
use zeroize::Zeroizing;

const CHUNK_BYTES: usize = 256 * 1024;
/// etcd's defaults are 128 operations and 1.5 MiB.
const MAX_OPERATIONS: usize = 120;
const MAX_TRANSACTION_BYTES: usize = 1024 * 1024;
const STORE: &str = "store";
const HEAD: &str = "store/head";
const KEY: &str = "store/key";
const NEXT_KEY: &str = "store/next-key";
const KEY_BYTES: usize = 32;
const RECORDS: &str = "store/records";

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

/// What etcd holds at one moment.
struct Contents {
    cipher: Cipher,
    records: Records,
    head_version: i64,
    /// The versions that no longer count, and those of an unfinished write.
    garbage: Vec<RequestOp>,
}

/// The keys of the values, the newest first.
struct Keys(Zeroizing<Vec<u8>>);

impl Keys {
    fn find(client: &Client, all: &[KeyValue], wrapping: &Cipher) -> Result<Self, StoreError> {
        let names = [KEY, NEXT_KEY].map(|name| client.key(name));
        let mut wrapped = all.iter().filter(|entry| names.contains(&entry.key));
        let keys = wrapped.find_map(|entry| wrapping.decrypt(KEY.as_bytes(), &entry.value));
        keys.map(|keys| Keys(keys.into()))
            .ok_or(damaged("belongs to coordinators with another CA"))
    }

    fn generate() -> Result<Self, StoreError> {
        Cipher::generate_key()
            .map(Keys)
            .ok_or(StoreError::encode(KEY, "the system has no randomness"))
    }

    fn newest(&self) -> Result<Cipher, StoreError> {
        self.0
            .get(..KEY_BYTES)
            .and_then(Cipher::new)
            .ok_or(damaged("has an unreadable key"))
    }

    fn decrypt(&self, name: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.0
            .chunks(KEY_BYTES)
            .find_map(|key| Cipher::new(key)?.decrypt(name, sealed))
    }

    fn put(&self, at: Vec<u8>, wrapping: &Cipher) -> Result<RequestOp, StoreError> {
        let wrapped = wrapping.encrypt(KEY.as_bytes(), &self.0);
        Ok(put(
            at,
            wrapped.ok_or(StoreError::encode(KEY, "encryption failed"))?,
        ))
    }
}

/// Reads the records without leading.
pub async fn read(client: &Client, wrapping: &Cipher) -> Result<Records, StoreError> {
    Ok(load(client, wrapping).await?.records)
}

async fn load(client: &Client, wrapping: &Cipher) -> Result<Contents, StoreError> {
    let all = client.list(STORE).await?;
    let head = all.iter().find(|entry| entry.key == client.key(HEAD));
    let head = head.ok_or(damaged("holds no state"))?;
    let keys = Keys::find(client, &all, wrapping)?;
    let cipher = keys.newest()?;
    let committed = std::str::from_utf8(&head.value)
        .ok()
        .and_then(|it| it.parse().ok());
    let committed = Revision(committed.ok_or(damaged("has an unreadable head"))?);

    let mut found = BTreeMap::<&str, BTreeMap<Revision, Vec<u8>>>::new();
    let folder = client.key(&format!("{RECORDS}/"));
    for (name, sealed) in all
        .iter()
        .filter_map(|it| Some((it.key.strip_prefix(&folder[..])?, &it.value)))
    {
        let parsed = std::str::from_utf8(name)
            .ok()
            .and_then(|it| it.split_once('#'));
        let parsed =
            parsed.and_then(|(key, rest)| Some((key, rest.split_once('#')?.0.parse().ok()?)));
        let (key, revision) = parsed.ok_or(damaged("has a foreign key among the records"))?;
        let value = keys
            .decrypt(name, sealed)
            .ok_or_else(|| damaged(&format!("has an unreadable value for {key}")))?;
        found
            .entry(key)
            .or_default()
            .entry(Revision(revision))
            .or_default()
            .extend(value);
    }
    let mut records = Records::default();
    let mut garbage = Vec::new();
    for (key, versions) in found {
        let current = versions
            .range(..=committed)
            .next_back()
            .filter(|it| !it.1.is_empty());
        let others = versions
            .keys()
            .filter(|it| Some(*it) != current.map(|it| it.0));
        garbage.extend(others.map(|it| removal(client, key, *it, Revision(it.0 + 1))));
        if let Some((_, bytes)) = current {
            records.apply(key.into(), Some(Arc::new(Record::decode(key, bytes)?)));
        }
    }
    records.revision = committed;
    Ok(Contents {
        cipher,
        records,
        head_version: head.version,
        garbage,
    })
}

fn removal(client: &Client, key: &str, from: Revision, below: Revision) -> RequestOp {
    let at = |revision: Revision| client.key(&format!("{RECORDS}/{key}#{:020}", revision.0));
    delete(at(from), at(below))
}

impl Replicated {
    fn new(leadership: Arc<Leadership>, cipher: Cipher, head: Revision, head_version: i64) -> Self {
        Replicated {
            leadership,
            runtime: Handle::current(),
            cipher,
            head,
            head_version,
            garbage: Vec::new(),
        }
    }

    pub async fn open(
        leadership: Arc<Leadership>,
        wrapping: &Cipher,
    ) -> Result<(Self, Records), StoreError> {
        let Contents {
            cipher,
            records,
            head_version,
            garbage,
        } = load(&leadership.client, wrapping).await?;
        let mut backend = Replicated::new(leadership, cipher, records.revision, head_version);
        // The versions of an unfinished write must go before their revision is used again.
        backend.commit(garbage, records.revision).await?;
        Ok((backend, records))
    }

    /// Replaces what an earlier attempt has left.
    pub async fn create(
        leadership: Arc<Leadership>,
        wrapping: &Cipher,
        records: &Records,
    ) -> Result<Self, StoreError> {
        let client = leadership.client.clone();
        let keys = Keys::generate()?;
        let cipher = keys.newest()?;
        let head_version = client.get(HEAD).await?.map_or(0, |it| it.version);
        let mut backend = Replicated::new(leadership, cipher, Revision::default(), head_version);
        let earlier = delete(
            client.key(&format!("{RECORDS}/")),
            client.key(&format!("{RECORDS}0")),
        );
        backend
            .commit(
                vec![earlier, keys.put(client.key(KEY), wrapping)?],
                backend.head,
            )
            .await?;
        let mut operations = Vec::new();
        for (name, record) in &records.map {
            operations.extend(backend.version(name, Some(record), records.revision)?);
        }
        backend.commit(operations, records.revision).await?;
        Ok(backend)
    }

    /// Lets `next` open the store too.
    pub async fn share_key(&mut self, wrapping: &Cipher, next: &Cipher) -> Result<(), StoreError> {
        let client = self.leadership.client.clone();
        let keys = Keys::find(&client, &client.list(STORE).await?, wrapping)?;
        self.commit(vec![keys.put(client.key(NEXT_KEY), next)?], self.head)
            .await
    }

    /// Encrypts every value with a new key, which only `wrapping` opens. The store can be opened after each transaction.
    pub async fn replace_key(&mut self, wrapping: &Cipher) -> Result<(), StoreError> {
        let client = self.leadership.client.clone();
        let all = client.list(STORE).await?;
        let old = Keys::find(&client, &all, wrapping)?;
        let new = Keys::generate()?;
        let both = Keys([&new.0[..], &old.0[..]].concat().into());
        let mut operations = vec![
            both.put(client.key(KEY), wrapping)?,
            delete(client.key(NEXT_KEY), Vec::new()),
        ];
        self.cipher = new.newest()?;
        let folder = client.key(&format!("{RECORDS}/"));
        for entry in &all {
            if let Some(name) = entry.key.strip_prefix(&folder[..]) {
                let value = old
                    .decrypt(name, &entry.value)
                    .and_then(|value| self.cipher.encrypt(name, &value));
                operations.push(put(
                    entry.key.clone(),
                    value.ok_or(damaged("has an unreadable value"))?,
                ));
            }
        }
        self.commit(operations, self.head).await?;
        self.commit(vec![new.put(client.key(KEY), wrapping)?], self.head)
            .await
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

    /// Runs the operations in order, and sets `head` with the last of them.
    async fn commit(
        &mut self,
        operations: Vec<RequestOp>,
        revision: Revision,
    ) -> Result<(), StoreError> {
        let mut batch = Vec::new();
        let mut bytes = 0;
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
        let leadership = &self.leadership;
        let client = &self.leadership.client;
        let in_order = Compare {
            target: CompareTarget::Version.into(),
            key: client.key(HEAD),
            target_union: Some(TargetUnion::Version(self.head_version)),
        };
        success.push(put(client.key(HEAD), head.0.to_string().into()));
        let compare = vec![leadership.fence(), in_order];
        // While the leadership lasts, only an earlier attempt of this request can have written the head.
        let is_written = client.txn(compare, success).await?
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
        let mut operations = Vec::new();
        let mut garbage = Vec::new();
        for (key, record) in writes {
            operations.extend(self.version(key, record.as_deref(), revision)?);
            // One range takes a deletion's marker together with what it hides.
            let below = Revision(revision.0 + u64::from(record.is_none()));
            garbage.extend(
                (record.is_none() || base.get(key).is_some())
                    .then(|| removal(&self.leadership.client, key, Revision(0), below)),
            );
        }
        let operations = [std::mem::replace(&mut self.garbage, garbage), operations].concat();
        let runtime = self.runtime.clone();
        let ended = self.leadership.ended.clone();
        let written =
            runtime.block_on(ended.run_until_cancelled(self.commit(operations, revision)));
        // Only a new leader can find out what a failed write has left.
        written
            .unwrap_or(Err(StoreError::NotLeader("its lease has ended".to_owned())))
            .inspect_err(|_| ended.cancel())
    }
}
