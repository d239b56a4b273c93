//! Brings the database up to what the tail has, writes exports and compacts: on a thread of its own, so that no commit waits for it. What is
//! written and removed again in between, as most orders are, never reaches the database.

#[cfg(test)]
mod tests;

use super::disk::{Disk, check_space};
use super::record::{Records, Revision, Writes};
use super::recovery::{Places, behind, compacted};
use super::{StoreError, export};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

/// For so long a commit is in the tail alone. Also between tries after an error.
const EVERY: Duration = Duration::from_secs(1);
/// As many groups as a quick disk syncs in that time. Beyond them commits wait.
const BEHIND: usize = 16_384;

pub(crate) enum Work {
    Group(Writes, Revision),
    Export,
}

pub(crate) struct Checkpoints {
    work: SyncSender<Work>,
    /// Nothing is sent: its end cuts a pause short.
    open: SyncSender<()>,
    failure: Arc<Mutex<Option<StoreError>>>,
    thread: JoinHandle<()>,
}

impl Checkpoints {
    /// `saved`: what the database holds.
    pub fn start(places: Places, disk: Disk, saved: Records) -> Self {
        let (work, queue) = sync_channel(BEHIND);
        let (open, closed) = sync_channel(0);
        let failure = Arc::default();
        let keeper = Keeper {
            places,
            disk: Some(disk),
            revision: saved.revision,
            saved,
            unsaved: Writes::new(),
            export_due: false,
            closed,
            failure: Arc::clone(&failure),
        };
        Checkpoints {
            work,
            open,
            failure,
            thread: std::thread::spawn(move || keeper.run(&queue)),
        }
    }

    /// An error for as long as the database takes nothing: the tails are not to grow without it.
    pub fn check(&self) -> Result<(), StoreError> {
        let failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = self.thread.is_finished().then_some(StoreError::Closed);
        failure.clone().or(ended).map_or(Ok(()), Err)
    }

    pub fn add(&self, work: Work) {
        // That the thread has ended is seen by the next check.
        let _ = self.work.send(work);
    }

    /// After a last checkpoint and export.
    pub fn stop(self) {
        self.add(Work::Export);
        drop(self.work);
        drop(self.open);
        // If it has panicked, the next start reads the tail.
        let _ = self.thread.join();
    }
}

struct Keeper {
    places: Places,
    /// None after an error, until it could be opened again.
    disk: Option<Disk>,
    saved: Records,
    /// What leads from there to `revision`.
    unsaved: Writes,
    revision: Revision,
    export_due: bool,
    closed: Receiver<()>,
    failure: Arc<Mutex<Option<StoreError>>>,
}

impl Keeper {
    fn run(mut self, queue: &Receiver<Work>) {
        let mut goes_on = true;
        while goes_on {
            goes_on = self.gather(queue);
            let reopens = self.disk.is_none();
            let failure = self.save().err();
            let mut known = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
            match (&*known, &failure) {
                (None, Some(error)) => tracing::error!(%error, "the database cannot be written"),
                (Some(_), None) => tracing::warn!("the database is written again"),
                (None, None) | (Some(_), Some(_)) => {}
            }
            // Only a start restores it. An error of sled's own threads looks like damage too, until it is opened again.
            goes_on &= !(reopens && matches!(failure, Some(StoreError::Corrupt(_))));
            *known = failure;
        }
        if let Some(Err(error)) = self.disk.map(Disk::close) {
            tracing::error!(%error, "the store did not close cleanly");
        }
    }

    /// Returns whether more may come.
    fn gather(&mut self, queue: &Receiver<Work>) -> bool {
        if self.saved.revision == self.revision {
            match queue.recv() {
                Ok(work) => self.take(work),
                Err(_) => return false,
            }
        }
        // Not at the queue, where each commit would have to wake it.
        let _ = self.closed.recv_timeout(EVERY);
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

    /// The export last: it lets older tails go, and a database that is behind it counts as damaged.
    fn save(&mut self) -> Result<(), StoreError> {
        if self.saved.revision != self.revision {
            check_space(&self.places.folder)?;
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
        // Database and tails have everything: no reason to refuse commits. Nor to try before the next tail, as it may fill the disk.
        if let Err(error) = export::write(&self.places.exports(), &self.saved) {
            tracing::error!(%error, "an export failed");
        }
        // Likewise: the next checkpoint opens it again, and only commits lead to one.
        if let Some(disk) = self.disk.take() {
            self.disk = compacted(&self.places, disk, &self.saved)
                .inspect_err(|error| tracing::error!(%error, "a compaction failed"))
                .ok();
        }
        Ok(())
    }

    /// The write that failed may be in it or not: done again, it comes to the same.
    fn reopen(&mut self) -> Result<Disk, StoreError> {
        let (disk, found) = Disk::open(&self.places.database())?;
        if found.revision < self.saved.revision {
            disk.abandon();
            return Err(behind(found.revision, self.saved.revision));
        }
        // The revision stays: what was found may not be synced yet.
        self.saved.map = found.map;
        Ok(disk)
    }
}
