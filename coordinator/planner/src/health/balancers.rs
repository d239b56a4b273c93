//! Which control planes the load balancers and node-local proxies forward to.

use crate::model::{BalancerFacts, Inputs, NodeName};

/// The load balancers and local proxies that are known to forward to the API, each with its node.
pub fn forwarding(cx: Inputs<'_>) -> impl Iterator<Item = (&NodeName, &BalancerFacts)> {
    let all = cx.desired.nodes.iter().flat_map(move |node| {
        let known = cx.facts.node(&node.name);
        let balancer = known.balancer.known().filter(|_| node.balancer);
        let proxy = known.proxy();
        balancer.into_iter().chain(proxy).map(|it| (&node.name, it))
    });
    all.filter(|(_, it)| it.running && !it.retired)
}

/// Whether one of them has dropped the control plane.
pub fn has_left(cx: Inputs<'_>, node: &NodeName) -> bool {
    forwarding(cx).any(|(_, it)| !it.members.contains(node))
}

/// Whether all of them list `new`, and one reaches it and has dropped `old`. This stays true while the state of `new` is unknown after
/// each of its steps.
pub fn has_replaced(cx: Inputs<'_>, new: &NodeName, old: &NodeName) -> bool {
    forwarding(cx).all(|(_, proxy)| proxy.members.contains(new))
        && forwarding(cx).any(|(_, proxy)| proxy.up.contains(new) && !proxy.members.contains(old))
}
