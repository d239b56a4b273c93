//! What the operator does to machines by hand.

use super::agent;
use super::goals::{Goal, NodeState, name_of};
use super::operator::POLL;
use super::state::World;
use std::sync::Arc;

/// The number of log entries that have not reached all members when a quorum is lost.
const ENTRIES_IN_FLIGHT: u64 = 3;

/// Brings the machines into the state that the goal starts from.
pub async fn prepare(world: &Arc<World>, goal: &Goal) {
    if let Goal::Recovery { gone, .. } = goal
        && !gone.is_empty()
    {
        gone.iter().for_each(|it| lose(world, &name_of(*it)));
        scatter_log(world);
    }
    let Goal::Leave { node, state, .. } = goal else {
        return;
    };
    let name = name_of(*node);
    // An orphaned voter and a dead machine together would lose the quorum, which is a goal of its own.
    while *state != NodeState::Living && world.has_orphaned_voter() {
        tokio::time::sleep(POLL).await;
    }
    match state {
        NodeState::Living => {}
        NodeState::Dead => lose(world, &name),
        NodeState::Reinstalled => replace_machine(world, &name).await,
    }
    world.trace(&format!("{name} is to leave: {state:?}"));
}

/// Lets the last writes reach some members and not others.
fn scatter_log(world: &World) {
    let state = &mut *world.lock();
    for cluster in &mut state.model.clusters {
        cluster.index += ENTRIES_IN_FLIGHT;
        for member in &mut cluster.members {
            member.lag = state.random.between(0, ENTRIES_IN_FLIGHT);
        }
    }
}

/// Loses the machine permanently.
fn lose(world: &World, name: &str) {
    world.power_off(name);
    world.machine(name, |it| it.gone = true);
}

/// Replaces or reinstalls the machine. It keeps its name and enrolls again.
async fn replace_machine(world: &Arc<World>, name: &str) {
    lose(world, name);
    world.sleep(500, 5_000).await;
    world.reinstall(name);
    world.machine(name, |it| (it.gone, it.lost_voter) = (false, true));
    world.power_on(name);
    agent::start(world, name);
    world.trace(&format!("{name} is a new machine"));
}

/// Brings up a successor with the same name once its predecessor's identity is revoked.
pub async fn replace_if_revoked(world: &Arc<World>, goal: &Goal) {
    let Goal::Leave {
        node,
        successor: Some(successor),
        ..
    } = goal
    else {
        return;
    };
    let name = name_of(*node);
    if node == successor && is_revoked(world, &name) {
        replace_machine(world, &name).await;
    }
}

/// Starts the etcd that a refusal says to restart, if a recovery has stopped it for good.
pub fn restart_as_advised(world: &World, advice: &str) {
    let is_named =
        |name: &String| advice.starts_with(&format!("on {name}: systemctl restart etcd"));
    if let Some(name) = world.names().into_iter().find(is_named)
        && world.machine(&name, |it| it.alive && it.etcd.disabled)
    {
        world.trace(&format!("etcd is restarted by hand on {name}"));
        world.change(&name, |machine, now| {
            machine.etcd.enable(now);
            machine.excuse(now);
        });
    }
}

pub fn is_revoked(world: &World, name: &str) -> bool {
    let at = *world.active.borrow();
    at.is_some_and(|at| world.machine(name, |it| it.is_revoked(at)))
}

impl World {
    fn has_orphaned_voter(&self) -> bool {
        let state = self.lock();
        let mut members = state.model.members().iter();
        members.any(|it| !it.learner && state.orphans.contains(&it.id))
    }
}
