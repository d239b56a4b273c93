//! Limits how many of one agent's results and new sessions may wait for the engine. The engine's queues are shared, and count messages
//! rather than bytes.

use quorate_proto::limits::MAX_MESSAGE_BYTES;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The limit on queued results of any size. An agent runs at most a few dozen orders.
pub(super) const RESULTS: usize = 256;

#[derive(Clone)]
pub(super) struct Quota(Arc<Semaphore>);

/// Travels with an event, and releases the quota when the event has been handled.
#[derive(Debug, Default)]
pub struct Share {
    _bytes: Option<OwnedSemaphorePermit>,
}

impl Default for Quota {
    fn default() -> Self {
        Quota(Arc::new(Semaphore::new(MAX_MESSAGE_BYTES)))
    }
}

impl Quota {
    pub fn take(&self, bytes: usize) -> Option<Share> {
        let bytes = u32::try_from(bytes.max(MAX_MESSAGE_BYTES / RESULTS)).ok()?;
        let taken = Arc::clone(&self.0).try_acquire_many_owned(bytes).ok()?;
        Some(Share {
            _bytes: Some(taken),
        })
    }
}
