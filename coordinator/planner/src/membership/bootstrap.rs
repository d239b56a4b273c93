//! Bootstraps the cluster, once and on one node. After that node has created the CAs, no other node replaces it.

use crate::health;
use crate::model::{
    Change, ChangeKind, Facts, Intent, Marks, Member, Membership, MembershipStep, NodeFacts,
    NodeIntent, NodeName, StepKind, Time, WaitingOn,
};

/// The node that should bootstrap the cluster: the recorded one, or else the first connected control plane in the cluster file.
pub fn candidate(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    if facts.formed {
        return None;
    }
    if facts.founder.is_some() {
        return facts.founder.clone();
    }
    // Without a recorded bootstrap node, a running etcd belongs to another cluster, which preflight reports. But this cluster's markers
    // show a bootstrap after the backup from which the coordinator was restored. Then no other node may bootstrap, even while that one
    // is unreachable.
    let marks = |node: &NodeIntent| facts.node(&node.name).marks.known();
    let is_part = |marks: &Marks| marks.authority || marks.prepared || marks.finished;
    let formed = intent.members().any(|it| marks(it).is_some_and(is_part));
    let bootstraps = |node: &&NodeIntent| match formed {
        true => marks(node).is_some_and(|it| it.authority),
        false => facts.node(&node.name).connected,
    };
    intent.members().find(bootstraps).map(|it| it.name.clone())
}

/// A control plane whose markers show that it joined an existing cluster. If there is one, no node may bootstrap.
pub fn joiner(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    let joined = |node: &&NodeIntent| {
        facts
            .node(&node.name)
            .is_marked(|it| it.prepared && it.finished)
    };
    intent.members().find(joined).map(|it| it.name.clone())
}

/// The node that holds the membership lock for the bootstrap.
pub fn lock_holder(facts: &Facts) -> Option<NodeName> {
    let change = facts.change.as_ref()?;
    (change.kind == ChangeKind::Found).then(|| change.node.clone())
}

/// Whether the node is known to hold no etcd data. Certificates do not count, since they can be created again.
pub fn holds_nothing(node: &NodeFacts) -> bool {
    node.etcd_running.is(&false) && node.is_marked(|it| !it.founded && !it.finished)
}

/// The nodes that block a bootstrap after a restore of the coordinator, because they have not reported or have lost the cluster that
/// they bootstrapped. The list is empty while a connected node may hold the cluster, so that the operator is not told to give it up.
fn possible_data_holders(facts: &Facts) -> Vec<WaitingOn> {
    let lost = |it: &NodeName| facts.founder.as_ref() == Some(it) && holds_nothing(facts.node(it));
    let mut members = facts.may_hold.iter();
    if members.any(|it| facts.node(it).connected && !lost(it)) {
        return Vec::new();
    }
    let waits = |it: &NodeName| match lost(it) {
        true => WaitingOn::BootstrapDataLost(it.clone()),
        false => WaitingOn::MayHoldData(it.clone()),
    };
    facts.may_hold.iter().map(waits).collect()
}

/// Begins the bootstrap, or waits for it. `None` once the cluster exists.
pub fn begin(facts: &Facts, intent: &Intent, now: Time) -> Option<Membership> {
    let Some(name) = &facts.founder else {
        // The bootstrap node is recorded when it creates the CAs.
        return Some(Membership::Wait(possible_data_holders(facts)));
    };
    let bootstrapped = facts.node(name).is_marked(|it| it.founded);
    let exists = bootstrapped || facts.formed || !facts.members().is_empty();
    (!exists).then(|| begin_on(facts, intent, name, now))
}

fn begin_on(facts: &Facts, intent: &Intent, name: &NodeName, now: Time) -> Membership {
    let Some(node) = intent.node(name) else {
        return Membership::Wait(vec![WaitingOn::NotEnrolled(name.clone())]);
    };
    let known = facts.node(name);
    if !known.connected {
        return Membership::Wait(vec![WaitingOn::MayHoldData(name.clone())]);
    }
    let has_cas = known.is_marked(|m| m.authority);
    let holders = possible_data_holders(facts);
    if !has_cas && !holders.is_empty() {
        return Membership::Wait(holders);
    }
    if !has_cas || facts.busy(name) || !health::installed(facts, node) {
        return Membership::Wait(vec![WaitingOn::NotPrepared(name.clone())]);
    }
    if let Some(wait) = facts.backoff(StepKind::Found, name, now) {
        return Membership::Wait(vec![wait]);
    }
    Membership::Begin(
        Change::new(ChangeKind::Found, name, &node.peer_url, now),
        MembershipStep::Found { node: name.clone() },
    )
}

pub fn resume(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    let node = &change.node;
    // A restored coordinator has learned that other nodes joined. The bootstrap node may be gone by now.
    if facts.formed {
        return Membership::Complete(node.clone());
    }
    let known = facts.node(node);
    // A serving member is not enough: a power failure may have lost the bootstrap's other files.
    let bootstrapped = known.is_marked(|marks| marks.founded);
    if bootstrapped
        && facts
            .member(&change.peer_url)
            .is_some_and(Member::is_healthy)
    {
        return Membership::Complete(node.clone());
    }
    if !known.connected {
        return Membership::Wait(vec![WaitingOn::MayHoldData(node.clone())]);
    }
    // The last attempt has either succeeded or has no known result yet. The member list will show which.
    let Some(marks) = known.marks.known().filter(|marks| !marks.founded) else {
        return Membership::Wait(vec![WaitingOn::MemberListUnknown]);
    };
    // The disk was replaced. It only held the CAs, which are created again.
    if !marks.authority && known.etcd_running.is(&false) && !facts.busy(node) {
        return Membership::Abandon(node.clone());
    }
    // A corrected package or image is installed before the next attempt.
    let installs = intent
        .node(node)
        .is_some_and(|it| !health::installed(facts, it));
    match facts.backoff(StepKind::Found, node, now) {
        Some(wait) => Membership::Wait(vec![wait]),
        None if facts.busy(node) || installs => {
            Membership::Wait(vec![WaitingOn::NotPrepared(node.clone())])
        }
        None => Membership::Continue(MembershipStep::Found { node: node.clone() }),
    }
}

#[cfg(test)]
mod tests;
