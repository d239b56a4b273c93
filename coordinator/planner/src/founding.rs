//! Forming the cluster: one node does it, once. From when it has made the authorities it is waited for, and never replaced.

use crate::facts::{Change, ChangeKind, Facts, Marks, NodeFacts};
use crate::intent::{Distribution, Intent, NodeIntent, NodeName};
use crate::membership::{held_back, is_healthy};
use crate::side;
use crate::step::{Membership, MembershipStep, StepKind};
use crate::time::Time;
use crate::waiting::WaitingOn;

/// The node that is to form the cluster: the one named before, or the first member of the file that is connected.
pub fn node(facts: &Facts, intent: &Intent) -> Option<NodeName> {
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
pub fn at_it(facts: &Facts) -> Option<NodeName> {
    let change = facts.change.as_ref()?;
    (change.kind == ChangeKind::Found).then(|| change.node.clone())
}

/// The only voter, while Kubernetes' first objects may be missing: nobody else would make them. Until then others may learn, and
/// get no vote.
pub fn unfinished(facts: &Facts, intent: &Intent) -> Option<NodeName> {
    let mut voters = facts.members().iter().filter(|it| !it.learner);
    let (Distribution::Kubeadm, Some(only), None) =
        (intent.distribution, voters.next(), voters.next())
    else {
        return None;
    };
    let name = &intent.by_peer_url(&only.peer_url)?.name;
    let finished = facts.node(name).marks.known().is_some_and(|it| it.finished);
    (!finished).then(|| name.clone())
}

/// Known to have none of the cluster's data: certificates alone are made anew.
pub fn holds_nothing(node: &NodeFacts) -> bool {
    let marks = node.marks.known();
    node.etcd_running.is(&false) && marks.is_some_and(|it| !it.founded && !it.finished)
}

/// Who keeps others from forming the cluster, as it has not been heard of since the coordinator was restored, or has lost what it had
/// formed. Nobody is given up while one that is here may hold it.
pub fn unheard(facts: &Facts) -> Vec<WaitingOn> {
    let lost = |it: &NodeName| facts.founder.as_ref() == Some(it) && holds_nothing(facts.node(it));
    let mut members = facts.may_hold.iter();
    if members.any(|it| facts.node(it).connected && !lost(it)) {
        return Vec::new();
    }
    let waits = |it: &NodeName| match lost(it) {
        true => WaitingOn::HeldOnce(it.clone()),
        false => WaitingOn::MayHold(it.clone()),
    };
    facts.may_hold.iter().map(waits).collect()
}

pub fn begin(facts: &Facts, intent: &Intent, founder: &NodeName, now: Time) -> Membership {
    let Some(node) = intent.node(founder) else {
        return Membership::Wait(vec![WaitingOn::NotEnrolled(founder.clone())]);
    };
    let known = facts.node(founder);
    if !known.connected {
        return Membership::Wait(vec![WaitingOn::MayHold(founder.clone())]);
    }
    let made = known.marks.known().is_some_and(|m| m.authority);
    let unheard = unheard(facts);
    if !made && !unheard.is_empty() {
        return Membership::Wait(unheard);
    }
    if !made || facts.busy(founder) || !side::installed(facts, node) {
        return Membership::Wait(vec![WaitingOn::NotPrepared(founder.clone())]);
    }
    if let Some(wait) = held_back(facts, StepKind::Found, founder, now) {
        return Membership::Wait(vec![wait]);
    }
    Membership::Begin(
        Change {
            kind: ChangeKind::Found,
            node: founder.clone(),
            peer_url: node.peer_url.clone(),
            since: now,
            started: false,
        },
        MembershipStep::Found {
            node: founder.clone(),
        },
    )
}

pub fn go_on(facts: &Facts, intent: &Intent, change: &Change, now: Time) -> Membership {
    let node = &change.node;
    // Others have joined what it formed, as a restored coordinator learns from them. It may be gone since.
    if facts.formed {
        return Membership::Complete(node.clone());
    }
    let known = facts.node(node);
    // A member that serves is not all of it: the power may have gone before its files were on the disk.
    let founded = known.marks.known().is_some_and(|marks| marks.founded);
    if founded && is_healthy(facts, &change.peer_url) {
        return Membership::Complete(node.clone());
    }
    if !known.connected {
        return Membership::Wait(vec![WaitingOn::MayHold(node.clone())]);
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
        .is_some_and(|it| !side::installed(facts, it));
    match held_back(facts, StepKind::Found, node, now) {
        Some(wait) => Membership::Wait(vec![wait]),
        None if facts.busy(node) || installs => {
            Membership::Wait(vec![WaitingOn::NotPrepared(node.clone())])
        }
        None => Membership::Continue(MembershipStep::Found { node: node.clone() }),
    }
}

#[cfg(test)]
mod tests;
