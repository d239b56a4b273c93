//! The health check: the coordinator is serving and can commit to disk.

use quorate_store::{Key, Store, Transaction};
use quorate_system::clock;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// Every check writes to disk, so its result is cached for this long.
const CACHE_TTL: Duration = Duration::from_secs(5);
/// A disk that needs longer for a few bytes also stalls everything else.
const TIMEOUT: Duration = Duration::from_secs(3);

pub struct Health {
    store: Arc<Store>,
    /// Cancelled when a listener exits or the daemon stops.
    shutdown: CancellationToken,
    last: Mutex<Option<(Instant, Result<(), String>)>>,
}

impl Health {
    pub fn new(store: Arc<Store>, shutdown: CancellationToken) -> Self {
        Health {
            store,
            shutdown,
            last: Mutex::default(),
        }
    }

    /// Concurrent callers share one check.
    pub async fn check(&self) -> Result<(), String> {
        if self.shutdown.is_cancelled() {
            return Err("the coordinator is stopping".to_owned());
        }
        let mut last = self.last.lock().await;
        if let Some((when, verdict)) = &*last
            && when.elapsed() < CACHE_TTL
        {
            return verdict.clone();
        }
        let verdict = self.commit().await;
        *last = Some((Instant::now(), verdict.clone()));
        verdict
    }

    async fn commit(&self) -> Result<(), String> {
        let transaction = Transaction::new().put(Key::meta("health"), &clock::unix());
        match timeout(TIMEOUT, self.store.commit(transaction)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(format!("the store does not accept changes: {error}")),
            Err(_) => Err(format!(
                "the store has not accepted a change for {} s",
                TIMEOUT.as_secs()
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn health_follows_the_store_and_is_cached() {
        let store = Arc::new(Store::in_memory());
        let shutdown = CancellationToken::new();
        let health = Health::new(Arc::clone(&store), shutdown.clone());
        assert_eq!(health.check().await, Ok(()));
        let revision = store.revision();
        assert_eq!(health.check().await, Ok(()));
        assert_eq!(store.revision(), revision, "the result is cached");
        store.close().await;
        tokio::time::pause();
        tokio::time::advance(CACHE_TTL).await;
        // The writer thread runs in real time, which a paused clock would overtake.
        tokio::time::resume();
        let why = health.check().await.unwrap_err();
        assert!(why.contains("the store is closed"), "{why}");
        shutdown.cancel();
        assert_eq!(
            health.check().await.unwrap_err(),
            "the coordinator is stopping"
        );
    }
}
