//! Bootstraps the cluster, once and on one node. After that node has created the CAs, no other node replaces it.

use crate::health;
use crate::model::{
    ChangeKind, DesiredNode, DesiredState, Facts, Inputs, Markers, Member, MembershipChange,
    MembershipDecision, MembershipStep, NodeFacts, NodeName, StepKind, WaitReason,
};

/// The node that should bootstrap the cluster: the recorded one, or else the first connected control plane in the cluster file.
pub fn candidate(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    if facts.formation.is_formed() {
        return None;
    }
    if facts.bootstrap_node.is_some() {
        return facts.bootstrap_node.clone();
    }
    // Without a recorded bootstrap node, a running etcd belongs to another cluster, which preflight reports. But this cluster's markers
    // show a bootstrap after the backup from which the coordinator was restored. Then no other node may bootstrap, even while that one
    // is unreachable.
    let markers = |node: &DesiredNode| facts.node(&node.name).markers.known();
    let is_part = |markers: &Markers| markers.ca || markers.prepared || markers.finished;
    let formed = desired
        .etcd_members()
        .any(|it| markers(it).is_some_and(is_part));
    let bootstraps = |node: &&DesiredNode| match formed {
        true => markers(node).is_some_and(|it| it.ca),
        false => facts.node(&node.name).connected,
    };
    desired
        .etcd_members()
        .find(bootstraps)
        .map(|it| it.name.clone())
}

/// A control plane whose markers show that it joined an existing cluster. If there is one, no node may bootstrap.
pub fn joined_control_plane(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    let joined = |node: &&DesiredNode| {
        facts
            .node(&node.name)
            .is_marked(|it| it.prepared && it.finished)
    };
    desired
        .etcd_members()
        .find(joined)
        .map(|it| it.name.clone())
}

/// The node that holds the membership lock for the bootstrap.
pub fn lock_holder(facts: &Facts) -> Option<NodeName> {
    let change = facts.membership_lock.as_ref()?;
    (change.kind == ChangeKind::Bootstrap).then(|| change.node.clone())
}

/// Whether the node is known to hold no etcd data. Certificates do not count, since they can be created again.
pub fn holds_no_data(node: &NodeFacts) -> bool {
    node.etcd_running.is(&false) && node.is_marked(|it| !it.bootstrapped && !it.finished)
}

/// The nodes that block a bootstrap after a restore of the coordinator, because they have not reported or have lost the cluster that
/// they bootstrapped. The list is empty while a connected node may hold the cluster, so that the operator is not told to give it up.
fn possible_data_holders(facts: &Facts) -> Vec<WaitReason> {
    let lost =
        |it: &NodeName| facts.bootstrap_node.as_ref() == Some(it) && holds_no_data(facts.node(it));
    let mut members = facts.may_hold_data.iter();
    if members.any(|it| facts.node(it).connected && !lost(it)) {
        return Vec::new();
    }
    let waits = |it: &NodeName| match lost(it) {
        true => WaitReason::BootstrapDataLost(it.clone()),
        false => WaitReason::MayHoldData(it.clone()),
    };
    facts.may_hold_data.iter().map(waits).collect()
}

/// Begins the bootstrap, or waits for it. `None` once the cluster exists.
pub fn begin(cx: Inputs<'_>) -> Option<MembershipDecision> {
    let facts = cx.facts;
    let Some(name) = &facts.bootstrap_node else {
        // The bootstrap node is recorded when it creates the CAs.
        return Some(MembershipDecision::Wait(possible_data_holders(facts)));
    };
    let bootstrapped = facts.node(name).is_marked(|it| it.bootstrapped);
    let exists = bootstrapped || facts.formation.is_formed() || !facts.members().is_empty();
    (!exists).then(|| begin_on(cx, name))
}

fn begin_on(cx: Inputs<'_>, name: &NodeName) -> MembershipDecision {
    let facts = cx.facts;
    let Some(node) = cx.desired.node(name) else {
        return MembershipDecision::Wait(vec![WaitReason::NotEnrolled(name.clone())]);
    };
    let known = facts.node(name);
    if !known.connected {
        return MembershipDecision::Wait(vec![WaitReason::MayHoldData(name.clone())]);
    }
    let has_cas = known.is_marked(|m| m.ca);
    let holders = possible_data_holders(facts);
    if !has_cas && !holders.is_empty() {
        return MembershipDecision::Wait(holders);
    }
    if !has_cas || facts.busy(name) || !health::installed(facts, node) {
        return MembershipDecision::Wait(vec![WaitReason::NotPrepared(name.clone())]);
    }
    if let Some(wait) = facts.backoff(StepKind::Bootstrap, name, cx.now) {
        return MembershipDecision::Wait(vec![wait]);
    }
    MembershipDecision::Begin(
        MembershipChange::new(ChangeKind::Bootstrap, name, &node.peer_url, cx.now),
        MembershipStep::Bootstrap { node: name.clone() },
    )
}

pub fn resume(cx: Inputs<'_>, change: &MembershipChange) -> MembershipDecision {
    let facts = cx.facts;
    let node = &change.node;
    // A restored coordinator has learned that other nodes joined. The bootstrap node may be gone by now.
    if facts.formation.is_formed() {
        return MembershipDecision::Complete(node.clone());
    }
    let known = facts.node(node);
    // A serving member is not enough: a power failure may have lost the bootstrap's other files.
    let bootstrapped = known.is_marked(|markers| markers.bootstrapped);
    if bootstrapped
        && facts
            .member(&change.peer_url)
            .is_some_and(Member::is_healthy)
    {
        return MembershipDecision::Complete(node.clone());
    }
    if !known.connected {
        return MembershipDecision::Wait(vec![WaitReason::MayHoldData(node.clone())]);
    }
    // The last attempt has either succeeded or has no known result yet. The member list will show which.
    let Some(markers) = known
        .markers
        .known()
        .filter(|markers| !markers.bootstrapped)
    else {
        return MembershipDecision::Wait(vec![WaitReason::MemberListUnknown]);
    };
    // The disk was replaced. It only held the CAs, which are created again.
    if !markers.ca && known.etcd_running.is(&false) && !facts.busy(node) {
        return MembershipDecision::Abandon(node.clone());
    }
    // A corrected package or image is installed before the next attempt.
    let installs = cx
        .desired
        .node(node)
        .is_some_and(|it| !health::installed(facts, it));
    match facts.backoff(StepKind::Bootstrap, node, cx.now) {
        Some(wait) => MembershipDecision::Wait(vec![wait]),
        None if facts.busy(node) || installs => {
            MembershipDecision::Wait(vec![WaitReason::NotPrepared(node.clone())])
        }
        None => MembershipDecision::Continue(MembershipStep::Bootstrap { node: node.clone() }),
    }
}

#[cfg(test)]
mod tests;
