//! The one answer to whether a node may go down now. Every rollout asks it in each round, until the node's own step has started.
//!
//! It knows the quorums of the cluster's etcd and of the coordinators. Storage answers for its own, in [`super::storage`].

use super::{can_stop, can_vote, other_live_voters, quorum, removal_blockers};
use crate::health::{self, balancers, reachable};
use crate::model::{
    ActiveOperation, BalancerFacts, Balancing, DesiredNode, DesiredState, EtcdPlacement, Facts,
    Inputs, MaintenanceStage, Member, NodeName, WaitReason,
};

/// What goes down on a node. In each case, no other server may be in the middle of a step that disrupts it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// Its components restart as they are, with new certificates or addresses. The other servers that can be reached must serve.
    Restart,
    /// Like [`Outage::Restart`], but its API server restarts too, so another one must serve.
    ApiRestart,
    /// Its kubelet is updated, and its static pods keep running. All other control planes must serve.
    Kubelet,
    /// Its server is updated, and may not come back. All others must be in service, and all other voters must be able to vote.
    Update,
    /// The machine reboots. The other servers that can be reached must serve, and clients must keep their access.
    Reboot { accept_downtime: bool },
    /// Its server stops for good. etcd must be able to do without its member, and another API server must serve.
    Removal,
}

/// Why the node may not go down now. One that `is_broken` does not wait for the others to serve: it has no clients to lose, and may be
/// the reason why they do not.
pub fn blockers(
    cx: Inputs<'_>,
    node: &DesiredNode,
    outage: Outage,
    is_broken: bool,
) -> Vec<WaitReason> {
    if let Some(other) = other_disrupted(cx, node) {
        return vec![WaitReason::OneAtATime(other.clone())];
    }
    let accept_downtime = true;
    let may_be_last = outage == Outage::Restart || outage == Outage::Reboot { accept_downtime };
    let last = || last_api_server(cx, node).filter(|_| !may_be_last);
    let peers = peer_blocker(cx, node, outage).or_else(last);
    let peers = peers.filter(|_| !is_broken);
    let mut all = Vec::from_iter(peers.into_iter().chain(member_blockers(cx, node, outage)));
    all.extend(window_blocker(cx, node));
    all
}

/// A maintenance window drains no further node once another is down. The nodes that it has drained go on, and so return to service.
fn window_blocker(cx: Inputs<'_>, node: &DesiredNode) -> Option<WaitReason> {
    let Some(ActiveOperation::Maintenance(patch)) = &cx.desired.operation else {
        return None;
    };
    if patch.until.is_none() || patch.node(&node.name)?.stage >= MaintenanceStage::Drained {
        return None;
    }
    let is_outside = |other: &DesiredNode| patch.node(&other.name).is_none();
    let down = cx
        .desired
        .nodes
        .iter()
        .find(|other| is_outside(other) && is_down(cx, other));
    let is_last = node.worker && !schedulable_workers(cx).any(is_outside);
    down.map(|other| WaitReason::NodeDown(other.name.clone()))
        .or(is_last.then(|| WaitReason::LastWorker(node.name.clone())))
}

/// Whether the node is not known to do its part. Its readiness is only observed for a maintenance, its window or a dead node policy.
pub fn is_down(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let (Inputs { facts, desired, .. }, known) = (cx, cx.facts.node(&node.name));
    (!known.connected && !facts.runs_without_agent(&node.name))
        || facts.out_of_service.contains_key(&node.name)
        || (desired.has_kubelet(node) && !known.node_ready.is(&true))
        || (node.is_server() && health::serves(facts, desired, node) == Some(false))
}

/// The workers that can take the pods of a drained node.
pub fn schedulable_workers(cx: Inputs<'_>) -> impl Iterator<Item = &DesiredNode> {
    cx.desired
        .nodes
        .iter()
        .filter(move |node| is_live_worker(cx, node) && !cx.facts.cordoned.contains(&node.name))
}

/// Whether the node takes pods unless it is cordoned.
pub fn is_live_worker(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let name = &node.name;
    let known = cx.facts.node(&node.name);
    node.worker
        && (known.connected || cx.facts.runs_without_agent(name))
        && !known.node_ready.is(&false)
        && !cx.facts.out_of_service.contains_key(name)
}

/// What the node is the last of. Only an operator may reboot such a node, because it may not come back.
pub fn last_of_anything(cx: Inputs<'_>, node: &DesiredNode) -> Option<WaitReason> {
    let is_last_worker = node.worker
        && !cx.facts.out_of_service.contains_key(&node.name)
        && schedulable_workers(cx).all(|other| other.name == node.name);
    downtime(cx.facts, cx.desired, node)
        .or_else(|| last_coordinator(cx.facts, &node.name))
        .or(is_last_worker.then(|| WaitReason::LastWorker(node.name.clone())))
}

