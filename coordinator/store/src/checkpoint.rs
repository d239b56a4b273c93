//! Copies the WAL into the database, writes exports and compacts, on a separate thread so that commits do not wait. Records that are
//! written and deleted between two checkpoints, as most orders are, never reach the database.

#[cfg(test)]
mod tests;

use super::disk::{Disk, check_space};
use super::record::{Records, Revision, Writes};
use super::recovery::{Paths, behind, compacted};
use super::{StoreError, export};
use quorate_proto::sync::lock;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

/// The interval between checkpoints, and between retries after an error.
const INTERVAL: Duration = Duration::from_secs(1);
/// About as many groups as a fast disk syncs in that interval. When the queue is full, commits wait.
const MAX_PENDING_GROUPS: usize = 16_384;

pub(crate) enum Work {
    Group(Writes, Revision),
    Export,
}

pub(crate) struct Checkpoints {
    work: SyncSender<Work>,
    /// Never used to send. Dropping it interrupts the pause between checkpoints.
    open: SyncSender<()>,
    failure: Arc<Mutex<Option<StoreError>>>,
    thread: JoinHandle<()>,
}

impl Checkpoints {
    /// `saved` is the current content of the database.
    pub fn start(paths: Paths, disk: Disk, saved: Records) -> Self {
        let (work, queue) = sync_channel(MAX_PENDING_GROUPS);
        let (open, closed) = sync_channel(0);
        let checkpointer = Checkpointer::new(paths, disk, saved, closed);
        let failure = Arc::clone(&checkpointer.failure);
        Checkpoints {
            work,
            open,
            failure,
            thread: std::thread::spawn(move || checkpointer.run(&queue)),
        }
    }

    /// Fails while the database cannot be written, so that the WAL does not grow without bound.
    pub fn check(&self) -> Result<(), StoreError> {
        let failure = lock(&self.failure);
        let ended = self.thread.is_finished().then_some(StoreError::Closed);
        failure.clone().or(ended).map_or(Ok(()), Err)
    }

    pub fn add(&self, work: Work) {
        // If the thread has exited, the next `check` reports it.
        let _ = self.work.send(work);
    }

    /// Writes a final checkpoint and export, then stops the thread.
    pub fn stop(self) {
        self.add(Work::Export);
        drop(self.work);
        drop(self.open);
        // If the thread panicked, the next start replays the WAL.
        let _ = self.thread.join();
    }
}

struct Checkpointer {
    paths: Paths,
    /// `None` after an error, until the database is reopened.
    disk: Option<Disk>,
    saved: Records,
    /// The writes that lead from `saved` to `revision`.
    unsaved: Writes,
    revision: Revision,
    export_due: bool,
    closed: Receiver<()>,
    failure: Arc<Mutex<Option<StoreError>>>,
}

impl Checkpointer {
    fn new(paths: Paths, disk: Disk, saved: Records, closed: Receiver<()>) -> Self {
        Checkpointer {
            paths,
            disk: Some(disk),
            revision: saved.revision,
            saved,
            unsaved: Writes::new(),
            export_due: false,
            closed,
            failure: Arc::default(),
        }
    }

    fn run(mut self, queue: &Receiver<Work>) {
        let mut running = true;
        while running {
            running = self.gather(queue);
            let reopens = self.disk.is_none();
            let failure = self.save().err();
            let mut known = lock(&self.failure);
            match (&*known, &failure) {
                (None, Some(error)) => tracing::error!(%error, "the database cannot be written"),
                (Some(_), None) => tracing::warn!("the database is writable again"),
                (None, None) | (Some(_), Some(_)) => {}
            }
            // Only a restart repairs corruption. An error in sled's own threads also looks like corruption, so reopen once before giving
            // up.
            running &= !(reopens && matches!(failure, Some(StoreError::Corrupt(_))));
            *known = failure;
        }
        if let Some(Err(error)) = self.disk.map(Disk::close) {
            tracing::error!(%error, "the store did not close cleanly");
        }
    }

    /// Returns whether more work may arrive.
    fn gather(&mut self, queue: &Receiver<Work>) -> bool {
        if self.saved.revision == self.revision {
            match queue.recv() {
                Ok(work) => self.take(work),
                Err(_) => return false,
            }
        }
        // Do not wait on the work queue, where every commit would wake this thread.
        let _ = self.closed.recv_timeout(INTERVAL);
        loop {
            match queue.try_recv() {
                Ok(work) => self.take(work),
                Err(end) => return end == TryRecvError::Empty,
            }
        }
    }

    fn take(&mut self, work: Work) {
        match work {
            Work::Group(writes, revision) => {
                self.unsaved.extend(writes);
                self.revision = revision;
            }
            Work::Export => self.export_due = true,
        }
    }

    /// Writes the export last: it allows older WAL segments to be deleted, and a database that is behind it counts as corrupt.
    fn save(&mut self) -> Result<(), StoreError> {
        if self.saved.revision != self.revision {
            check_space(&self.paths.folder)?;
            let mut disk = self.disk.take().map_or_else(|| self.reopen(), Ok)?;
            if let Err(error) = disk.write(&self.saved, &self.unsaved, self.revision) {
                let _ = disk.close();
                return Err(error);
            }
            self.disk = Some(disk);
            let writes = std::mem::take(&mut self.unsaved);
            self.saved.advance(writes, self.revision);
        }
        if !std::mem::take(&mut self.export_due) {
            return Ok(());
        }
        // The database and the WAL have everything, so commits can continue. Do not retry before the next segment, because that could fill
        // the disk.
        if let Err(error) = export::write(&self.paths.exports(), &self.saved) {
            tracing::error!(%error, "an export failed");
        }
        // This failure is not fatal either: the checkpoint after the next commit reopens the database.
        if let Some(disk) = self.disk.take() {
            self.disk = compacted(&self.paths, disk, &self.saved)
                .inspect_err(|error| tracing::error!(%error, "a compaction failed"))
                .ok();
        }
        Ok(())
    }

    /// The failed write may or may not have been applied. Repeating it is idempotent.
    fn reopen(&mut self) -> Result<Disk, StoreError> {
        let (disk, found) = Disk::open(&self.paths.database())?;
        if found.revision < self.saved.revision {
            disk.abandon();
            return Err(behind(found.revision, self.saved.revision));
        }
        // Keep the old revision, because the records found may not be synced yet.
        self.saved.map = found.map;
        Ok(disk)
    }
}
