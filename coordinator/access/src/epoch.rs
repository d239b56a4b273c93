//! The coordinator's epoch, which fences a superseded coordinator.
//!
//! A coordinator restored from a backup has a higher epoch than the original. Agents that have seen the newer epoch reject the older
//! coordinator, and show it a proof that only a holder of the CA key can create, so a single node cannot depose a coordinator. A superseded
//! coordinator stays superseded after a restart.

pub mod machine;

use crate::auth::Auth;
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use quorate_proto::v1::{Code, Problem};
use quorate_store::{Key, Store, StoreError, Transaction};
use std::sync::Arc;
use tokio::sync::watch;

const PURPOSE: &str = "epoch";

pub struct Epoch {
    store: Arc<Store>,
    auth: Arc<Auth>,
    current: u64,
    newer: watch::Sender<Option<u64>>,
}

/// The key of the newer coordinator's epoch.
pub fn superseded_key() -> Key {
    Key::meta("superseded")
}

impl Epoch {
    /// Stores a new epoch that is higher than that of any earlier run.
    pub async fn begin(store: Arc<Store>, auth: Arc<Auth>) -> Result<Self, Problem> {
        let current = next_epoch(&store).await?;
        let newer: Option<u64> = store.read(&superseded_key())?;
        let epoch = Epoch {
            store,
            auth,
            current,
            newer: watch::Sender::new(newer),
        };
        if let Some(newer) = newer {
            epoch.announce_superseded(newer);
        }
        Ok(epoch)
    }

    pub fn current(&self) -> u64 {
        self.current
    }

    /// The proof of this epoch, which is sent in the welcome.
    pub fn proof(&self) -> Vec<u8> {
        self.auth.seal(PURPOSE, &self.current.to_be_bytes())
    }

    /// The epoch of the coordinator that superseded this one, if any.
    pub fn newer(&self) -> Option<u64> {
        *self.newer.borrow()
    }

    /// Waits until this coordinator is superseded.
    pub async fn superseded(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.newer.subscribe().wait_for(Option::is_some).await;
    }

    /// Handles the highest epoch that an agent reports in its hello. Returns whether it belongs to a newer coordinator.
    pub async fn heard(&self, node: &str, epoch: u64, proof: &[u8]) -> bool {
        if epoch <= self.current {
            return false;
        }
        if !self.auth.is_sealed(PURPOSE, &epoch.to_be_bytes(), proof) {
            tracing::error!(
                node,
                theirs = epoch,
                ours = self.current,
                "an agent reported a newer epoch without a valid proof"
            );
            self.store.notice(format!(
                "{node} claims to follow a newer coordinator (epoch {epoch}, ours is {}) without a valid proof, and rejects this coordinator's orders. If it belongs here, enroll it again: quorate-agent enroll --force TOKEN",
                self.current
            ));
            return false;
        }
        if self.newer() < Some(epoch) {
            let record = Transaction::new().put(superseded_key(), &epoch).audit(
                "agents",
                "superseded",
                format!("{node} follows epoch {epoch}, ours is {}", self.current),
            );
            // If this fails, the first hello after a restart reports the epoch again.
            if let Err(error) = self.store.commit(record).await {
                tracing::error!(%error, "cannot store the epoch of the newer coordinator");
            }
            self.announce_superseded(epoch);
            self.newer.send_replace(Some(epoch));
        }
        true
    }

    fn announce_superseded(&self, newer: u64) {
        tracing::error!(
            newer,
            ours = self.current,
            "agents follow a newer coordinator: this one is now read-only"
        );
        self.store.notice(format!(
            "SUPERSEDED: agents follow a newer coordinator (epoch {newer}, ours is {}), so this one is read-only and sends no orders. {}",
            self.current,
            what_next()
        ));
    }

    /// The error for write requests, if this coordinator is superseded.
    pub fn refusal(&self) -> Option<Problem> {
        self.newer().map(|newer| {
            Problem::new(
                Code::RefusedSuperseded,
                "this coordinator was superseded and is read-only",
            )
            .because(format!(
                "agents follow a newer coordinator that was restored from a backup of this one (epoch {newer}, ours is {})",
                self.current
            ))
            .next(what_next())
        })
    }
}

fn what_next() -> &'static str {
    "Use the newer coordinator and stop this one: systemctl disable --now quorate-coordinator. To keep this one instead, stop the other, then run here: quorate coordinator backup --offline FILE; quorate coordinator restore --force FILE"
}

/// The epoch includes the time, so that a state directory restored by hand does not reuse an earlier epoch.
async fn next_epoch(store: &Store) -> Result<u64, StoreError> {
    let key = Key::epoch();
    let last: u64 = store.read(&key)?.unwrap_or_default();
    let restored: u64 = store.read(&Key::restored())?.unwrap_or_default();
    let seconds = u64::try_from(quorate_system::clock::unix()).unwrap_or_default();
    let lower = seconds & ((1 << EPOCH_RESTORE_SHIFT) - 1);
    let epoch = (restored << EPOCH_RESTORE_SHIFT | lower).max(last.saturating_add(1));
    store.put(key, &epoch).await?;
    Ok(epoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::tests::{TestEnv, setup};

    impl TestEnv {
        async fn begin(&self) -> Epoch {
            let store = Arc::clone(&self.store);
            let auth = Arc::clone(&self.auth);
            Epoch::begin(store, auth).await.unwrap()
        }
    }

    #[tokio::test]
    async fn epochs_only_rise() {
        let env = setup();
        let first = env.begin().await.current();
        let second = env.begin().await.current();
        assert!(first < second);
        // Simulate a clock that went back, or state from another machine.
        let far = second + 1_000_000_000;
        env.store.put(Key::epoch(), &far).await.unwrap();
        assert_eq!(env.begin().await.current(), far + 1);
    }

    #[tokio::test]
    async fn a_restored_epoch_exceeds_every_restart_of_the_original() {
        let env = setup();
        let old = env.begin().await.current();
        let restored = u64::try_from(quorate_system::clock::unix()).unwrap();
        env.store.put(Key::restored(), &restored).await.unwrap();
        let new = env.begin().await.current();
        assert_eq!(new >> EPOCH_RESTORE_SHIFT, restored);
        assert_eq!(old >> EPOCH_RESTORE_SHIFT, 0);
        let again = env.begin().await.current();
        assert!(again > new);
        env.store
            .put(Key::restored(), &(restored + 1))
            .await
            .unwrap();
        assert!(env.begin().await.current() >> EPOCH_RESTORE_SHIFT > restored);
    }

    #[tokio::test]
    async fn only_a_valid_proof_supersedes_and_it_is_permanent() {
        let env = setup();
        let epoch = env.begin().await;
        let newer = epoch.current() + 5;
        let seal = |epoch: u64| env.auth.seal(PURPOSE, &epoch.to_be_bytes());
        let own = epoch.proof();
        for (claimed, proof) in [
            (epoch.current(), own.clone()),
            (newer, Vec::new()),
            (newer, own),
            (newer + 1, seal(newer)),
        ] {
            assert!(!epoch.heard("n1", claimed, &proof).await);
        }
        assert!(epoch.refusal().is_none());
        assert!(epoch.heard("n1", newer, &seal(newer)).await);
        epoch.superseded().await;
        assert_eq!(epoch.refusal().unwrap().code, "refused-superseded");
        // A restart raises the epoch, but the coordinator stays superseded.
        let again = env.begin().await;
        assert_eq!(again.newer(), Some(newer));
        let notices = env.store.notices();
        assert!(
            notices.iter().any(|it| it.starts_with("SUPERSEDED")),
            "{notices:?}"
        );
    }
}
