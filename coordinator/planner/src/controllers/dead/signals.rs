//! Decides from independent signals whether a node is dead.

use super::{fence_ms, witnesses_of_death};
use crate::model::{
    DesiredNode, DesiredState, Facts, Inputs, Liveness, Observed, Signal, Time, WaitReason,
};

/// Every reason not to consider the node dead. The rules are the same for control planes and workers.
pub fn doubts(cx: Inputs<'_>, node: &DesiredNode) -> Vec<WaitReason> {
    let Inputs { facts, desired, .. } = cx;
    let after = desired.dead_after_ms(&node.name);
    let mut reasons = Vec::new();
    let mut remaining_ms = 0;
    let known = facts.node(&node.name);
    let agent = (Signal::Agent, known.liveness.silent_since.clone());
    let kubelet = (Signal::Kubelet, kubelet(&known.liveness));
    let etcd = etcd(facts, node).map(|it| (Signal::Etcd, it));
    let calls = fence_ms(desired).map(|_| (Signal::Witnesses, calls(desired, &known.liveness)));
    // A cloud controller manager deletes the Node of a destroyed machine. That proves no death, but it casts no doubt on a proven one.
    let is_gone = known.liveness.has_no_object && facts.out_of_service.contains_key(&node.name);
    let signals = [
        Some(agent),
        (!is_gone).then_some(kubelet),
        etcd,
        calls.filter(|_| !is_gone),
    ];
    for (signal, since) in signals.into_iter().flatten() {
        let name = node.name.clone();
        match since {
            Observed::Unknown => reasons.push(WaitReason::SignalUnknown { node: name, signal }),
            Observed::Known(None) => reasons.push(WaitReason::SignalAlive { node: name, signal }),
            Observed::Known(Some(since)) => {
                remaining_ms = after.saturating_sub(cx.now.since(since)).max(remaining_ms);
            }
        }
    }
    let is_stopped = known
        .liveness
        .object
        .known()
        .is_some_and(|object| object.fencing_stopped);
    match fence_ms(desired) {
        // Without fencing its pods may still run, so wait until its agent has had time to reconnect.
        None => remaining_ms = known.reconnect_grace_ms(cx.now).max(remaining_ms),
        Some(_) if facts.fencing_armed.contains(&node.name) && !is_stopped => {}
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

/// Since when a signal has been absent. `None` while it is present.
type Absence = Observed<Option<Time>>;

fn kubelet(life: &Liveness) -> Absence {
    match life.lease.known().zip(life.object.known()) {
        Some((lease, _)) => Observed::Known(Some(lease.unchanged_since)),
        // Without a lease or a Node object, the node has not joined yet or cannot be observed.
        None => Observed::Unknown,
    }
}

fn calls(desired: &DesiredState, life: &Liveness) -> Absence {
    match life.unheard_since.len() >= witnesses_of_death(desired) {
        true => Observed::Known(life.unheard_since.iter().max().copied()),
        false => Observed::Unknown,
    }
}

/// `None` if the signal does not apply, because the node has no etcd member.
fn etcd(facts: &Facts, node: &DesiredNode) -> Option<Absence> {
    if !node.holds_etcd() {
        return None;
    }
    if facts.member_list().is_err() {
        return Some(Observed::Unknown);
    }
    facts.member(&node.peer_url)?;
    let life = &facts.node(&node.name).liveness;
    Some(life.peer_disconnected_since.clone())
}
