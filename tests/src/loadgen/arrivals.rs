//! Records when orders arrive at their nodes. Callers and agents share one process, so one clock measures the latency.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Waiters poll, because a wake-up from each of thousands of agents would be a load of its own.
pub(super) const POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct Arrivals {
    /// Arrival times by kind of order, oldest first.
    noted: Mutex<BTreeMap<&'static str, Vec<Instant>>>,
}

impl Arrivals {
    pub(super) fn note(&self, kind: &'static str) {
        let now = Instant::now();
        self.lock().entry(kind).or_default().push(now);
    }

    /// Returns the arrivals since the last call.
    pub fn take(&self, kind: &str) -> Vec<Instant> {
        self.lock().remove(kind).unwrap_or_default()
    }

    /// Waits for `count` arrivals and returns them.
    pub async fn all(&self, kind: &str, count: usize) -> Vec<Instant> {
        loop {
            let there = self.lock().get(kind).map_or(0, Vec::len);
            if there >= count {
                return self.take(kind);
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, Vec<Instant>>> {
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
