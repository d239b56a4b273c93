//! Forming the cluster: one node does it, once. From when it has made the authorities it is waited for, and never replaced.

use crate::health;
use crate::model::{
    Change, ChangeKind, Facts, Intent, Marks, Member, Membership, MembershipStep, NodeFacts,
    NodeIntent, NodeName, StepKind, Time, WaitingOn,
};

/// The node that is to form the cluster: the one named before, or the first member of the file that is connected.
pub fn candidate(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    if facts.formed {
        return None;
    }
    if facts.founder.is_some() {
        return facts.founder.clone();
    }
    // Etcd that runs on a node of ours without a founder on record would be another cluster; preflight says so. One that bears this
    // cluster's marks has formed it since the backup that the coordinator was restored from: nobody else may, also while it is away.
    let marks = |node: &NodeIntent| facts.node(&node.name).marks.known();
    let is_part = |marks: &Marks| marks.authority || marks.prepared || marks.finished;
    let formed = intent.members().any(|it| marks(it).is_some_and(is_part));
    let founds = |node: &&NodeIntent| match formed {
        true => marks(node).is_some_and(|it| it.authority),
        false => facts.node(&node.name).connected,
    };
    intent.members().find(founds).map(|it| it.name.clone())
}

/// A member that has joined what another one had formed, as its marks say: from then on nobody may form the cluster.
pub fn joiner(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    let joined = |node: &&NodeIntent| {
        let marks = facts.node(&node.name).marks.known();
        marks.is_some_and(|it| it.prepared && it.finished)
    };
    intent.members().find(joined).map(|it| it.name.clone())
}

/// Who holds the slot to form the cluster.
pub fn lock_holder(facts: &Facts) -> Option<NodeName> {
    let change = facts.change.as_ref()?;
    (change.kind == ChangeKind::Found).then(|| change.node.clone())
}

/// Known to have none of the cluster's data: certificates alone are made anew.
pub fn holds_nothing(node: &NodeFacts) -> bool {
    let marks = node.marks.known();
    node.etcd_running.is(&false) && marks.is_some_and(|it| !it.founded && !it.finished)
}

/// Who keeps others from forming the cluster, as it has not been heard of since the coordinator was restored, or has lost what it had
/// formed. Nobody is given up while one that is here may hold it.
pub fn possible_data_holders(facts: &Facts) -> Vec<WaitingOn> {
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
    let bootstrapped = facts.node(name).marks.known().is_some_and(|it| it.founded);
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
    let made = known.marks.known().is_some_and(|m| m.authority);
    let possible_data_holders = possible_data_holders(facts);
    if !made && !possible_data_holders.is_empty() {
        return Membership::Wait(possible_data_holders);
    }
    if !made || facts.busy(name) || !health::installed(facts, node) {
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
    // Others have joined what it formed, as a restored coordinator learns from them. It may be gone since.
    if facts.formed {
        return Membership::Complete(node.clone());
    }
    let known = facts.node(node);
    // A member that serves is not all of it: the power may have gone before its files were on the disk.
    let founded = known.marks.known().is_some_and(|marks| marks.founded);
    if founded
        && facts
            .member(&change.peer_url)
            .is_some_and(Member::is_healthy)
    {
        return Membership::Complete(node.clone());
    }
    if !known.connected {
        return Membership::Wait(vec![WaitingOn::MayHoldData(node.clone())]);
    }
    // Not known yet what the last try has come to, or known to be done: in both cases the list will tell.
    let Some(marks) = known.marks.known().filter(|marks| !marks.founded) else {
        return Membership::Wait(vec![WaitingOn::MemberListUnknown]);
    };
    // Another disk: nothing of the cluster was there yet but its authorities, which are made anew.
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
