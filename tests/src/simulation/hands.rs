//! What the operator does to machines: loses them for good, or puts new ones in their places.

use super::agent;
use super::operator::LOOK;
use super::wish::{Leaver, Wish, name_of};
use super::world::World;
use std::sync::Arc;

/// What happens to the machine before its removal is asked for.
pub async fn prepare(world: &Arc<World>, wish: &Wish) {
    if let Wish::Recovery { gone, .. } = wish
        && !gone.is_empty()
    {
        gone.iter().for_each(|it| lose(world, &name_of(*it)));
        world.lock().scatter();
    }
    let Wish::Leave { node, state, .. } = wish else {
        return;
    };
    let name = name_of(*node);
    // Somebody's voter that never started and a dead machine at once are a lost quorum, which is another wish.
    while *state != Leaver::Living && world.has_stray_voter() {
        tokio::time::sleep(LOOK).await;
    }
    match state {
        Leaver::Living => {}
        Leaver::Dead => lose(world, &name),
        Leaver::Reinstalled => renew(world, &name).await,
    }
    world.say(&format!("{name} is to leave: {state:?}"));
}

/// For good.
fn lose(world: &World, name: &str) {
    world.power_off(name);
    if let Some(machine) = world.lock().machines.get_mut(name) {
        machine.gone = true;
    }
}

/// A new machine of the same name, or the same one with a new system; it enrols.
async fn renew(world: &Arc<World>, name: &str) {
    world.power_off(name);
    world.sleep(500, 5_000).await;
    world.reinstall(name);
    if let Some(machine) = world.lock().machines.get_mut(name) {
        machine.gone = false;
        machine.lost_voter = true;
    }
    world.power_on(name);
    agent::start(world, name);
    world.say(&format!("{name} is a new machine"));
}

/// Whose place a new machine of the same name takes is shut out first.
pub async fn come_back(world: &Arc<World>, wish: &Wish) {
    let Wish::Leave {
        node,
        successor: Some(successor),
        ..
    } = wish
    else {
        return;
    };
    let name = name_of(*node);
    if node == successor && is_shut_out(world, &name) {
        renew(world, &name).await;
    }
}

/// Starts the etcd that a refusal says to restart, if a recovery has stopped it for good.
pub fn restart_as_advised(world: &World, advice: &str) {
    let stopped = {
        let state = world.lock();
        let named = |name: &str| advice.starts_with(&format!("on {name}: systemctl restart etcd"));
        let mut machines = state.machines.values();
        let machine = machines.find(|it| it.alive && it.disabled && named(&it.name));
        machine.map(|it| it.name.clone())
    };
    if let Some(name) = stopped {
        world.say(&format!("etcd is restarted by hand on {name}"));
        world.start_etcd(&name);
    }
}

pub fn is_shut_out(world: &World, name: &str) -> bool {
    let at = *world.in_charge.borrow();
    let state = world.lock();
    at.zip(state.machines.get(name))
        .is_some_and(|(at, it)| it.shut_out(at))
}

impl World {
    fn has_stray_voter(&self) -> bool {
        let state = self.lock();
        let mut voters = state.clusters.iter().flat_map(|it| it.voters());
        voters.any(|it| state.strays.contains(&it.id))
    }
}
