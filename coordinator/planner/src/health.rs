//! Questions about the cluster that combine the facts with the desired state: which nodes have joined, which serve, and which can run a
//! step on behalf of another.

pub mod balancers;
pub mod reachable;
pub mod sans;
pub mod volumes;

use crate::model::{
    DesiredNode, DesiredState, EtcdPlacement, Facts, Member, MemberList, NodeName, Observed,
    WaitReason,
};

/// Whether this control plane or etcd member answers clients, or `None` if that is unknown.
pub fn serves(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Option<bool> {
    let api_ready = || facts.node(&node.name).api_ready.known().copied();
    if node.etcd == EtcdPlacement::Remote {
        return api_ready();
    }
    let member = facts.member(&node.peer_url)?;
    match desired.runs_static_pods(node) {
        true => api_ready(),
        false => Some(member.is_healthy()),
    }
}

/// Whether this control plane serves and its agent is connected, so that it can run API calls.
pub fn is_usable(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> bool {
    facts.node(&node.name).connected && serves(facts, desired, node) == Some(true)
}

/// Whether this load balancer runs and has a healthy backend.
pub fn forwards(facts: &Facts, node: &DesiredNode) -> bool {
    let balancer = facts.node(&node.name).balancer.known();
    balancer.is_some_and(|it| it.running && !it.up.is_empty())
}

/// Whether the node has joined and needs a node-local proxy, which is not known to run.
pub fn lacks_proxy(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> bool {
    let runs = facts.node(&node.name).proxy().is_some_and(|it| it.running);
    desired.node_local && !runs && node.runs_workloads() && joined(facts, node)
}

/// A control plane that can run API calls. One that is being removed is the last resort.
pub fn api_control_plane(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    api_member_where(facts, desired, |name| !desired.is_being_removed(name))
        .or_else(|| api_member_where(facts, desired, |_| true))
}

/// The first control plane that can run API calls and is `eligible`.
pub fn api_member_where(
    facts: &Facts,
    desired: &DesiredState,
    eligible: impl Fn(&NodeName) -> bool,
) -> Option<NodeName> {
    // The bootstrap node's API server may be ready before it authorizes administrators.
    if unfinished_bootstrap(facts, desired).is_some() {
        return None;
    }
    // With external etcd, the first API server is ready before the cluster's objects exist.
    let is_set_up =
        |it: &DesiredNode| it.holds_etcd() || facts.node(&it.name).is_marked(|m| m.finished);
    let node = desired
        .control_planes()
        .find(|it| eligible(&it.name) && is_set_up(it) && is_usable(facts, desired, it))?;
    Some(node.name.clone())
}

/// A healthy voter with a connected agent. The leader is preferred, because its view is the most recent. A node that is being removed is
/// the last resort.
pub fn etcd_member(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    member_that(facts, Member::is_healthy, |name| {
        !desired.is_being_removed(name)
    })
    .or_else(|| member_that(facts, Member::is_healthy, |_| true))
}

/// A member whose data can be trusted. A full one counts, because an update may be what gives it room.
pub fn snapshot_source(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    let is_full =
        |it: &WaitReason| matches!(it, WaitReason::Alarm { kind, .. } if kind == "NOSPACE");
    let works = |member: &Member| member.problems().iter().all(is_full);
    etcd_member(facts, desired).or_else(|| member_that(facts, works, |_| true))
}

/// Another member that can remove this node's. An alarm does not keep it from that.
pub fn remover(facts: &Facts, desired: &DesiredState, node: &NodeName) -> Option<NodeName> {
    let works = |member: &Member| {
        member
            .problems()
            .iter()
            .all(|it| matches!(it, WaitReason::Alarm { .. }))
    };
    let healthy = etcd_member(facts, desired).filter(|it| it != node);
    healthy.or_else(|| member_that(facts, works, |it| it != node))
}

fn member_that(
    facts: &Facts,
    works: impl Fn(&Member) -> bool,
    eligible: impl Fn(&NodeName) -> bool,
) -> Option<NodeName> {
    let candidates: Vec<(&Member, NodeName)> = facts
        .members()
        .iter()
        .filter(|member| works(member))
        .filter_map(|member| {
            let name = NodeName(member.name.clone()?);
            (facts.node(&name).connected && eligible(&name)).then_some((member, name))
        })
        .collect();
    let leader = candidates.iter().find(|(member, _)| member.leads());
    leader.or(candidates.first()).map(|(_, name)| name.clone())
}

/// The only voter, if it has yet to create Kubernetes' initial objects, which no other node would create. Until then others may join as
/// learners but are not promoted.
pub fn unfinished_bootstrap(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    let mut voters = facts.members().iter().filter(|it| !it.learner);
    let only = voters.next().filter(|_| voters.next().is_none())?;
    let node = desired.by_peer_url(&only.peer_url);
    let name = &node.filter(|it| desired.runs_static_pods(it))?.name;
    let finished = facts.node(name).is_marked(|it| it.finished);
    (!finished).then(|| name.clone())
}

pub fn installed(facts: &Facts, node: &DesiredNode) -> bool {
    facts
        .node(&node.name)
        .is_marked(|m| m.install == node.markers.install)
}

/// Whether the node's load balancer has been set up, even if it does not run now.
pub fn has_balanced(facts: &Facts, node: &DesiredNode) -> bool {
    let balancer = facts.node(&node.name).balancer.known();
    balancer.is_some_and(|it| it.running || it.current || !it.members.is_empty())
}

/// Whether the node can join etcd again with the certificates and the installation that it has. No upgrade of Kubernetes reaches a node of
/// an external etcd, so its marker may name an earlier version.
pub fn can_rejoin(facts: &Facts, node: &DesiredNode) -> bool {
    let is_dedicated = node.etcd == EtcdPlacement::Dedicated;
    let has_software = is_dedicated && (!node.balancer || has_balanced(facts, node));
    let known = facts.node(&node.name);
    known.is_marked(|it| it.prepared || it.finished) && (has_software || installed(facts, node))
}

/// Whether the node is part of the cluster. Such a node gets no more preflight checks and is not reinstalled.
pub fn joined(facts: &Facts, node: &DesiredNode) -> bool {
    let known = facts.node(&node.name);
    let Some(markers) = known.markers.known() else {
        return false;
    };
    let as_member = match &facts.etcd.list {
        MemberList::Known(_) if node.holds_etcd() => {
            markers.finished && facts.member(&node.peer_url).is_some_and(|m| !m.learner)
        }
        MemberList::Known(_) | MemberList::Unknown | MemberList::Conflict(_) => markers.finished,
    };
    let balancer = known.balancer.known();
    let as_balancer = balancer.is_some_and(|b| b.running && b.current);
    // A control plane that is also a worker joins only as a control plane.
    let as_worker = node.control_plane || markers.worker;
    (!node.is_server() || as_member)
        && (!node.worker || as_worker)
        && (!node.balancer || as_balancer)
}

/// Whether this control plane is unusable because its certificates have expired. The coordinator's clock may be wrong, so the node must
/// also fail to serve.
pub fn has_expired_certificates(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> bool {
    facts.node(&node.name).expired.is(&true) && serves(facts, desired, node) != Some(true)
}

/// The state of a node that is being removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// Its agent is connected, and it holds a part of the cluster.
    Present,
    /// Its agent is connected, and it takes no part in the cluster: it was reset, is a new machine, or its join ended early.
    Clean,
    Unreachable,
    /// Its agent is connected but has not reported yet.
    Unknown,
}

pub fn presence(facts: &Facts, node: &DesiredNode) -> Presence {
    let known = facts.node(&node.name);
    if !known.connected {
        return Presence::Unreachable;
    }
    let Observed::Known(markers) = &known.markers else {
        return Presence::Unknown;
    };
    let of_cluster = markers.ca || markers.bootstrapped || markers.prepared || markers.finished;
    let runs_balancer = (node.balancer && known.balancer.known().is_some_and(|it| it.running))
        || known.proxy().is_some();
    match known.etcd_running {
        _ if of_cluster || markers.worker || runs_balancer => Presence::Present,
        Observed::Known(true) => Presence::Present,
        Observed::Known(false) => Presence::Clean,
        Observed::Unknown => Presence::Unknown,
    }
}
