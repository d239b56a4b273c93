//! Restores the coordinator from a backup at a second site, because the first one is dead or seems to be. The first one then comes back, or
//! turns out to have run all along.

use super::coordinator::Coordinators;
use super::{POLL, World};
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use std::sync::Arc;
use std::time::Duration;

/// A connected agent tries another address only when its session reaches the maximum age. That is an hour, which is shortened here.
const SESSION_MS: (u64, u64) = (20_000, 200_000);

pub async fn fail_over(world: Arc<World>, coordinators: Arc<Coordinators>) {
    let old = &coordinators.all[0];
    let new = &coordinators.all[1];
    world.sleep(1_000, 60_000).await;
    // A coordinator whose backup predates the cluster refuses nodes that the old one has formed meanwhile, as those of another cluster.
    while old.site().disk.keys("cluster").is_empty() {
        tokio::time::sleep(POLL).await;
    }
    let is_dead = world.lock().random.chance(500);
    if is_dead {
        old.crash();
    }
    world.fault(
        "the coordinator is restored elsewhere",
        &format!("the old one is dead: {is_dead}"),
    );
    // Operators no longer call the old coordinator, but it continues its operations.
    world.active.send_replace(None);
    world.back_up();
    world.sleep(0, 20_000).await;
    if let Err(error) = new.restore().await {
        world.violated(format!("the backup cannot be restored: {error}"));
        return;
    }
    new.start();
    world.active.send_replace(Some(1));
    if is_dead {
        world.sleep(0, 60_000).await;
        old.start();
    }
}

impl World {
    fn back_up(&self) {
        let [old, new] = &self.sites;
        new.take_over(old);
        for machine in self.lock().model.nodes.values_mut() {
            machine.revoked[1] = machine.revoked[0];
        }
    }

    /// Whether the restored coordinator is the active one.
    pub fn was_restored(&self) -> bool {
        *self.active.borrow() == Some(1)
    }

    /// The maximum age of a session. There is none while agents know only one coordinator.
    pub fn lifetime(&self) -> Duration {
        let (low, high) = SESSION_MS;
        match self.addresses {
            1 => Duration::MAX,
            _ => Duration::from_millis(self.lock().random.between(low, high)),
        }
    }

    /// An agent that has found a newer coordinator notifies those at its other addresses, once.
    pub async fn notify_others(self: Arc<Self>, name: String, at: usize, epoch: u64) {
        tokio::time::sleep(self.latency() * 3).await;
        for other in (0..self.addresses).filter(|it| *it != at) {
            if self.reaches(&name, other) {
                self.supersede(other, epoch);
            }
        }
    }

    /// The coordinator at this site learns of an epoch, with the proof from a welcome.
    pub fn supersede(&self, at: usize, epoch: u64) {
        if epoch > self.sites[at].epoch() {
            self.trace(&format!("coordinator {at} is superseded by {epoch:x}"));
            self.sites[at].may_decide.send_replace(false);
        }
    }
}

/// False for a restart of the same coordinator, and if the agent has not seen an epoch before.
pub fn is_newer_coordinator(before: u64, now: u64) -> bool {
    before != 0 && now >> EPOCH_RESTORE_SHIFT > before >> EPOCH_RESTORE_SHIFT
}
