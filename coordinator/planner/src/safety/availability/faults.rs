//! The faults of the virtual IP and of the node-local proxies.

use crate::health;
use crate::model::{DesiredNode, DesiredState, Facts, NodeName, VirtualIpState};

#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// Every load balancer reports that it does not hold the virtual IP.
    NoHolder,
    /// No load balancer that reports holds the virtual IP, but a silent one may.
    HolderUnknown,
    SeveralHolders(Vec<NodeName>),
    KeepalivedDown(Vec<NodeName>),
    LocalProxiesDown(Vec<NodeName>),
}

pub fn faults(facts: &Facts, desired: &DesiredState) -> Vec<Fault> {
    let mut faults = Vec::new();
    if desired.virtual_ip.is_some() {
        let holders = balancers_in(facts, desired, Some(VirtualIpState::Holder));
        match holders.len() {
            0 if balancers_in(facts, desired, None).is_empty() => faults.push(Fault::NoHolder),
            0 => faults.push(Fault::HolderUnknown),
            1 => {}
            _ => faults.push(Fault::SeveralHolders(holders)),
        }
        let off = balancers_in(facts, desired, Some(VirtualIpState::Off));
        if !off.is_empty() {
            faults.push(Fault::KeepalivedDown(off));
        }
    }
    if desired.node_local {
        let down = desired.nodes.iter().filter(|it| lacks_proxy(facts, it));
        let down: Vec<NodeName> = down.map(|it| it.name.clone()).collect();
        if !down.is_empty() {
            faults.push(Fault::LocalProxiesDown(down));
        }
    }
    faults
}

/// The load balancers in this state. `None` selects those whose state is unknown.
pub fn balancers_in(
    facts: &Facts,
    desired: &DesiredState,
    state: Option<VirtualIpState>,
) -> Vec<NodeName> {
    let names = desired.balancers().map(|it| &it.name);
    names
        .filter(|name| facts.node(name).virtual_ip() == state)
        .cloned()
        .collect()
}

fn lacks_proxy(facts: &Facts, node: &DesiredNode) -> bool {
    let proxy = facts.node(&node.name).proxy();
    let runs = proxy.is_some_and(|proxy| proxy.running);
    !runs && node.runs_workloads() && health::joined(facts, node)
}
