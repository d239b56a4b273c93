//! The coordinator's durable state. Typed records are held in memory, and every change is on disk before it is acknowledged or visible.
//!
//! ```text
//! read, scan ──> records in memory <── published after ──┐
//! commit ──> bounded queue ──> one writer thread ──> group commit: one WAL line, one sync ──> checkpoint: sled
//! ```
//!
//! Callers use [`Key`], [`Prefix`], [`Transaction`] and [`RecordCache`]. `checkpoint` copies the write-ahead log (`wal`) into sled
//! (`disk`), `export` keeps a second copy, and `recovery` rebuilds sled from these. With several coordinators, `replicated` takes the place
//! of all four, and keeps the records in their [`etcd`].

mod cache;
mod checkpoint;
mod copy;
mod disk;
mod durable;
mod error;
pub mod etcd;
mod export;
#[cfg(test)]
#[path = "../../../proto/src/fuzz.rs"]
mod fuzz;
pub mod json_line;
mod key;
mod lock;
mod record;
mod recovery;
mod relocate;
mod replicated;
mod simulated;
mod staged;
mod transaction;
mod wal;
mod writer;

pub use cache::RecordCache;
pub use copy::Copy;
pub use error::StoreError;
pub use key::{Key, Kind, Prefix, number};
pub use record::Revision;
pub use recovery::GAP;
pub use simulated::{SimulatedDisk, WritePhase, Written};
pub use transaction::{AuditRecord, Transaction};

use durable::Durable;
use quorate_system::instruments::INSTRUMENTS;
use record::{Record, Records};
use recovery::Paths;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};
use writer::{Backend, Job, Memory};

/// The capacity of the writer's queue. Further callers wait, which bounds memory when the disk stalls.
const QUEUE: usize = 4096;
/// Further notices are dropped, to keep the status readable.
const MAX_NOTICES: usize = 20;
/// The number of entries to which the audit log is shortened.
pub const AUDIT_KEPT: usize = 20_000;
/// Finished operations that are kept, for `quorate operations`.
pub const FINISHED_OPERATIONS_KEPT: usize = 500;

/// A value and the revision that wrote it, for [`Transaction::unchanged`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<T> {
    pub value: T,
    pub revision: Revision,
}

type Answer = oneshot::Receiver<Result<Revision, StoreError>>;

async fn written(answer: Answer, holds_time: bool) -> Result<Revision, StoreError> {
    let answered = if holds_time {
        let waiting = tokio::task::spawn_blocking(move || answer.blocking_recv());
        waiting.await.map_err(|_| StoreError::Closed)?
    } else {
        answer.await
    };
    answered.map_err(|_| StoreError::Closed)?
}

pub struct Store {
    shared: Arc<Shared>,
    queue: mpsc::Sender<Job>,
    writer: Mutex<Option<JoinHandle<()>>>,
    backend: writer::Slot,
    holds_time: AtomicBool,
}

/// What readers and the writer share.
pub(crate) struct Shared {
    records: RwLock<Records>,
    notices: RwLock<Vec<String>>,
}

impl Store {
    /// Opens or creates the store and locks its directory. A corrupt database is restored from the newest export, and [`Store::notices`]
    /// reports that.
    pub fn open(folder: &Path) -> Result<Self, StoreError> {
        let paths = Paths::new(folder);
        let opened = recovery::open(&paths)?;
        let (durable, records, notices) = Durable::new(paths, opened);
        Ok(Store::start(durable, records, notices))
    }

    /// A store without persistence, for tests.
    pub fn in_memory() -> Self {
        let store = Store::start(Memory, Records::default(), Vec::new());
        store.hold_virtual_time();
        store
    }

    /// A store on a simulated disk, which runs in the virtual time of the current runtime.
    pub fn simulated(disk: &Arc<SimulatedDisk>) -> Self {
        let (number, records) = disk.open();
        let shared = Shared::new(records, Vec::new());
        let (queue, jobs) = mpsc::channel(QUEUE);
        tokio::spawn(simulated::run(
            Arc::clone(disk),
            number,
            Arc::clone(&shared),
            jobs,
        ));
        Store {
            shared,
            queue,
            writer: Mutex::new(None),
            backend: Arc::new(Mutex::new(Box::new(Memory))),
            holds_time: AtomicBool::new(false),
        }
    }

