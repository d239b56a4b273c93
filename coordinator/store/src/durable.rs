//! The on-disk backend. A commit is one WAL line and one sync; the database and exports follow asynchronously.

use super::StoreError;
use super::checkpoint::{Checkpoints, Work};
use super::disk::check_space;
use super::lock::Lock;
use super::record::{Records, Revision, Writes};
use super::recovery::{Opened, Paths};
use super::wal::Segment;
use super::writer::Backend;

/// After this many commits or bytes, a new WAL segment starts and an export is written. This bounds the WAL size and the startup time.
const SEGMENT_COMMITS: u64 = 20_000;
const SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

pub(crate) struct Durable {
    paths: Paths,
    /// `None` makes the next commit start a new segment.
    segment: Option<Segment>,
    checkpoints: Checkpoints,
    _lock: Lock,
}

impl Durable {
    pub fn new(paths: Paths, opened: Opened) -> (Self, Records, Vec<String>) {
        let durable = Durable {
            checkpoints: Checkpoints::start(paths.clone(), opened.disk, opened.records.clone()),
            paths,
            segment: None,
            _lock: opened.lock,
        };
        (durable, opened.records, opened.notices)
    }

    fn start_segment(&self, from: Revision) -> Result<Segment, StoreError> {
        let segment = Segment::start(&self.paths.exports(), from)?;
        self.checkpoints.add(Work::Export);
        Ok(segment)
    }
}

impl Backend for Durable {
    fn write(
        &mut self,
        base: &Records,
        writes: &Writes,
        revision: Revision,
    ) -> Result<(), StoreError> {
        check_space(&self.paths.folder)?;
        self.checkpoints.check()?;
        let has_room =
            |segment: &Segment| segment.commits < SEGMENT_COMMITS && segment.bytes < SEGMENT_BYTES;
        let mut segment = match self.segment.take().filter(has_room) {
            Some(segment) => segment,
            None => self.start_segment(base.revision)?,
        };
        segment
            .append(writes, revision)
            .inspect_err(|error| tracing::error!(%error, "cannot append to the write-ahead log"))?;
        self.segment = Some(segment);
        self.checkpoints.add(Work::Group(writes.clone(), revision));
        Ok(())
    }

    fn close(self: Box<Self>) {
        self.checkpoints.stop();
    }
}