fn last_coordinator(facts: &Facts, node: &NodeName) -> Option<WaitReason> {
    let is_last = facts.coordinators.machines.iter().eq([node]);
    is_last.then(|| WaitReason::LastCoordinator(node.clone()))
}

/// Why the coordinators cannot do without this machine for a while. A single one has no quorum to lose, and returns with its machine.
pub fn costs_coordinators(facts: &Facts, node: &NodeName) -> Option<WaitReason> {
    too_few_coordinators(facts, node, facts.coordinators.voters)
        .filter(|_| facts.coordinators.machines.len() > 1)
}

/// Why the coordinators cannot do without this machine for good.
pub fn removal_costs_coordinators(facts: &Facts, node: &NodeName) -> Option<WaitReason> {
    let remaining = facts.coordinators.voters.saturating_sub(1);
    last_coordinator(facts, node).or_else(|| too_few_coordinators(facts, node, remaining))
}

fn too_few_coordinators(facts: &Facts, node: &NodeName, voters: usize) -> Option<WaitReason> {
    let node = facts.coordinators.machines.get(node)?.clone();
    let healthy = facts
        .coordinators
        .up
        .iter()
        .filter(|other| **other != node)
        .count();
    let needed = quorum::quorum(voters);
    (healthy < needed).then_some(WaitReason::CoordinatorsLoseQuorum {
        node,
        healthy,
        needed,
    })
}

/// The reason to wait, if the node's API server may serve and no other is known to. The only control plane has nothing to wait for.
pub fn last_api_server(cx: Inputs<'_>, node: &DesiredNode) -> Option<WaitReason> {
    let serves = |it: &DesiredNode| health::serves(cx.facts, cx.desired, it);
    let mut peers = reachable::joined_control_planes(cx.facts, cx.desired);
    peers.retain(|it| it.name != node.name);
    let is_last = cx.desired.has_kubernetes()
        && node.control_plane
        && serves(node) != Some(false)
        && peers.iter().all(|it| serves(it) != Some(true));
    not_serving(cx, peers.first().filter(|_| is_last)?)
}

/// Whether a control plane has left the load balancers and is not known to be needed there. A node's state is unknown for a moment after
/// each of its steps, so each change of the backends could otherwise undo the one before.
pub fn stays_out(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let mut peers = reachable::control_planes(cx.facts, cx.desired);
    peers.retain(|it| it.name != node.name);
    let is_down = |it: &&DesiredNode| health::serves(cx.facts, cx.desired, it) == Some(false);
    balancers::has_left(cx, &node.name)
        && !peers.is_empty()
        && !peers.iter().any(is_down)
        && other_disrupted(cx, node).is_none()
}

fn other_disrupted<'a>(cx: Inputs<'a>, node: &DesiredNode) -> Option<&'a NodeName> {
    let running = cx.facts.running.iter();
    let disrupting = running.filter(|run| run.kind.properties().disrupts_control_plane);
    let is_server = |it| cx.desired.node(it).is_some_and(DesiredNode::is_server);
    disrupting
        .map(|run| &run.subject)
        .find(|it| **it != node.name && is_server(it))
}

/// The first problem of the servers that take the node's clients.
fn peer_blocker(cx: Inputs<'_>, node: &DesiredNode, outage: Outage) -> Option<WaitReason> {
    let Inputs { facts, desired, .. } = cx;
    let mut peers = match outage {
        Outage::Removal => return None,
        Outage::Reboot { .. } if !node.is_server() => return None,
        Outage::Kubelet | Outage::Update => reachable::joined_control_planes(facts, desired),
        Outage::Restart | Outage::ApiRestart | Outage::Reboot { .. } => match node.etcd {
            EtcdPlacement::Dedicated => reachable::etcd_members(facts, desired),
            EtcdPlacement::Stacked | EtcdPlacement::Remote => {
                reachable::control_planes(facts, desired)
            }
        },
    };
    peers.retain(|it| it.name != node.name);
    if outage != Outage::Update {
        return peers.iter().find_map(|it| not_serving(cx, it));
    }
    // The peer that was updated last returns with the same change of the backends that takes the node out, if a third one is healthy
    // throughout. Once the node has left, it waits until that peer is healthy too.
    let has_left = balancers::has_left(cx, &node.name);
    not_in_service(cx, &peers, |balancer, peer| {
        !has_left
            && !balancer.members.contains(peer)
            && peers.iter().any(|it| balancer.up.contains(&it.name))
    })
}