    fn start(backend: impl Backend, records: Records, notices: Vec<String>) -> Self {
        let shared = Shared::new(records, notices);
        let (queue, jobs) = mpsc::channel(QUEUE);
        let backend: writer::Slot = Arc::new(Mutex::new(Box::new(backend)));
        let writer = std::thread::spawn({
            let shared = Arc::clone(&shared);
            let backend = Arc::clone(&backend);
            move || writer::run(&backend, &shared, jobs)
        });
        Store {
            shared,
            queue,
            writer: Mutex::new(Some(writer)),
            backend,
            holds_time: AtomicBool::new(false),
        }
    }

    /// For tests: commits wait in a blocking task, which stops virtual time. Otherwise it would run ahead of the writer's thread.
    pub fn hold_virtual_time(&self) {
        self.holds_time.store(true, Ordering::Relaxed);
    }

    pub fn read<T: DeserializeOwned>(&self, key: &Key) -> Result<Option<T>, StoreError> {
        Ok(self.entry(key)?.map(|entry| entry.value))
    }

    /// Reads a value and the revision that wrote it.
    pub fn entry<T: DeserializeOwned>(&self, key: &Key) -> Result<Option<Entry<T>>, StoreError> {
        let record = self.shared.records(|records| records.get(key.as_str()));
        record
            .map(|record| decode(key.as_str(), &record))
            .transpose()
    }

    /// The revision that last wrote the key, if it exists.
    pub fn revision_of(&self, key: &Key) -> Option<Revision> {
        let record = self.shared.records(|records| records.get(key.as_str()));
        record.map(|record| record.revision)
    }

    /// Lists the keys under a prefix with their revisions, without decoding the values.
    pub fn revisions(&self, prefix: &Prefix) -> Vec<(String, Revision)> {
        self.shared.records(|records| {
            let found = records.range(prefix.as_str());
            found
                .map(|(key, record)| (prefix.rest(key), record.revision))
                .collect()
        })
    }

    /// Returns the records in key order, each with the key suffix after the prefix.
    pub fn scan<T: DeserializeOwned>(
        &self,
        prefix: &Prefix,
    ) -> Result<Vec<(String, T)>, StoreError> {
        let found = self.scan_entries(prefix)?.into_iter();
        Ok(found.map(|(rest, entry)| (rest, entry.value)).collect())
    }

    /// All records of a kind, in key order.
    pub fn all<T: DeserializeOwned>(&self, kind: Kind) -> Result<Vec<T>, StoreError> {
        let found = self.scan(&Prefix::all(kind))?;
        Ok(found.into_iter().map(|(_, value)| value).collect())
    }

    pub fn scan_entries<T: DeserializeOwned>(
        &self,
        prefix: &Prefix,
    ) -> Result<Vec<(String, Entry<T>)>, StoreError> {
        let found = self
            .shared
            .records(|records| records.below(prefix.as_str()));
        found
            .into_iter()
            .map(|(key, record)| Ok((prefix.rest(&key), decode(&key, &record)?)))
            .collect()
    }

    /// Returns the key suffixes to delete so that only the newest `kept` records for which `ended` holds remain. The keys must sort by age.
    pub fn surplus<T: DeserializeOwned>(
        &self,
        prefix: &Prefix,
        kept: usize,
        ended: impl Fn(&T) -> bool,
    ) -> Result<Vec<String>, StoreError> {
        let mut over: Vec<String> = self
            .scan::<T>(prefix)?
            .into_iter()
            .filter(|(_, value)| ended(value))
            .map(|(rest, _)| rest)
            .collect();
        over.truncate(over.len().saturating_sub(kept));
        Ok(over)
    }

    /// The latest audit entries with their sequence numbers, newest first.
    pub fn audit(&self, limit: usize) -> Result<Vec<(u64, AuditRecord)>, StoreError> {
        let prefix = Prefix::all(Kind::Audit);
        let found = self
            .shared
            .records(|records| records.last_below(prefix.as_str(), limit));
        found
            .into_iter()
            .map(|(key, record)| {
                let sequence = prefix.rest(&key).parse().unwrap_or_default();
                Ok((sequence, decode(&key, &record)?.value))
            })
            .collect()
    }

