//! What the operator does to machines by hand.

use super::cluster::BROKEN;
use super::goals::{Goal, NodeState};
use super::{POLL, World, agent};
use quorate_proto::v1::{CheckName, Markers, RepairKind};
use std::sync::Arc;

/// The number of log entries that have not reached all members when a quorum is lost.
const ENTRIES_IN_FLIGHT: u64 = 3;
const DAY_SECONDS: i64 = 86_400;

/// Brings the machines into the state that the goal starts from.
pub async fn prepare(world: &Arc<World>, goal: &Goal) {
    if let Goal::Recovery { gone, .. } = goal
        && !gone.is_empty()
    {
        gone.iter().for_each(|it| lose(world, it));
        scatter_log(world);
    } else if *goal == Goal::Renewal {
        // A certificate from the second of the request counts as renewed.
        tokio::time::sleep(2 * POLL).await;
    }
    for machine in world.lock().model.nodes.values_mut() {
        let crashes = *goal == Goal::Misconfigure(machine.name.clone());
        machine.crashes_with = crashes.then_some(BROKEN);
        if *goal == Goal::Renewal {
            machine.issued_unix -= DAY_SECONDS;
        } else if *goal == Goal::Adoption {
            // The load balancers stay those of quorate.
            let old = std::mem::take(&mut machine.markers);
            machine.markers = Markers {
                load_balancer: old.load_balancer,
                local_proxy: old.local_proxy,
                ..Markers::default()
            };
        } else if let Goal::Patch(nodes) = goal {
            machine.wear.updates = nodes
                .iter()
                .position(|it| *it == machine.name)
                .map(|at| at > 0);
        } else if let Goal::Repair { full } = goal {
            let has_data = machine.etcd.data.is_some();
            (machine.wear.fragmented, machine.wear.full) = (has_data, has_data && *full);
            machine.wear.kubelet_expired = machine.kubeadm.kubelet.is_some();
        } else if *goal == Goal::Rebuild(machine.name.clone()) {
            machine
                .wear
                .add_finding(CheckName::EtcdAlarms, RepairKind::RebuildMember);
        }
    }
    let Goal::Leave {
        node: name, state, ..
    } = goal
    else {
        return;
    };
    // An orphaned voter and a dead machine together would lose the quorum, which is a goal of its own.
    while *state != NodeState::Living && world.has_orphaned_voter() {
        tokio::time::sleep(POLL).await;
    }
    match state {
        NodeState::Living => {}
        NodeState::Dead => lose(world, name),
        NodeState::Reinstalled => replace_machine(world, name).await,
    }
    world.trace(&format!("{name} is to leave: {state:?}"));
}

/// Deletes the Nodes of the machines that a recovery has given up, as its output asks.
pub fn clean_up(world: &World, goal: &Goal) {
    if let Goal::Recovery { gone, .. } = goal {
        let nodes = &mut world.lock().model.kubernetes.nodes;
        nodes.retain(|name, _| !gone.contains(name));
    }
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
    if node == successor && is_revoked(world, node) {
        replace_machine(world, node).await;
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
