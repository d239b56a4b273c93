//! Decides from three independent signals whether a node is dead.

use super::fence_ms;
use crate::model::{
    DesiredNode, DesiredState, Facts, MemberList, Observed, Signal, Time, WaitReason,
};

/// Every reason not to consider the node dead. The rules are the same for control planes and workers.
pub fn doubts(
    facts: &Facts,
    desired: &DesiredState,
    node: &DesiredNode,
    now: Time,
) -> Vec<WaitReason> {
    let after = desired.dead_nodes.after_ms;
    let mut reasons = Vec::new();
    let mut remaining_ms = 0;
    for (signal, since) in [
        (Signal::Agent, agent(facts, node)),
        (Signal::Kubelet, kubelet(facts, node)),
        (Signal::Etcd, etcd(facts, node)),
    ] {
        let name = node.name.clone();
        match since {
            Observed::Unknown => reasons.push(WaitReason::SignalUnknown { node: name, signal }),
            Observed::Known(Absence::Present) => {
                reasons.push(WaitReason::SignalAlive { node: name, signal })
            }
            Observed::Known(Absence::NotApplicable) => {}
            Observed::Known(Absence::Since(since)) => {
                remaining_ms = after.saturating_sub(now.since(since)).max(remaining_ms);
            }
        }
    }
    match fence_ms(desired) {
        // Without fencing its pods may still run, so wait until its agent has had time to reconnect.
        None => {
            remaining_ms = facts
                .node(&node.name)
                .reconnect_grace_ms(now)
                .max(remaining_ms)
        }
        Some(_) if facts.fencing_armed.contains(&node.name) => {}
        Some(_) => reasons.push(WaitReason::NotFenced(node.name.clone())),
    }
    if reasons.is_empty() && remaining_ms > 0 {
        reasons.push(WaitReason::NotDeadYet {
            node: node.name.clone(),
            remaining_ms,
        });
    }
    reasons
}

/// Since when a signal has been absent.
enum Absence {
    Present,
    Since(Time),
    /// The signal does not apply to this node.
    NotApplicable,
}

fn absence(observed: &Observed<Option<Time>>) -> Observed<Absence> {
    match observed {
        Observed::Unknown => Observed::Unknown,
        Observed::Known(None) => Observed::Known(Absence::Present),
        Observed::Known(Some(time)) => Observed::Known(Absence::Since(*time)),
    }
}

fn agent(facts: &Facts, node: &DesiredNode) -> Observed<Absence> {
    absence(&facts.node(&node.name).liveness.silent_since)
}

fn kubelet(facts: &Facts, node: &DesiredNode) -> Observed<Absence> {
    let life = &facts.node(&node.name).liveness;
    match life.lease.known().zip(life.object.known()) {
        Some((lease, _)) => Observed::Known(Absence::Since(lease.unchanged_since)),
        // Without a lease or a Node object, the node has not joined yet or cannot be observed.
        None => Observed::Unknown,
    }
}

fn etcd(facts: &Facts, node: &DesiredNode) -> Observed<Absence> {
    if !node.holds_etcd() {
        return Observed::Known(Absence::NotApplicable);
    }
    match &facts.etcd.list {
        MemberList::Unknown | MemberList::Conflict(_) => Observed::Unknown,
        MemberList::Known(_) if facts.member(&node.peer_url).is_none() => {
            Observed::Known(Absence::NotApplicable)
        }
        MemberList::Known(_) => absence(&facts.node(&node.name).liveness.peer_disconnected_since),
    }
}
