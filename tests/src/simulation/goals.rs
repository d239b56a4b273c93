//! The operator's goals, and whether the model meets them.

use super::site::Site;
use super::state::World;
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use std::collections::BTreeSet;

pub const BALANCER: &str = "lb";
pub const BALANCER_ADDRESS: &str = "10.0.0.99";
pub const NEW_VERSION: &str = "3.5.21";

/// A new operation of quorate is a new variant, with its request in the operator and its condition in [`unmet`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Apply a cluster file with this many members.
    Members { count: usize, balancer: bool },
    /// Apply the same file with [`NEW_VERSION`].
    Upgrade { count: usize, balancer: bool },
    /// Move the endpoint to the load balancer.
    EndpointRotation,
    /// Remove a member, or replace it. A successor with the same name is a new machine.
    Leave {
        node: usize,
        state: NodeState,
        successor: Option<usize>,
    },
    /// Take a snapshot of etcd.
    Snapshot,
    /// Recover from one member: either the `gone` nodes are lost together with the quorum, or none is and the data is bad.
    Recovery {
        gone: Vec<usize>,
        /// Restore the newest snapshot, if one is left.
        back: bool,
    },
    /// Shut the cluster down, or start it again.
    Power { on: bool },
}

impl Goal {
    /// The number of the node that this goal removes.
    pub fn removed(&self) -> Option<usize> {
        let Goal::Leave { node, .. } = self else {
            return None;
        };
        Some(*node)
    }
}

/// The state of the node that is to be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    Living,
    /// Permanently lost, and declared dead by the operator.
    Dead,
    /// Running again, with an empty disk and a new identity.
    Reinstalled,
}

/// The voters that exist once these goals are met.
pub fn voters_of(goals: &[Goal]) -> BTreeSet<String> {
    let mut voters = BTreeSet::new();
    for goal in goals {
        match goal {
            Goal::Members { count, .. } => voters.extend((1..=*count).map(name_of)),
            Goal::Upgrade { .. } | Goal::EndpointRotation | Goal::Snapshot | Goal::Power { .. } => {
            }
            Goal::Recovery { gone, .. } => {
                let gone: BTreeSet<String> = gone.iter().copied().map(name_of).collect();
                voters.retain(|it| !gone.contains(it));
            }
            Goal::Leave {
                node, successor, ..
            } => {
                voters.remove(&name_of(*node));
                voters.extend(successor.map(name_of));
            }
        }
    }
    voters
}

pub fn name_of(number: usize) -> String {
    format!("n{number}")
}

pub fn address_of(number: usize) -> String {
    format!("10.0.0.{number}")
}

pub fn peer_url_of(number: usize) -> String {
    format!("https://{}:2380", address_of(number))
}

/// Says why the model does not meet this sequence of goals. It looks at the true state, not at what the coordinator reports.
pub fn unmet(goals: &[Goal], world: &World) -> Option<String> {
    world.settle();
    let state = world.lock();
    let wanted = voters_of(goals);
    let voters = state.own_members().filter(|it| !it.learner);
    let voters: BTreeSet<String> = voters.map(|it| it.name.clone()).collect();
    if voters != wanted {
        return Some(format!("the voters are {voters:?}, not {wanted:?}"));
    }
    let upgraded = goals.iter().any(|it| matches!(it, Goal::Upgrade { .. }));
    let is_old = |name: &&String| upgraded && state.model.nodes[*name].etcd.version != NEW_VERSION;
    if let Some(name) = voters.iter().find(is_old) {
        return Some(format!("{name} does not have the new version"));
    }
    let rotated = goals.contains(&Goal::EndpointRotation);
    let lacks = state.model.nodes.values().find(|machine| {
        rotated && machine.etcd.runs() && !machine.serving.contains(BALANCER_ADDRESS)
    });
    if let Some(machine) = lacks {
        return Some(format!("{} does not serve the new endpoint", machine.name));
    }
    let mut removed = goals.iter().filter_map(Goal::removed).map(name_of);
    let machine = &state.model.nodes[&removed.find(|it| !wanted.contains(it))?];
    let is_clean = machine.etcd.data.is_none() && machine.markers.cluster_id.is_empty();
    (!machine.gone && !is_clean).then(|| format!("{} was not reset", machine.name))
}

/// Like [`unmet`], for the time after the faults: a cluster that was shut down is stopped entirely, and any other runs entirely.
pub fn unsettled(goals: &[Goal], world: &World) -> Option<String> {
    let shut_down = goals.last() == Some(&Goal::Power { on: false });
    let wanted = voters_of(goals);
    if let Some(why) = unmet(goals, world) {
        return Some(why);
    }
    let state = world.lock();
    // Nothing removes orphaned members while the cluster is shut down.
    let mut listed = state.model.members().iter();
    if !shut_down && listed.any(|it| state.orphans.contains(&it.id)) {
        return Some("a member that was added by hand is still there".to_owned());
    }
    let epoch = world.active_site().map(Site::epoch).unwrap_or_default();
    for name in &wanted {
        let machine = &state.model.nodes[name];
        if machine.epoch >> EPOCH_RESTORE_SHIFT != epoch >> EPOCH_RESTORE_SHIFT {
            return Some(format!("{name} has not found the coordinator"));
        }
        match (machine.etcd.runs(), !machine.markers.stopped.is_empty()) {
            (true, _) if shut_down => return Some(format!("{name} runs in a stopped cluster")),
            (false, false) if shut_down => return Some(format!("{name} was not stopped")),
            (false, _) if !shut_down => return Some(format!("{name} does not run")),
            (_, true) if !shut_down => return Some(format!("{name} is marked as stopped")),
            (_, _) => {}
        }
    }
    let leads = state.model.etcd().is_some_and(|it| it.leader.is_some());
    (leads == shut_down && !wanted.is_empty()).then(|| format!("etcd has a leader: {leads}"))
}
