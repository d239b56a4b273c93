//! Orders the start of keepalived on the load balancers, and verifies that the network carries the virtual IP.

use crate::model::{DesiredNode, DesiredState, Facts, NodeName, Step, VirtualIpState};

pub fn holders<'a>(facts: &Facts, desired: &'a DesiredState) -> Vec<&'a DesiredNode> {
    let holds =
        |node: &&DesiredNode| facts.node(&node.name).virtual_ip() == Some(VirtualIpState::Holder);
    desired.balancers().filter(holds).collect()
}

/// Whether a new keepalived must wait for the running ones to list it as a peer. It would otherwise hear no peer, and take the address.
pub fn awaits_peers(facts: &Facts, desired: &DesiredState, node: &DesiredNode) -> bool {
    let is_outdated = |peer: &DesiredNode| {
        let known = facts.node(&peer.name);
        let balancer = known.balancer.known();
        let outdated =
            balancer.is_none_or(|it| it.virtual_ip != VirtualIpState::Off && !it.current);
        known.connected && outdated && facts.failed(&peer.name).is_none()
    };
    desired.virtual_ip.is_some()
        && facts.node(&node.name).virtual_ip() == Some(VirtualIpState::Off)
        && desired.balancers().any(is_outdated)
}

/// The control planes and load balancers that have yet to reach the address in this apply. A probe proves nothing while several load
/// balancers hold the address, so it is repeated, and then fails.
pub fn unproven<'a>(
    facts: &'a Facts,
    desired: &'a DesiredState,
) -> impl Iterator<Item = &'a NodeName> {
    let verify = facts.verify_balancer && desired.virtual_ip.is_some();
    let split = verify && holders(facts, desired).len() > 1;
    let callers = desired
        .nodes
        .central()
        .filter(|it| it.control_plane || it.balancer);
    let names = callers.map(|node| &node.name);
    names.filter(move |name| verify && (split || !facts.probed.contains(name)))
}

/// The probes start as soon as keepalived runs everywhere, because nodes that depend on the address would fail with less to say.
pub fn verification(facts: &Facts, desired: &DesiredState) -> Vec<Step> {
    let runs = |node: &DesiredNode| facts.node(&node.name).runs_keepalived();
    let connected = |name: &&NodeName| facts.node(name).connected;
    let mut balancers = desired
        .balancers()
        .filter(|it| connected(&&it.name))
        .peekable();
    if balancers.peek().is_none() || !balancers.all(runs) {
        return Vec::new();
    }
    let nodes = unproven(facts, desired).filter(connected).cloned();
    nodes.map(|node| Step::ProbeVirtualIp { node }).collect()
}
