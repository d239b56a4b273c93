//! The site of a coordinator: its disk, its restarts, and whether it may decide. There are two sites: the original one, and the one at
//! which its backup is restored.

use super::coverage::Recorder;
use super::random::Random;
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use quorate_proto::sync::lock;
use quorate_store::SimulatedDisk;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, watch};

pub const SITES: usize = 2;
/// A write or step at which a trigger fires takes this long, so that the fault hits it.
pub const TRIGGERED_STEP: Duration = Duration::from_millis(3);

pub struct Site {
    pub disk: Arc<SimulatedDisk>,
    recorder: Arc<Mutex<Recorder>>,
    /// Counts both halves of each write.
    pub writes: Arc<Trigger>,
    /// Notified when a change that this schedule has marked is being written.
    pub marked: Arc<Notify>,
    /// Counts starts and crashes, so it is odd while the process runs.
    pub run: watch::Sender<u64>,
    /// False before a backup is restored here, and permanently once a newer coordinator is known. It survives a crash.
    pub may_decide: watch::Sender<bool>,
    index: u64,
}

impl Site {
    pub fn new(seed: u64, index: u64) -> Self {
        let writes = Arc::new(Trigger::default());
        let marked = Arc::new(Notify::new());
        let recorder = Arc::new(Mutex::new(Recorder::new(seed ^ index)));
        let latency = Mutex::new(Random::new(seed ^ 1 ^ index << 8));
        let counted = Arc::clone(&writes);
        let noticed = Arc::clone(&marked);
        let shared = Arc::clone(&recorder);
        let disk = SimulatedDisk::new(Box::new(move |half, written| {
            let mut recorder = lock(&shared);
            let changes = recorder.changes(half, written);
            let is_marked = recorder.markers(half, &changes);
            if is_marked {
                noticed.notify_waiters();
            }
            let lasts = if counted.count() || is_marked {
                TRIGGERED_STEP
            } else {
                let mut random = lock(&latency);
                let slow = random.chance(20);
                Duration::from_millis(random.between(0, if slow { 400 } else { 4 }))
            };
            recorder.writes(half, changes, lasts);
            lasts
        }));
        Site {
            disk,
            recorder,
            writes,
            marked,
            run: watch::Sender::new(0),
            may_decide: watch::Sender::new(index == 0),
            index,
        }
    }

    pub fn recorder(&self) -> MutexGuard<'_, Recorder> {
        lock(&self.recorder)
    }

    pub fn is_up(&self) -> bool {
        *self.run.borrow() % 2 == 1
    }

    /// The epoch increases with each start. A restored coordinator outranks every start of the original one.
    pub fn epoch(&self) -> u64 {
        self.index << EPOCH_RESTORE_SHIFT | *self.run.borrow()
    }

    /// Copies the other site's disk, as a backup does. The coordinator is not started yet.
    pub fn take_over(&self, other: &Site) {
        self.disk.copy_from(&other.disk);
        self.recorder().follow(&other.recorder());
    }
}

/// Fires at the n-th write or step from now, so that a fault occurs in the middle of a write or between two steps of an order.
#[derive(Default)]
pub struct Trigger {
    count: AtomicU64,
    at: AtomicU64,
    pub fired: Notify,
}

impl Trigger {
    pub fn arm(&self, after: u64) {
        let at = self.count.load(Ordering::Relaxed) + after;
        self.at.store(at, Ordering::Relaxed);
    }

    /// Counts one occurrence and returns whether the trigger fires.
    pub fn count(&self) -> bool {
        let number = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let fires = number == self.at.load(Ordering::Relaxed);
        if fires {
            self.fired.notify_one();
        }
        fires
    }
}
