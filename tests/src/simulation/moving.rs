//! The coordinator is restored elsewhere from a backup, as the first one is dead, or seems to be. That one comes back, or was never gone.

use super::coordinator::Desk;
use super::world::World;
use quorate_proto::limits::EPOCH_TENURE_SHIFT;
use std::sync::Arc;
use std::time::Duration;

/// Agents that are well where they are go elsewhere when their session is as old as one may be: an hour, which nobody waits for here.
const SESSION_MS: (u64, u64) = (20_000, 200_000);

pub async fn moves(world: Arc<World>, desk: Arc<Desk>) {
    let (old, new) = (&desk.coordinators[0], &desk.coordinators[1]);
    world.sleep(1_000, 60_000).await;
    let is_dead = world.lock().random.chance(500);
    if is_dead {
        old.crash();
    }
    world.fault(
        "the coordinator is restored elsewhere",
        &format!("the old one is dead: {is_dead}"),
    );
    // From here on nobody asks the old one for anything, and it goes on with what it was asked for.
    world.in_charge.send_replace(None);
    world.back_up();
    world.sleep(0, 20_000).await;
    if let Err(error) = new.restore().await {
        let line = format!("no coordinator from a backup: {error}");
        world.lock().checks.violated(line);
        return;
    }
    new.start();
    world.in_charge.send_replace(Some(1));
    if is_dead {
        world.sleep(0, 60_000).await;
        old.start();
    }
}

impl World {
    fn back_up(&self) {
        let [old, new] = &self.seats;
        new.take_over(old);
        for machine in self.lock().machines.values_mut() {
            machine.revoked[1] = machine.revoked[0];
        }
    }

    /// Whether the restored coordinator is the one in charge.
    pub fn was_restored(&self) -> bool {
        *self.in_charge.borrow() == Some(1)
    }

    /// The machine enrols anew, with the coordinator in charge: one that was left behind has never heard of that identity.
    pub fn reinstall(&self, name: &str) {
        let has_moved = self.was_restored();
        if let Some(machine) = self.lock().machines.get_mut(name) {
            machine.lose_disk();
            if has_moved {
                machine.revoked[0] = Some(machine.disk);
            }
        }
    }

    /// How long a session lasts at the most; nobody has anywhere else to go while there is one coordinator.
    pub fn lifetime(&self) -> Duration {
        let (low, high) = SESSION_MS;
        match self.addresses {
            1 => Duration::MAX,
            _ => Duration::from_millis(self.lock().random.between(low, high)),
        }
    }

    /// An agent that has found a newer one tells whoever is behind its other addresses, once.
    pub async fn tell_others(self: Arc<Self>, name: String, at: usize, epoch: u64) {
        tokio::time::sleep(self.latency() * 3).await;
        for other in (0..self.addresses).filter(|it| *it != at) {
            if self.reaches(&name, other) {
                self.supersede(other, epoch);
            }
        }
    }

    /// The coordinator there hears of this epoch, with the proof that only a welcome carries.
    pub fn supersede(&self, at: usize, epoch: u64) {
        if epoch > self.seats[at].epoch() {
            self.say(&format!("coordinator {at} is superseded by {epoch:x}"));
            self.seats[at].rules.send_replace(false);
        }
    }
}

/// A mere restart of the same coordinator concerns nobody else. Without an earlier epoch there is no earlier coordinator.
pub fn is_of_a_newer_tenure(before: u64, now: u64) -> bool {
    before != 0 && now >> EPOCH_TENURE_SHIFT > before >> EPOCH_TENURE_SHIFT
}
