//! An in-memory disk for simulations. It outlives the coordinators that write to it, has latency, and loses writes in crashes.
//!
//! The queue, group commits and conditions are the real ones. Only the writer is a task instead of a thread, so that a simulation runs in
//! virtual time and is determined by its seed.

use super::record::{Records, Revision, Writes};
use super::transaction::Change;
use super::writer::{Backend, Job, answer_all, collect, commit};
use super::{Shared, StoreError};
use quorate_proto::sync::lock;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;

/// The phase of a write. A crash in the first loses the write; after a crash in the second it is durable but unacknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WritePhase {
    ToDisk,
    ToCaller,
}

/// Keys and their new values. `None` is a deletion.
pub type Written<'a> = [(&'a str, Option<&'a [u8]>)];

/// Returns the duration of one phase of a write.
pub type Latency = Box<dyn Fn(WritePhase, &Written<'_>) -> Duration + Send + Sync>;

pub struct SimulatedDisk {
    latency: Latency,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The durable records.
    records: Records,
    /// Counts opens and crashes. Only the latest coordinator's writes succeed.
    generation: u64,
}

impl SimulatedDisk {
    pub fn new(latency: Latency) -> Arc<Self> {
        Arc::new(SimulatedDisk {
            latency,
            state: Mutex::default(),
        })
    }

    /// Simulates a coordinator crash, which loses the writes that are not durable yet.
    pub fn crash(&self) {
        lock(&self.state).generation += 1;
    }

    /// Copies the other disk's durable records, as a backup and restore would.
    pub fn copy_from(&self, other: &SimulatedDisk) {
        let records = lock(&other.state).records.clone();
        lock(&self.state).records = records;
    }

    /// All durable records.
    pub fn contents(&self) -> Vec<(String, Vec<u8>)> {
        let state = lock(&self.state);
        let records = state.records.map.iter();
        records
            .map(|(key, record)| (key.to_string(), record.value.clone()))
            .collect()
    }

    /// The last part of each durable key of this kind.
    pub fn keys(&self, kind: &str) -> BTreeSet<String> {
        let state = lock(&self.state);
        let of = |key: &Arc<str>| {
            let mut parts = key.split('/');
            (parts.next() == Some(kind)).then(|| parts.next_back().unwrap_or_default().to_owned())
        };
        state.records.map.keys().filter_map(of).collect()
    }

    pub(super) fn open(&self) -> (u64, Records) {
        let mut state = lock(&self.state);
        state.generation += 1;
        (state.generation, state.records.clone())
    }
}

struct SimulatedBackend {
    disk: Arc<SimulatedDisk>,
    number: u64,
    last: Writes,
}

impl SimulatedBackend {
    fn write_latency(&self, job: &Job) -> Duration {
        let changes = match job {
            Job::Commit(transaction, _) => transaction.changes.as_slice(),
            Job::Close => &[],
        };
        let written = changes.iter().map(|change| match change {
            Change::Put(key, value) => (key.as_str(), Some(value.as_slice())),
            Change::Delete(key) => (key.as_str(), None),
            Change::DeleteAll(prefix) => (prefix.as_str(), None),
        });
        (self.disk.latency)(WritePhase::ToDisk, &written.collect::<Vec<_>>())
    }

    fn ack_latency(&mut self) -> Duration {
        let last = std::mem::take(&mut self.last);
        let written = last.iter().map(|(key, record)| {
            let value = record.as_ref().map(|it| it.value.as_slice());
            (&**key, value)
        });
        (self.disk.latency)(WritePhase::ToCaller, &written.collect::<Vec<_>>())
    }
}

impl Backend for SimulatedBackend {
    fn write(
        &mut self,
        _: &Records,
        writes: &Writes,
        revision: Revision,
    ) -> Result<(), StoreError> {
        let mut state = lock(&self.disk.state);
        if state.generation != self.number {
            return Err(StoreError::Closed);
        }
        state.records.advance(writes.clone(), revision);
        drop(state);
        self.last.clone_from(writes);
        Ok(())
    }
}

/// Runs the writer as a task.
pub(super) async fn run(
    disk: Arc<SimulatedDisk>,
    number: u64,
    shared: Arc<Shared>,
    mut jobs: mpsc::Receiver<Job>,
) {
    let mut backend = SimulatedBackend {
        disk,
        number,
        last: Writes::new(),
    };
    while let Some(first) = jobs.recv().await {
        tokio::time::sleep(backend.write_latency(&first)).await;
        let (group, close) = collect(first, &mut jobs);
        let answers = commit(&mut backend, &shared, group);
        tokio::time::sleep(backend.ack_latency()).await;
        answer_all(answers);
        if close {
            return;
        }
    }
}
