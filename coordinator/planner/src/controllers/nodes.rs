//! Takes each node from preflight to joined, with at most one step per node and round.

use super::{balancer, external_etcd, images, local_proxy, objects, virtual_ip};
use crate::health::{self, api_control_plane, installed, joined};
use crate::membership::{bootstrap, join::JOINER_DOWN_MS};
use crate::model::{
    Balancing, ChangeKind, DesiredNode, DesiredState, EtcdPlacement, Facts, Formation, Inputs,
    Markers, MemberList, NodeName, ObjectFacts, Step, StepKind, Time,
};
use std::collections::BTreeSet;

/// Fewer than the step's own limit, at which the node would fail and get no reset.
const DISCARD_ATTEMPTS: u32 = 2;

pub fn steps(cx: Inputs<'_>, out_of_balancers: &BTreeSet<NodeName>) -> Vec<Step> {
    let Inputs { facts, desired, .. } = cx;
    let shared = Shared {
        out_of_balancers,
        gate: preflight_gate(facts, desired, cx.now),
        bootstrap_node: bootstrap::candidate(facts, desired),
        via: joins_via(facts, desired),
    };
    let nodes = desired.nodes.iter();
    nodes
        .filter_map(|node| node_step(cx, node, &shared))
        .collect()
}

/// Values that are computed once for all nodes of a round.
struct Shared<'a> {
    out_of_balancers: &'a BTreeSet<NodeName>,
    gate: Gate,
    bootstrap_node: Option<NodeName>,
    /// The control plane through which workers join. `None` while the endpoint does not serve.
    via: Option<NodeName>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gate {
    Open,
    /// A connected node has not passed its preflight checks yet.
    Pending,
    /// A node has a fatal finding, so no node is changed.
    Closed,
}

/// No node is installed until every new, reachable node has passed its preflight checks. After a coordinator restart, nodes that may
/// still reconnect count as reachable.
pub fn preflight_gate(facts: &Facts, desired: &DesiredState, now: Time) -> Gate {
    let mut gate = Gate::Open;
    for node in &desired.nodes {
        let known = facts.node(&node.name);
        let removing = desired.is_being_removed(&node.name);
        let unreachable = !known.connected && known.reconnect_grace_ms(now) == 0;
        let in_service = joined(facts, node)
            || keeps_installation(facts, desired, node)
            || facts.unadopted.contains(&node.name);
        if removing || in_service || is_provisioning(facts, node) || unreachable {
            continue;
        }
        if !known.preflight_fatal.is_empty() || facts.is_given_up(StepKind::Preflight, &node.name) {
            return Gate::Closed;
        }
        // A node that has failed gets no further step, so its checks would never run. It may have been reinstalled since it passed them.
        if !passed_preflight(facts, node) && facts.failed(&node.name).is_none() {
            gate = Gate::Pending;
        }
    }
    gate
}

fn node_step(cx: Inputs<'_>, node: &DesiredNode, shared: &Shared<'_>) -> Option<Step> {
    let Inputs { facts, desired, .. } = cx;
    let name = &node.name;
    let known = facts.node(name);
    let markers = known.markers.known()?;
    if !known.connected || facts.busy(name) {
        return None;
    }
    if facts.unadopted.contains(name) {
        return (!desired.is_being_removed(name)).then(|| Step::Adopt { node: name.clone() });
    }
    let lock = facts.membership_lock.as_ref();
    if lock.is_some_and(|it| &it.node == name) {
        // Its membership change cannot complete while its etcd is down, so corrections must reach it in the meantime.
        let stalled = is_stalled(cx, node);
        let repairs = stalled || bootstrap::lock_holder(facts).as_ref() == Some(name);
        if repairs && !joined(facts, node) && !installed(facts, node) {
            return install_step(facts, node, shared);
        }
        let import =
            images::step(facts, desired, node).or_else(|| files_step(desired, node, markers));
        let import = import.filter(|_| repairs);
        return import.or_else(|| stalled.then(|| Step::Finish { node: name.clone() }));
    }
    let has_packages =
        node.markers.packages.0.is_empty() || markers.packages == node.markers.packages;
    let balancer_step = || {
        let excluded = shared.out_of_balancers;
        let step = local_proxy::step(cx, node, excluded);
        let step = step.or_else(|| balancer::step(cx, node, excluded));
        // One that waits for its next attempt must not keep the node from its other steps.
        let is_due = |step: &Step| {
            step.kind() != StepKind::PublishServices || facts.may_try(step.kind(), name, cx.now)
        };
        step.filter(|step| has_packages && is_due(step))
    };
    if desired.is_being_removed(name) {
        // Its replacement cannot be promoted until the bootstrap has finished.
        if health::unfinished_bootstrap(facts, desired).as_ref() == Some(name) {
            return Some(Step::Finish { node: name.clone() });
        }
        // What the reset has removed must stay removed.
        return balancer_step().filter(|_| desired.removal().is_some_and(|it| !it.reset));
    }
    if facts.dirty.contains(name) {
        return (!facts.is_clean(name)).then(|| cleanup_step(facts, desired, node));
    }
    // The node was unreachable when the cluster was started.
    if markers.stopped {
        return Some(Step::StartNode { node: name.clone() });
    }
    let set_up = preflight_done(facts, node) && installed(facts, node);
    let rejoins = || facts.formation.is_formed() && health::can_rejoin(facts, node);
    let is_kept = || keeps_installation(facts, desired, node) || rejoins();
    if !set_up && !joined(facts, node) && !is_kept() {
        return install_step(facts, node, shared);
    }
    if !has_packages {
        return Some(Step::AddPackages { node: name.clone() });
    }
    if let Some(step) = balancer_step().or_else(|| images::step(facts, desired, node)) {
        // The preflight checks of a node that has connected late would find the virtual IP in use.
        let is_early = step.kind() == StepKind::ConfigureBalancer
            && shared.gate == Gate::Pending
            && desired.virtual_ip.is_some()
            && facts.formation == Formation::New;
        return (!is_early).then_some(step);
    }
    if let Some(step) = files_step(desired, node, markers) {
        return Some(step);
    }
    if node.etcd == EtcdPlacement::Remote {
        return external_etcd::join_step(cx, node).ok().flatten();
    }
    if node.holds_etcd() {
        return control_plane_step(cx, node, markers, shared);
    }
    if node.worker && !markers.worker {
        let via = shared.via.clone()?;
        if desired.node_local && !local_proxy::forwards(facts, name) {
            return None;
        }
        return Some(Step::JoinWorker {
            node: name.clone(),
            via,
        });
    }
    None
}

