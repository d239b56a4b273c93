//! The writer thread. It commits all queued transactions as one group, so that one fsync serves many callers.

use super::record::{Records, Revision, Writes};
use super::staged::Staged;
use super::{Shared, StoreError, Transaction};
use quorate_proto::sync::lock;
use std::sync::{Arc, Mutex};
use tokio::sync::{mpsc, oneshot};

/// Large enough to amortize any fsync, and small enough that the first transaction does not wait long.
const MAX_GROUP: usize = 1024;

pub(crate) enum Job {
    Commit(Transaction, Reply),
    Close,
}

pub(crate) type Reply = oneshot::Sender<Result<Revision, StoreError>>;

pub(crate) trait Backend: Send + 'static {
    /// Returns once the group is durable.
    fn write(
        &mut self,
        base: &Records,
        writes: &Writes,
        revision: Revision,
    ) -> Result<(), StoreError>;
    fn close(self: Box<Self>) {}
}

/// The writer holds the lock from before a write until the records show it, so whoever else holds it may exchange the backend.
pub(crate) type Slot = Arc<Mutex<Box<dyn Backend>>>;

pub(crate) struct Memory;

impl Backend for Memory {
    fn write(&mut self, _: &Records, _: &Writes, _: Revision) -> Result<(), StoreError> {
        Ok(())
    }
}

pub(crate) fn run(backend: &Slot, shared: &Shared, mut jobs: mpsc::Receiver<Job>) {
    while let Some(first) = jobs.blocking_recv() {
        let (group, close) = collect(first, &mut jobs);
        answer_all(commit(&mut **lock(backend), shared, group));
        if close {
            break;
        }
    }
    // Write the transactions that are already queued. Later senders find the queue closed.
    let mut rest = Vec::new();
    while let Ok(job) = jobs.try_recv() {
        if let Job::Commit(transaction, reply) = job {
            rest.push((transaction, reply));
        }
    }
    answer_all(commit(&mut **lock(backend), shared, rest));
    std::mem::replace(&mut *lock(backend), Box::new(Memory)).close();
    drop(jobs);
}

pub(super) fn collect(
    first: Job,
    jobs: &mut mpsc::Receiver<Job>,
) -> (Vec<(Transaction, Reply)>, bool) {
    let mut group = Vec::new();
    let mut next = Some(first);
    while let Some(job) = next {
        match job {
            Job::Commit(transaction, reply) => group.push((transaction, reply)),
            Job::Close => return (group, true),
        }
        if group.len() == MAX_GROUP {
            break;
        }
        next = jobs.try_recv().ok();
    }
    (group, false)
}

/// Returns each caller's result.
pub(super) fn commit(
    backend: &mut dyn Backend,
    shared: &Shared,
    group: Vec<(Transaction, Reply)>,
) -> Vec<(Reply, Result<Revision, StoreError>)> {
    if group.is_empty() {
        return Vec::new();
    }
    let mut answers = Vec::with_capacity(group.len());
    let mut accepted = Vec::with_capacity(group.len());
    let (result, writes, revision) = shared.records(|records| {
        let mut staged = Staged::over(records);
        for (transaction, reply) in group {
            match staged.add(transaction) {
                Ok(revision) => accepted.push((reply, revision)),
                Err(error) => answers.push((reply, Err(error))),
            }
        }
        let result = match accepted.is_empty() {
            true => Ok(()),
            false => backend.write(records, &staged.writes, staged.revision),
        };
        (result, staged.writes, staged.revision)
    });
    if result.is_ok() {
        shared.change(|records| records.advance(writes, revision));
    }
    let written = accepted.into_iter();
    answers.extend(written.map(|(reply, revision)| (reply, result.clone().map(|()| revision))));
    answers
}

pub(super) fn answer_all(answers: Vec<(Reply, Result<Revision, StoreError>)>) {
    for (reply, result) in answers {
        // The caller may have stopped waiting.
        let _ = reply.send(result);
    }
}
