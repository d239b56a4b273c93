//! Restarts a member that was stopped for its removal, if the quorum has been lost since.
//!
//! In a standalone etcd cluster a member is stopped before it is removed, so that its clients lose no requests. Until the removal it
//! still counts as a voter, so the failure of another voter at that moment would cost the quorum.

use crate::health::{Presence, presence};
use crate::model::{DesiredNode, DesiredState, Facts, Inputs, NodeName, Observed, Step, StepKind};

/// The member list is briefly unknown after each membership change, and for seconds during an election.
pub const AFTER_MS: u64 = 10_000;

/// This applies whatever the state of the removal is, including one that has failed or is waiting for storage.
pub fn step(cx: Inputs<'_>) -> Option<Step> {
    let Inputs { facts, desired, .. } = cx;
    let node = removed_member(desired)?;
    let name = &node.name;
    let removal = desired.removal()?;
    let stopped = (removal.stopped || removal.is_stopping)
        && presence(facts, node) == Presence::Present
        && facts.node(name).etcd_running == Observed::Known(false);
    // If no other member is connected, the coordinator itself may be partitioned.
    let mut others = desired.etcd_members().filter(|it| it.name != *name);
    let quorum_lost = cx.now.since(facts.etcd.unknown_since?) >= AFTER_MS
        && others.any(|it| facts.node(&it.name).connected);
    let kinds = [
        StepKind::StopServing,
        StepKind::StartNode,
        StepKind::Reset,
        StepKind::DiscardMember,
    ];
    let startable = !facts.is_running_any(&kinds, name)
        && facts.backoff(StepKind::StartNode, name, cx.now).is_none();
    (stopped && quorum_lost && startable).then(|| Step::StartNode { node: name.clone() })
}

pub fn is_starting(facts: &Facts, node: &NodeName) -> bool {
    facts.is_running(StepKind::StartNode, node)
}

/// Whether the member runs again, for example after a reboot. Its removal can then be cancelled in favour of removing the failed voter.
pub fn is_running_again(facts: &Facts, desired: &DesiredState) -> bool {
    removed_member(desired)
        .is_some_and(|it| facts.node(&it.name).etcd_running == Observed::Known(true))
}

/// The member that is being removed. A Kubernetes control plane is exempt, since its etcd runs until it is removed.
fn removed_member(desired: &DesiredState) -> Option<&DesiredNode> {
    let removal = desired.removal().filter(|it| !it.removed && !it.reset)?;
    let node = desired.node(&removal.node)?;
    (node.holds_etcd() && !desired.runs_static_pods(node)).then_some(node)
}