/// A reset ends the node's pods, so a control plane that has survived a recovery gives up only its etcd data if it can.
fn cleanup_step(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> Step {
    let name = node.name.clone();
    let failure = facts.failure(StepKind::DiscardMember, &name);
    let keeps_pods = facts.survivors.contains(&name)
        && desired.runs_static_pods(node)
        && facts
            .node(&name)
            .is_marked(|markers| markers.finished && !markers.stopped)
        && failure.is_none_or(|failure| failure.attempts < DISCARD_ATTEMPTS);
    match keeps_pods {
        true => Step::DiscardMember { node: name },
        false => Step::Reset { node: name },
    }
}

/// Whether the node is in service, although it may not count as joined, for example while its load balancer's backends change. Only an
/// update may change what is installed on it. A node that has just become a load balancer still needs its package.
fn keeps_installation(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> bool {
    let known = facts.node(&node.name);
    let balances = health::has_balanced(facts, node);
    let earlier = desired.update.installed_earlier.contains(&node.name);
    let has_role = node.balancer && !desired.services.implied_balancers;
    known.is_marked(|it| match (it.finished || it.worker, has_role) {
        (true, true) => balances,
        (true, false) => earlier,
        (false, true) => earlier && balances && !node.is_server() && !node.worker,
        (false, false) => false,
    })
}

/// A node gets its files before anything starts on it. Once it has joined, an update changes them.
fn files_step(desired: &DesiredState, node: &DesiredNode, markers: &Markers) -> Option<Step> {
    let wanted = desired.update.files.get(&node.name)?;
    let node = node.name.clone();
    (!markers.finished && !markers.worker && markers.files != *wanted)
        .then_some(Step::WriteFiles { node })
}

fn preflight_done(facts: &Facts, node: &DesiredNode) -> bool {
    is_provisioning(facts, node) || passed_preflight(facts, node)
}

/// The preflight checks, and then the installation.
fn install_step(facts: &Facts, node: &DesiredNode, shared: &Shared<'_>) -> Option<Step> {
    let name = node.name.clone();
    if preflight_done(facts, node) {
        return (shared.gate == Gate::Open).then_some(Step::Install {
            node: name,
            images_only: false,
        });
    }
    let failed = !facts.node(&name).preflight_fatal.is_empty();
    (!failed).then_some(Step::Preflight { node: name })
}

/// An unfinished control plane whose etcd was started, stays down, and cannot be dropped as a learner. Waiting for it would reveal
/// nothing. The finish step applies a corrected configuration, or fails with the reason why etcd does not run.
fn is_stalled(cx: Inputs<'_>, node: &DesiredNode) -> bool {
    let facts = cx.facts;
    let known = facts.node(&node.name);
    let Some(markers) = known.markers.known().filter(|it| !it.finished) else {
        return false;
    };
    let has_lasted = |since| cx.now.since(since) >= JOINER_DOWN_MS;
    let down = known.etcd_down_since.is_some_and(has_lasted);
    let change = facts
        .membership_lock
        .as_ref()
        .filter(|it| it.node == node.name);
    let joins = change.is_some_and(|it| it.kind == ChangeKind::Join && it.started);
    // The member list is also briefly unknown after each attempt to promote a learner.
    let has_cost_quorum = joins && facts.etcd.unknown_since.is_some_and(has_lasted);
    let votes = match facts.member(&node.peer_url) {
        Some(member) => !member.learner && member.started(),
        // Without its vote there may be no quorum, and so no member list.
        None => {
            facts.etcd.list == MemberList::Unknown
                && (has_cost_quorum || (markers.bootstrapped && !facts.formation.is_formed()))
        }
    };
    cx.desired.runs_static_pods(node) && down && votes
}

fn control_plane_step(
    cx: Inputs<'_>,
    node: &DesiredNode,
    markers: &Markers,
    shared: &Shared<'_>,
) -> Option<Step> {
    let facts = cx.facts;
    let name = &node.name;
    let bootstraps = shared.bootstrap_node.as_ref() == Some(name);
    // The step records the bootstrap node, and keeps any CAs that exist.
    if bootstraps && (!markers.ca || facts.bootstrap_node.is_none()) {
        // A machine that was installed for an earlier cluster skips the installation, so check the gate here too.
        let open = markers.ca || (shared.gate == Gate::Open && facts.may_hold_data.is_empty());
        return open.then(|| Step::CreateCa { node: name.clone() });
    }
    let voter = facts
        .member(&node.peer_url)
        .is_some_and(|m| !m.learner && m.started());
    if voter || is_stalled(cx, node) {
        return (!markers.finished).then(|| Step::Finish { node: name.clone() });
    }
    // A learner is removed and its node reset before it is prepared again.
    let unlisted = !facts.members().is_empty() && facts.member(&node.peer_url).is_none();
    if bootstraps || (markers.prepared && !(markers.outdated && unlisted)) {
        return None; // the membership change comes next
    }
    // The member list is briefly unknown after each change. That must not turn the bootstrap node into a joiner.
    if (markers.finished || markers.bootstrapped) && facts.members().is_empty() {
        return None;
    }
    let from = ca_source(facts, cx.desired)?;
    Some(Step::Prepare {
        node: name.clone(),
        from,
    })
}

/// A node that can provide the cluster's CAs.
fn ca_source(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    let has_cas = |name: &NodeName| {
        let known = facts.node(name);
        let is_remote = desired
            .node(name)
            .is_some_and(|it| it.etcd == EtcdPlacement::Remote);
        known.connected && known.is_marked(|m| m.ca || m.finished) && !is_remote
    };
    let stays = |name: &NodeName| has_cas(name) && !desired.is_being_removed(name);
    let bootstrap_node = facts.bootstrap_node.clone().filter(stays);
    bootstrap_node
        .or_else(|| facts.nodes.keys().find(|name| stays(name)).cloned())
        .or_else(|| facts.nodes.keys().find(|name| has_cas(name)).cloned())
}

fn joins_via(facts: &Facts, desired: &DesiredState) -> Option<NodeName> {
    let via = api_control_plane(facts, desired).filter(|_| endpoint_serves(facts, desired));
    // A joining node takes its address from cluster-info.
    let switched = |it: &ObjectFacts| it.kubeadm == desired.node_endpoint().to_string();
    via.filter(|_| !objects::uploads_config(facts, desired))
        .filter(|_| !desired.switching_nodes || facts.objects.known().is_some_and(switched))
}

fn endpoint_serves(facts: &Facts, desired: &DesiredState) -> bool {
    let is_virtual = desired.virtual_ip.as_ref() == Some(&desired.endpoint.address.host);
    let direct = desired.control_plane_at(&desired.endpoint.address);
    match desired.balancing {
        _ if desired.node_local || direct.is_some() => true,
        Balancing::Managed if is_virtual => virtual_ip::holders(facts, desired)
            .iter()
            .any(|it| health::forwards(facts, it)),
        Balancing::Managed => desired.balancers().any(|it| health::forwards(facts, it)),
        Balancing::None | Balancing::External => api_control_plane(facts, desired).is_some(),
    }
}

/// Whether the node is installed and claimed by this cluster. An installation left by another cluster needs new preflight checks.
fn is_provisioning(facts: &Facts, node: &DesiredNode) -> bool {
    facts.node(&node.name).is_marked(|markers| markers.claimed) && installed(facts, node)
}

fn passed_preflight(facts: &Facts, node: &DesiredNode) -> bool {
    facts
        .node(&node.name)
        .is_marked(|m| m.preflight == node.markers.preflight)
}
