//! Decides who may use the node ports of the published Services, and which addresses Traefik takes for the load balancers.

use super::is_ours;
use crate::controllers::objects;
use crate::model::{Inputs, NodePortRules, PodNetworkSources, Protocol, RestrictedPort};

/// `None` while the Services are unknown. A port that the load balancers refuse still has its node port, so it is covered too.
pub fn node_port_rules(cx: Inputs<'_>) -> Option<NodePortRules> {
    let listing = cx.facts.services.known()?;
    let mut rules = NodePortRules::default();
    for service in listing
        .services
        .iter()
        .filter(|it| is_ours(cx, listing, it))
    {
        let source_ranges = match &service.route {
            // Ranges that cannot be read admit no one.
            None => Some(&[][..]),
            Some(route) => Some(&route.source_ranges[..]).filter(|ranges| !ranges.is_empty()),
        };
        let has_header = service.route.as_ref().is_some_and(|it| it.proxy_protocol);
        for port in &service.ports {
            let Some(node_port) = port.node_port else {
                continue;
            };
            rules
                .restricted
                .extend(source_ranges.map(|ranges| RestrictedPort {
                    protocol: port.protocol,
                    node_port,
                    source_ranges: ranges.to_vec(),
                }));
            if has_header && port.protocol == Protocol::Tcp {
                rules.proxy_ports.insert(node_port);
            }
        }
    }
    Some(rules)
}

/// The sources to store for Traefik. `None` until it runs, because only then the pod network has given the machines their addresses, and until
/// each load balancer has reported once.
///
/// An address that is missing stays until a new one appears, because a machine that has rebooted gets it back only with its first pod.
pub fn pod_network_sources(cx: Inputs<'_>) -> Option<PodNetworkSources> {
    let traefik = cx.desired.services.traefik.as_ref();
    let stored = traefik.filter(|it| it.may_replace_pods)?.sources.as_ref();
    cx.facts.services.known()?.traefik_layout.as_ref()?;
    if objects::lacks_addons(cx.facts, cx.desired) {
        return None;
    }
    let mut sources = PodNetworkSources::new();
    let balancers = cx.desired.balancers();
    for node in balancers.filter(|node| node.control_plane || node.worker) {
        let balancer = cx.facts.node(&node.name).balancer.known();
        let reported = balancer.and_then(|it| it.pod_network.as_ref());
        let earlier = stored.map(|all| all.get(&node.name.0).cloned().unwrap_or_default());
        let addresses = match (reported, earlier) {
            (Some(reported), Some(earlier)) if reported.is_subset(&earlier) => earlier,
            (Some(reported), _) => reported.clone(),
            (None, earlier) => earlier?,
        };
        sources.insert(node.name.0.clone(), addresses);
    }
    Some(sources)
}
