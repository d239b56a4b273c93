//! Who has a session, as the agents themselves see it: asking the coordinator would be part of what is measured.

use super::arrivals::LOOK_AGAIN;
use std::sync::atomic::{AtomicUsize, Ordering};

#[derive(Default)]
pub struct Presence {
    there: AtomicUsize,
    /// Ever, whoever came again included.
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

    /// Returns when so many are there, by sessions that are newer than the first `before` ones: who was thrown out may not have noticed
    /// yet.
    pub async fn returned(&self, before: usize, count: usize) {
        loop {
            if self.there() >= count && self.entered() >= before + count {
                return;
            }
            tokio::time::sleep(LOOK_AGAIN).await;
        }
    }
}
