//! Counts sessions on the agents' side, because asking the coordinator would distort the measurement.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Waiters poll, because a wake-up from each of thousands of agents would be a load of its own.
const POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct Presence {
    there: AtomicUsize,
    /// All sessions that were ever opened.
    entered: AtomicUsize,
}

impl Presence {
    pub fn enter(&self) {
        self.entered.fetch_add(1, Ordering::Relaxed);
        self.there.fetch_add(1, Ordering::Relaxed);
    }

    pub fn leave(&self) {
        self.there.fetch_sub(1, Ordering::Relaxed);
    }

    pub fn there(&self) -> usize {
        self.there.load(Ordering::Relaxed)
    }

    pub fn entered(&self) -> usize {
        self.entered.load(Ordering::Relaxed)
    }

    /// Waits until `count` agents are connected by sessions opened after the first `before` ones. An agent whose session has ended may not
    /// have noticed yet.
    pub async fn returned(&self, before: usize, count: usize) {
        while self.there() < count || self.entered() < before + count {
            tokio::time::sleep(POLL).await;
        }
    }
}
