//! The on-disk backend. A commit is one WAL line and one sync; the database and exports follow asynchronously.

use super::StoreError;
use super::checkpoint::{Checkpoints, Work};
use super::disk::check_space;
use super::lock::Lock;
use super::record::{Records, Revision, Writes};
use super::recovery::{Opened, Places};
use super::tail::Tail;
use super::writer::Backend;

/// After this many commits or bytes, a new WAL segment starts and an export is written. This bounds the WAL size and the startup time.
const TAIL_COMMITS: u64 = 20_000;
const TAIL_BYTES: u64 = 16 * 1024 * 1024;

pub(crate) struct Durable {
    places: Places,
    /// `None` makes the next commit start a new segment.
    tail: Option<Tail>,
    checkpoints: Checkpoints,
    _lock: Lock,
}

impl Durable {
    pub fn new(places: Places, opened: Opened) -> (Self, Records, Vec<String>) {
        let durable = Durable {
            checkpoints: Checkpoints::start(places.clone(), opened.disk, opened.records.clone()),
            places,
            tail: None,
            _lock: opened.lock,
        };
        (durable, opened.records, opened.notices)
    }

    fn start_tail(&self, from: Revision) -> Result<Tail, StoreError> {
        let tail = Tail::start(&self.places.exports(), from)?;
        self.checkpoints.add(Work::Export);
        Ok(tail)
    }
}

impl Backend for Durable {
    fn write(
        &mut self,
        base: &Records,
        writes: &Writes,
        revision: Revision,
    ) -> Result<(), StoreError> {
        check_space(&self.places.folder)?;
        self.checkpoints.check()?;
        let has_room = |tail: &Tail| tail.commits < TAIL_COMMITS && tail.bytes < TAIL_BYTES;
        let mut tail = match self.tail.take().filter(has_room) {
            Some(tail) => tail,
            None => self.start_tail(base.revision)?,
        };
        tail.append(writes, revision)
            .inspect_err(|error| tracing::error!(%error, "cannot append to the write-ahead log"))?;
        self.tail = Some(tail);
        self.checkpoints.add(Work::Group(writes.clone(), revision));
        Ok(())
    }

    fn close(self) {
        self.checkpoints.stop();
    }
}
