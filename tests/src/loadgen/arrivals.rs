//! When orders came to their nodes: how long they were under way is measured by one clock, as callers and agents are one process.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// To be woken by each of thousands would be a load of its own.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct Arrivals {
    /// By the kind of order, in the order in which they came.
    noted: Mutex<BTreeMap<&'static str, Vec<Instant>>>,
}

impl Arrivals {
    pub(super) fn note(&self, kind: &'static str) {
        let now = Instant::now();
        self.lock().entry(kind).or_default().push(now);
    }

    /// Those since this was asked last.
    pub fn take(&self, kind: &str) -> Vec<Instant> {
        self.lock().remove(kind).unwrap_or_default()
    }

    /// The same, once there are so many.
    pub async fn all(&self, kind: &str, count: usize) -> Vec<Instant> {
        loop {
            let there = self.lock().get(kind).map_or(0, Vec::len);
            if there >= count {
                return self.take(kind);
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, Vec<Instant>>> {
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
