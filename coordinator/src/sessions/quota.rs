//! How much of one agent's results and new sessions may wait for the engine. The queues there are everybody's, and count messages, not bytes.

use quorate_proto::limits::MAX_MESSAGE_BYTES;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// However small they are. An agent runs a few dozen orders at most.
pub(super) const RESULTS: usize = 256;

#[derive(Clone)]
pub(super) struct Quota(Arc<Semaphore>);

/// Goes along with an event, and is given back when that has been dealt with.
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