    /// A counter that increases whenever a record of this kind is written.
    pub fn changes(&self, kind: Kind) -> u64 {
        self.shared
            .records(|records| records.changes(kind.as_ref()))
    }

    /// The revision of the newest durable change.
    pub fn revision(&self) -> Revision {
        self.shared.records(|records| records.revision)
    }

    /// Returns once the transaction is on disk. After an error nothing is written, except that the outcome is unknown after
    /// [`StoreError::Io`] and [`StoreError::NoSpace`]. Dropping the future does not cancel the transaction.
    pub async fn commit(&self, transaction: Transaction) -> Result<Revision, StoreError> {
        self.submit(transaction).await?.await
    }

    /// Commits one record by itself.
    pub async fn put<T: Serialize>(&self, key: Key, value: &T) -> Result<(), StoreError> {
        let transaction = Transaction::new().put(key, value);
        self.commit(transaction).await.map(drop)
    }

    /// Queues the transaction and returns a future that resolves once it is on disk.
    pub async fn submit(
        &self,
        transaction: Transaction,
    ) -> Result<impl Future<Output = Result<Revision, StoreError>> + use<>, StoreError> {
        let begun = Instant::now();
        let (reply, answer) = oneshot::channel();
        self.queue
            .send(Job::Commit(transaction, reply))
            .await
            .map_err(|_| StoreError::Closed)?;
        let holds_time = self.holds_time.load(Ordering::Relaxed);
        Ok(async move {
            let result = written(answer, holds_time).await;
            INSTRUMENTS.committed(begun.elapsed());
            result
        })
    }

    /// The length of the writer's queue.
    pub fn waiting(&self) -> usize {
        self.queue.max_capacity() - self.queue.capacity()
    }

    /// [`Store::commit`] for code outside of an async runtime.
    pub fn commit_blocking(&self, transaction: Transaction) -> Result<Revision, StoreError> {
        let (reply, answer) = oneshot::channel();
        self.queue
            .blocking_send(Job::Commit(transaction, reply))
            .map_err(|_| StoreError::Closed)?;
        answer.blocking_recv().map_err(|_| StoreError::Closed)?
    }

    /// Warnings for `quorate status`, such as a restore after corruption.
    pub fn notices(&self) -> Vec<String> {
        let notices = self.shared.notices.read();
        notices.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Adds a notice unless it is a duplicate.
    pub fn notice(&self, text: String) {
        let mut notices = self
            .shared
            .notices
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        if notices.len() < MAX_NOTICES && !notices.contains(&text) {
            notices.push(text);
        }
    }

    /// Writes the queued transactions and stops the writer. Further commits fail.
    pub async fn close(&self) {
        if self.queue.send(Job::Close).await.is_ok() {
            self.queue.closed().await;
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        let writer = self
            .writer
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner);
        // A simulated writer is a task, which ends with the queue.
        let Some(writer) = writer.take() else {
            return;
        };
        // There are no other senders now, so a full queue will drain.
        let mut close = Job::Close;
        while let Err(mpsc::error::TrySendError::Full(again)) = self.queue.try_send(close) {
            close = again;
            std::thread::yield_now();
        }
        // A writer that panicked has nothing left to write.
        let _ = writer.join();
    }
}

impl Shared {
    fn new(records: Records, notices: Vec<String>) -> Arc<Self> {
        Arc::new(Shared {
            records: RwLock::new(records),
            notices: RwLock::new(notices),
        })
    }

    fn records<T>(&self, look: impl FnOnce(&Records) -> T) -> T {
        look(&self.records.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn change(&self, change: impl FnOnce(&mut Records)) {
        change(&mut self.records.write().unwrap_or_else(PoisonError::into_inner));
    }
}

fn decode<T: DeserializeOwned>(key: &str, record: &Record) -> Result<Entry<T>, StoreError> {
    let value = serde_json::from_slice(&record.value).map_err(|error| StoreError::Decode {
        key: key.to_owned(),
        reason: error.to_string(),
    })?;
    Ok(Entry {
        value,
        revision: record.revision,
    })
}

#[cfg(test)]
mod tests;
