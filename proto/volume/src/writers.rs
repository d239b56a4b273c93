//! Tells when the times of a file prove that it has not changed.

use super::failure::Result;
use super::tree::Status;
use std::collections::HashSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A file that has changed more recently can change again and keep its times. Some file systems count whole seconds.
pub const SETTLED_AFTER: Duration = Duration::from_millis(1_500);

/// What a pass must know about the writers of the source.
pub struct Writers {
    /// The inodes that are mapped shared and writable. A write through a mapping may leave the times as they are.
    mapped: HashSet<u64>,
    /// A mapping that is made later changes the times with its first write.
    settled_before: i128,
}

impl Writers {
    pub fn observe(mapped: impl FnOnce() -> Result<HashSet<u64>>) -> Result<Self> {
        Ok(Writers {
            settled_before: now() - SETTLED_AFTER.as_nanos() as i128,
            mapped: mapped()?,
        })
    }

    /// For a test in which every change gives a file another time.
    #[cfg(any(test, feature = "testing"))]
    pub fn none() -> Self {
        Writers {
            mapped: HashSet::new(),
            settled_before: i128::MAX,
        }
    }

    /// Whether every later change will show in the stamp.
    pub fn have_left(&self, status: &Status) -> bool {
        status.changed < self.settled_before && !self.mapped.contains(&status.identity.1)
    }
}

/// Nanoseconds since 1970, as in the times of files.
pub fn now() -> i128 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_nanos() as i128
}
