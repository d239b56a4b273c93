//! The coordinator's epoch, which fences a superseded coordinator.
//!
//! A coordinator restored from a backup has a higher epoch than the original. Agents that have seen the newer epoch reject the older
//! coordinator, and show it a proof that only a holder of the CA key can create, so a single node cannot depose a coordinator. A superseded
//! coordinator stays superseded after a restart.

pub mod machine;

use crate::authority::Authority;
use crate::store::{Key, Store, StoreError, Transaction};
use quorate_proto::limits::EPOCH_TENURE_SHIFT;
use quorate_proto::v1::Problem;
use std::sync::Arc;
use tokio::sync::watch;

const PURPOSE: &str = "epoch";

pub struct Tenure {
    store: Arc<Store>,
    authority: Arc<Authority>,
    epoch: u64,
    newer: watch::Sender<Option<u64>>,
}

/// The key of the time of the last restore, in Unix seconds.
pub fn restored_key() -> Key {
    Key::meta("restored")
}

/// The key of the newer coordinator's epoch.
pub fn superseded_key() -> Key {
    Key::meta("superseded")
}

impl Tenure {
    /// Stores a new epoch that is higher than that of any earlier run.
    pub async fn begin(store: Arc<Store>, authority: Arc<Authority>) -> Result<Self, Problem> {
        machine::claim(&store).await?;
        let epoch = next_epoch(&store).await?;
        let newer: Option<u64> = store.read(&superseded_key())?;
        let tenure = Tenure {
            store,
            authority,
            epoch,
            newer: watch::Sender::new(newer),
        };
        if let Some(newer) = newer {
            tenure.tell(newer);
        }
        Ok(tenure)
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The proof of this epoch, which is sent in the welcome.
    pub fn proof(&self) -> Vec<u8> {
        self.authority.seal(PURPOSE, &self.epoch.to_be_bytes())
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
        if epoch <= self.epoch {
            return false;
        }
        if !self
            .authority
            .is_sealed(PURPOSE, &epoch.to_be_bytes(), proof)
        {
            tracing::error!(
                node,
                theirs = epoch,
                ours = self.epoch,
                "an agent reported a newer epoch without a valid proof"
            );
            self.store.notice(format!(
                "{node} claims to follow a newer coordinator (epoch {epoch}, ours is {}) without a valid proof, and rejects this coordinator's orders. If it belongs here, enroll it again: quorate-agent enroll --force TOKEN",
                self.epoch
            ));
            return false;
        }
        if self.newer() < Some(epoch) {
            let record = Transaction::new().put(superseded_key(), &epoch).audit(
                "agents",
                "superseded",
                format!("{node} follows epoch {epoch}, ours is {}", self.epoch),
            );
            // If this fails, the first hello after a restart reports the epoch again.
            if let Err(error) = self.store.commit(record).await {
                tracing::error!(%error, "cannot store the epoch of the newer coordinator");
            }
            self.tell(epoch);
            self.newer.send_replace(Some(epoch));
        }
        true
    }

    fn tell(&self, newer: u64) {
        tracing::error!(
            newer,
            ours = self.epoch,
            "agents follow a newer coordinator: this one is now read-only"
        );
        self.store.notice(format!(
            "SUPERSEDED: agents follow a newer coordinator (epoch {newer}, ours is {}), so this one is read-only and sends no orders. {}",
            self.epoch,
            what_next()
        ));
    }

    /// The error for write requests, if this coordinator is superseded.
    pub fn refusal(&self) -> Option<Problem> {
        self.newer().map(|newer| {
            Problem::new(
                "refused-superseded",
                "this coordinator was superseded and is read-only",
            )
            .because(format!(
                "agents follow a newer coordinator that was restored from a backup of this one (epoch {newer}, ours is {})",
                self.epoch
            ))
            .next(what_next())
        })
    }
}

fn what_next() -> &'static str {
    "Use the newer coordinator and stop this one: systemctl disable --now quorate-coordinator. To keep this one instead, stop the other, then run here: quorate backup --offline FILE; quorate restore --force FILE"
}

/// The epoch includes the time, so that a state directory restored by hand does not reuse an earlier epoch.
async fn next_epoch(store: &Store) -> Result<u64, StoreError> {
    let key = Key::meta("epoch");
    let last: u64 = store.read(&key)?.unwrap_or_default();
    let restored: u64 = store.read(&restored_key())?.unwrap_or_default();
    let seconds = u64::try_from(crate::clock::unix()).unwrap_or_default();
    let lower = seconds & ((1 << EPOCH_TENURE_SHIFT) - 1);
    let epoch = (restored << EPOCH_TENURE_SHIFT | lower).max(last.saturating_add(1));
    store.commit(Transaction::new().put(key, &epoch)).await?;
    Ok(epoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::tests::{Bench, bench};

    impl Bench {
        async fn begin(&self) -> Tenure {
            let (store, authority) = (Arc::clone(&self.store), Arc::clone(&self.authority));
            Tenure::begin(store, authority).await.unwrap()
        }

        async fn put(&self, key: Key, value: u64) {
            let transaction = Transaction::new().put(key, &value);
            self.store.commit(transaction).await.unwrap();
        }
    }

    #[tokio::test]
    async fn epochs_only_rise() {
        let bench = bench();
        let first = bench.begin().await.epoch();
        let second = bench.begin().await.epoch();
        assert!(first < second);
        // Simulate a clock that went back, or state from another machine.
        let far = second + 1_000_000_000;
        bench.put(Key::meta("epoch"), far).await;
        assert_eq!(bench.begin().await.epoch(), far + 1);
    }

    #[tokio::test]
    async fn what_was_restored_outranks_every_later_start() {
        let bench = bench();
        let old = bench.begin().await.epoch();
        let restored = u64::try_from(crate::clock::unix()).unwrap();
        bench.put(restored_key(), restored).await;
        let new = bench.begin().await.epoch();
        assert_eq!(new >> EPOCH_TENURE_SHIFT, restored);
        assert_eq!(old >> EPOCH_TENURE_SHIFT, 0);
        let again = bench.begin().await.epoch();
        assert!(again > new);
        bench.put(restored_key(), restored + 1).await;
        assert!(bench.begin().await.epoch() >> EPOCH_TENURE_SHIFT > restored);
    }

    #[tokio::test]
    async fn only_a_proof_supersedes_and_then_for_good() {
        let bench = bench();
        let tenure = bench.begin().await;
        let newer = tenure.epoch() + 5;
        let seal = |epoch: u64| bench.authority.seal(PURPOSE, &epoch.to_be_bytes());
        let own = tenure.proof();
        for (epoch, proof) in [
            (tenure.epoch(), own.clone()),
            (newer, Vec::new()),
            (newer, own),
            (newer + 1, seal(newer)),
        ] {
            assert!(!tenure.heard("n1", epoch, &proof).await);
        }
        assert!(tenure.refusal().is_none());
        assert!(tenure.heard("n1", newer, &seal(newer)).await);
        tenure.superseded().await;
        assert_eq!(tenure.refusal().unwrap().code, "refused-superseded");
        // A restart raises the epoch, but the coordinator stays superseded.
        let again = bench.begin().await;
        assert_eq!(again.newer(), Some(newer));
        let notices = bench.store.notices();
        assert!(
            notices.iter().any(|it| it.starts_with("SUPERSEDED")),
            "{notices:?}"
        );
    }
}