fn not_serving(cx: Inputs<'_>, node: &DesiredNode) -> Option<WaitReason> {
    let (Inputs { facts, desired, .. }, name) = (cx, node.name.clone());
    if health::is_usable(facts, desired, node) {
        None
    } else if health::has_expired_certificates(facts, desired, node) {
        Some(WaitReason::CertificatesExpired(name))
    } else if node.control_plane && desired.has_kubernetes() {
        Some(WaitReason::ApiNotReady(name))
    } else {
        Some(WaitReason::MemberNotServing { name: name.0 })
    }
}

/// Why one of these control planes is not known to serve and to be healthy in every load balancer, except where it `may_lack`.
pub fn not_in_service(
    cx: Inputs<'_>,
    nodes: &[&DesiredNode],
    may_lack: impl Fn(&BalancerFacts, &NodeName) -> bool,
) -> Option<WaitReason> {
    let problem = |node: &&DesiredNode| {
        let name = &node.name;
        if cx.facts.node(name).markers.known().is_none() {
            return Some(WaitReason::StateUnknown(name.clone()));
        }
        let lacks = |it: &BalancerFacts| !it.up.contains(name) && !may_lack(it, name);
        let lagging = balancers::forwarding(cx).find(|(_, it)| lacks(it));
        not_serving(cx, node).or(lagging.map(|(on, _)| WaitReason::BalancerOutdated(on.clone())))
    };
    let unreported = cx.desired.balancers().find(|it| {
        let known = cx.facts.node(&it.name);
        known.connected && known.balancer.known().is_none()
    });
    let unreported = unreported.map(|it| WaitReason::StateUnknown(it.name.clone()));
    nodes.iter().find_map(problem).or(unreported)
}

/// Why etcd, the coordinators or the endpoint cannot do without the node. Its agent checks the quorum once more before it stops the member.
fn member_blockers(cx: Inputs<'_>, node: &DesiredNode, outage: Outage) -> Vec<WaitReason> {
    let facts = cx.facts;
    let unknown = facts.member_list().err().filter(|_| node.holds_etcd());
    match outage {
        Outage::Restart | Outage::ApiRestart | Outage::Kubelet => Vec::new(),
        Outage::Update if !node.holds_etcd() => Vec::new(),
        Outage::Update if facts.node(&node.name).etcd_running.is(&false) => Vec::new(),
        _ if unknown.is_some() => Vec::from_iter(unknown),
        Outage::Update => {
            let others = facts.members().iter();
            let others = others.filter(|it| !it.learner && it.peer_url != node.peer_url);
            let name = |it: &Member| it.name.clone().unwrap_or_else(|| it.peer_url.clone());
            let unable = others.filter(|it| !can_vote(it)).map(name);
            Vec::from_iter(unable.map(|name| WaitReason::MemberNotServing { name }))
        }
        Outage::Reboot { accept_downtime } => {
            Vec::from_iter(downtime(facts, cx.desired, node).filter(|_| !accept_downtime))
        }
        Outage::Removal => match facts.member(&node.peer_url) {
            Some(member) => removal_blockers(facts, member, cx.now),
            None => Vec::new(),
        },
    }
}

/// The reason to wait, if the node has a voter without which the others have no quorum.
pub fn costs_quorum(facts: &Facts, node: &DesiredNode) -> Option<WaitReason> {
    let member = facts.member(&node.peer_url).filter(|it| !it.learner)?;
    (!can_stop(facts.members(), member)).then(|| WaitReason::DownCostsQuorum {
        node: node.name.clone(),
        voters: facts.voters(),
        healthy: other_live_voters(facts.members(), member.id),
        needed: quorum::quorum(facts.voters()),
    })
}

/// Why clients would lose access to the cluster, or to the coordinators, while the node reboots.
pub fn downtime(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Option<WaitReason> {
    if let Some(wait) = costs_quorum(facts, node).or_else(|| costs_coordinators(facts, &node.name))
    {
        return Some(wait);
    }
    let host = &desired.endpoint.address.host;
    let is_only_server = node.control_plane && desired.control_planes().count() == 1;
    if is_only_server || [&node.name.0, &node.address].contains(&host) {
        return Some(WaitReason::NodeIsEndpoint(node.name.clone()));
    }
    let takes_over = |other: &DesiredNode| {
        let stands_by = facts.node(&other.name).runs_keepalived();
        other.name != node.name && health::forwards(facts, other) && stands_by
    };
    let is_last = match desired.virtual_ip.as_ref() == Some(host) {
        true => !desired.balancers().any(takes_over),
        // The endpoint is a name or an address that leads to the load balancers, unless it is another node's.
        false => {
            let is_endpoint = |it: &DesiredNode| [&it.name.0, &it.address].contains(&host);
            desired.balancing != Balancing::None
                && desired.balancers().count() == 1
                && !desired.nodes.iter().any(is_endpoint)
        }
    };
    (node.balancer && is_last).then(|| WaitReason::LastBalancer(node.name.clone()))
}
