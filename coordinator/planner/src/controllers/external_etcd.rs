//! Control planes whose etcd runs on other nodes: how they join, and which members their API servers use.

use crate::health;
use crate::membership::removal::awaited_replacement;
use crate::model::{
    DesiredNode, DesiredState, Facts, Formation, Inputs, Markers, Step, StepKind, WaitReason,
};
use std::collections::BTreeSet;

/// The client URL of the etcd member with this peer URL.
pub fn client_url(peer_url: &str) -> String {
    let host = peer_url.rsplit_once(':').map_or(peer_url, |(host, _)| host);
    format!("{host}:2379")
}

/// The etcd node whose removal no longer waits for a replacement.
pub fn leaving(cx: Inputs<'_>) -> Option<&DesiredNode> {
    let desired = cx.desired;
    let removal = desired.removal()?;
    let node = desired.node(&removal.node).filter(|it| it.holds_etcd())?;
    awaited_replacement(cx, removal).is_none().then_some(node)
}

/// The client URLs that API servers should use: those of the voters that stay. Empty while the member list is unknown.
pub fn servers(cx: Inputs<'_>) -> BTreeSet<String> {
    let votes = |node: &&DesiredNode| {
        let member = cx.facts.member(&node.peer_url);
        member.is_some_and(|it| !it.learner && it.started())
    };
    let mut voters = Vec::from_iter(cx.desired.etcd_members().filter(votes));
    if let Some(removal) = cx.desired.removal() {
        // A replacement is awaited again after each of its steps, until it reports. That must not bring the old member back.
        let replaces = |node: &&DesiredNode| removal.replacement.as_ref() == Some(&node.name);
        if leaving(cx).is_some() || voters.iter().any(replaces) {
            voters.retain(|node| node.name != removal.node);
        }
    }
    voters.iter().map(|it| client_url(&it.peer_url)).collect()
}

/// Whether no etcd node is about to join. Waiting for that saves each API server one restart for every member.
pub fn is_settled(facts: &Facts, desired: &DesiredState) -> bool {
    let rests = |node: &DesiredNode| {
        let known = facts.node(&node.name);
        health::joined(facts, node)
            || !known.connected
            || !known.preflight_fatal.is_empty()
            || facts.failed(&node.name).is_some()
            || desired.is_being_removed(&node.name)
    };
    facts.membership_lock.is_none() && desired.etcd_members().all(rests)
}

/// The next step of an installed control plane's join, or what it waits for.
pub fn join_step(cx: Inputs<'_>, node: &DesiredNode) -> Result<Option<Step>, WaitReason> {
    let Inputs { facts, desired, .. } = cx;
    let name = node.name.clone();
    let is_marked =
        |it: &DesiredNode, test: fn(&Markers) -> bool| facts.node(&it.name).is_marked(test);
    if is_marked(node, |it| it.finished) {
        return Ok(None);
    }
    let finished = || {
        desired
            .control_planes()
            .filter(|it| is_marked(it, |m| m.finished))
    };
    let formed = facts.formation == Formation::ApiFormed || finished().next().is_some();
    if is_marked(node, |it| it.prepared) {
        let first = first(facts, desired).is_some_and(|it| it.name == name);
        if is_marked(node, |it| it.ca) && (formed || !first) {
            // Another control plane has bootstrapped the cluster, so this node's CAs must never be used.
            return Ok(Some(Step::Reset { node: name }));
        }
        return match servers(cx).is_empty() {
            true => Err(WaitReason::MemberListUnknown),
            false => Ok(Some(Step::Finish { node: name })),
        };
    }
    let from = match formed {
        true => {
            let source = finished().min_by_key(|it| desired.is_being_removed(&it.name));
            source.ok_or(WaitReason::NoCaSource)?.name.clone()
        }
        false => {
            check_first(cx, node)?;
            health::etcd_member(facts, desired).ok_or(WaitReason::NoHealthyMember)?
        }
    };
    Ok(Some(Step::Prepare { node: name, from }))
}

/// The control plane that all other Kubernetes nodes wait for, until it has bootstrapped the cluster.
pub fn unfinished_bootstrap<'a>(
    facts: &Facts,
    desired: &'a DesiredState,
) -> Option<&'a DesiredNode> {
    let is_forming = desired.has_external_etcd() && facts.formation < Formation::ApiFormed;
    first(facts, desired).filter(|_| is_forming)
}

/// The control plane that bootstraps Kubernetes: the one that has created CAs, or else the first in the cluster file.
fn first<'a>(facts: &Facts, desired: &'a DesiredState) -> Option<&'a DesiredNode> {
    let staying = desired
        .control_planes()
        .filter(|it| !desired.is_being_removed(&it.name));
    staying.min_by_key(|it| !facts.node(&it.name).is_marked(|m| m.ca))
}

/// The Kubernetes CAs are created only if every other control plane reports that it has none and is not creating any.
fn check_first(cx: Inputs<'_>, node: &DesiredNode) -> Result<(), WaitReason> {
    let Inputs { facts, desired, .. } = cx;
    if let Some(first) = first(facts, desired).filter(|it| it.name != node.name) {
        return Err(WaitReason::ApiNotReady(first.name.clone()));
    }
    for other in desired.control_planes().filter(|it| it.name != node.name) {
        let name = &other.name;
        if facts.is_running_any(&[StepKind::Prepare, StepKind::Finish], name) {
            return Err(WaitReason::StepRunning(name.clone()));
        }
        if !desired.is_being_removed(name) && !facts.node(name).is_marked(|it| !it.prepared) {
            return Err(WaitReason::StateUnknown(name.clone()));
        }
    }
    match is_settled(facts, desired) {
        true => Ok(()),
        false => Err(WaitReason::EtcdForming),
    }
}

/// Whether the API server of a joined control plane does not use `wanted`, or is being restarted for that reason.
pub fn is_outdated(facts: &Facts, node: &DesiredNode, wanted: &BTreeSet<String>) -> bool {
    let differs = |it: &Markers| it.finished && !it.stopped && it.etcd_servers != *wanted;
    facts.is_running(StepKind::SetEtcdServers, &node.name)
        || (!wanted.is_empty() && facts.node(&node.name).is_marked(differs))
}

/// The control planes that keep an etcd member from stopping, because their API servers may still use it.
pub fn removal_blockers(cx: Inputs<'_>) -> Vec<WaitReason> {
    let facts = cx.facts;
    let wanted = servers(cx);
    let may_use = |node: &&DesiredNode| {
        let known = facts.node(&node.name);
        let unknown = known.is_unreported();
        !node.holds_etcd()
            && (unknown || known.may_reconnect(cx.now) || is_outdated(facts, node, &wanted))
    };
    let users = cx.desired.control_planes().filter(may_use);
    users
        .map(|it| WaitReason::EtcdServersOutdated(it.name.clone()))
        .collect()
}
