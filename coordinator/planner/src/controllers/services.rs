//! Gives LoadBalancer Services their ports on the managed load balancers, writes their status, and keeps the certificate's Secrets.
//!
//! ```text
//!   a Service is listed ─> its ports are stored ─> the load balancers get their frontends ─> its status gets their address
//! ```

pub mod access;
#[cfg(test)]
mod tests;

use super::{objects, virtual_ip};
use crate::model::{
    BalancerFacts, CertificateSecret, DesiredNode, DesiredState, Inputs, NodeName, PortConflict,
    PortRefusal, Protocol, PublishedService, Publishing, Service, ServiceFacts, ServiceOwner,
    ServicePort, ServiceStatus, ServiceUpdate, Step,
};
use std::collections::BTreeMap;

/// Each load balancer checks each node once a second for each of them.
pub const MAX_PORTS: usize = 200;
/// How long a port that was refused to a Service stays free after the program that had it has stopped.
const HOST_PORT_KEPT_MS: u64 = 5 * 60_000;
/// Keeps an order small. The rest follows in the next one.
const MAX_UPDATES: usize = 50;

/// What the load balancers should publish. `None` while the Services, or the ports in use on a load balancer, are unknown.
///
/// A port stays with the Service that has it. A free one goes to the oldest Service that asks for it.
pub fn publish<'a>(cx: Inputs<'a>) -> Option<Vec<PublishedService>> {
    let listing = cx.facts.services.known()?;
    let mut allocation = Allocation::new(cx, listing)?;
    let mut services = Vec::from_iter(&listing.services);
    services.sort_by_key(|service| (service.created_unix, &service.name));
    let entry = |service: &'a Service| {
        let mut entry = PublishedService {
            name: service.name.clone(),
            uid: service.uid.clone(),
            ..PublishedService::default()
        };
        if !is_ours(cx, listing, service) {
            return (service.status != ServiceStatus::default()).then_some(entry);
        }
        entry.route = service.route.clone().unwrap_or_default();
        for wanted in &service.ports {
            let port = wanted.port;
            match allocation.grant(service, wanted) {
                Ok(node_port) => drop(entry.ports.insert(port, node_port)),
                Err(reason) => entry.refusals.push(PortRefusal { port, reason }),
            }
        }
        Some(entry)
    };
    Some(services.into_iter().filter_map(entry).collect())
}

/// Whether the stored ports may go to the load balancers. Those of an adopted cluster or a restored coordinator are not the present ones
/// until the Services have been listed. An operation takes its nodes out of the frontends even without the API.
pub fn are_known(cx: Inputs<'_>) -> bool {
    let desired = cx.desired;
    publish(cx).is_some() || (desired.operation.is_some() && !desired.services.published.is_empty())
}

/// A controller that arrives later takes no Service's ports away until it has taken that Service.
fn is_ours(cx: Inputs<'_>, listing: &ServiceFacts, service: &Service) -> bool {
    let has_ports = || entry_of(cx, service).is_some_and(|entry| !entry.ports.is_empty());
    match (cx.desired.services.publishing, service.owner) {
        (Publishing::Off, _) | (_, ServiceOwner::Other) => false,
        (_, ServiceOwner::Quorate) => true,
        (Publishing::OwnClass, ServiceOwner::Unclaimed) => false,
        (Publishing::All, ServiceOwner::Unclaimed) => {
            listing.other_controller.is_none() || has_ports()
        }
    }
}

fn entry_of<'a>(cx: Inputs<'a>, service: &Service) -> Option<&'a PublishedService> {
    let mut published = cx.desired.services.published.iter();
    published.find(|entry| entry.uid == service.uid)
}

struct Allocation<'a> {
    cx: Inputs<'a>,
    holders: BTreeMap<u16, &'a Service>,
    host_ports: BTreeMap<u16, &'a NodeName>,
}

impl<'a> Allocation<'a> {
    fn new(cx: Inputs<'a>, listing: &'a ServiceFacts) -> Option<Self> {
        let mut host_ports = BTreeMap::new();
        for (node, balancer) in connected_balancers(cx) {
            for port in &balancer?.host_ports {
                host_ports.entry(*port).or_insert(&node.name);
            }
        }
        // One that has yet to be configured reports no ports. While another does, it leaves out what it cannot have.
        let is_configured =
            |(_, it): (_, Option<&BalancerFacts>)| it.is_some_and(|it| it.publishes);
        if cx.desired.services.publishing != Publishing::Off
            && !connected_balancers(cx).any(is_configured)
        {
            return None;
        }
        let mut holders = BTreeMap::new();
        for service in listing
            .services
            .iter()
            .filter(|it| is_ours(cx, listing, it))
        {
            let held = entry_of(cx, service);
            let kept = service.ports.iter().filter(|wanted| {
                wanted.protocol == Protocol::Tcp
                    && held.is_some_and(|entry| entry.ports.contains_key(&wanted.port))
            });
            holders.extend(kept.map(|it| (it.port, service)));
        }
        Some(Allocation {
            cx,
            holders,
            host_ports,
        })
    }

    /// Grants the `wanted` port of the load balancers to the Service, and returns the node port behind it.
    fn grant(&mut self, service: &'a Service, wanted: &ServicePort) -> Result<u16, PortConflict> {
        let desired = &self.cx.desired.services;
        let port = wanted.port;
        if wanted.protocol != Protocol::Tcp {
            return Err(PortConflict::Protocol(wanted.protocol));
        }
        if let Some(purpose) = desired.reserved_ports.get(&port) {
            return Err(PortConflict::Reserved(purpose.clone()));
        }
        service.route.as_ref().ok_or(PortConflict::SourceRanges)?;
        let node_port = wanted.node_port.ok_or(PortConflict::NoNodePort)?;
        match self.holders.get(&port) {
            Some(holder) if holder.uid == service.uid => return Ok(node_port),
            Some(holder) => return Err(PortConflict::Service(holder.name.clone())),
            None => {}
        }
        if desired.node_ports.iter().any(|it| it.contains(&port)) {
            return Err(PortConflict::NodePortRange);
        }
        if let Some(traefik) = desired
            .traefik
            .as_ref()
            .filter(|it| it.ports.contains(&port))
            && traefik.service != service.name
        {
            return Err(PortConflict::Service(traefik.service.clone()));
        }
        self.check_host(service, port)?;
        if self.holders.len() >= MAX_PORTS {
            return Err(PortConflict::TooMany);
        }
        self.holders.insert(port, service);
        Ok(node_port)
    }

    /// A program that restarts, or whose machine does, must find its port free again.
    fn check_host(&self, service: &Service, port: u16) -> Result<(), PortConflict> {
        let used_on = |node: &NodeName, free_since| {
            let node = node.clone();
            Err(PortConflict::Host { node, free_since })
        };
        if let Some(node) = self.host_ports.get(&port) {
            return used_on(node, None);
        }
        let cx = self.cx;
        let mut earlier = entry_of(cx, service)
            .into_iter()
            .flat_map(|it| &it.refusals);
        let earlier = earlier.find(|refusal| refusal.port == port);
        let Some(PortConflict::Host { node, free_since }) = earlier.map(|it| &it.reason) else {
            return Ok(());
        };
        let is_balancer = cx.desired.balancers().any(|it| it.name == *node);
        match free_since {
            _ if !is_balancer => Ok(()),
            _ if !cx.facts.node(node).connected => used_on(node, None),
            None => used_on(node, Some(cx.now)),
            Some(since) if cx.now.since(*since) < HOST_PORT_KEPT_MS => used_on(node, *free_since),
            Some(_) => Ok(()),
        }
    }
}

fn connected_balancers(
    cx: Inputs<'_>,
) -> impl Iterator<Item = (&DesiredNode, Option<&BalancerFacts>)> {
    cx.desired.balancers().filter_map(move |node| {
        let known = cx.facts.node(&node.name);
        known.connected.then(|| (node, known.balancer.known()))
    })
}

/// Where visitors reach the published ports: the virtual IP, or else each load balancer.
pub fn addresses(desired: &DesiredState) -> Vec<String> {
    let staying = desired
        .balancers()
        .filter(|node| !desired.is_being_removed(&node.name));
    match &desired.virtual_ip {
        Some(address) => vec![address.clone()],
        None => staying.map(|node| node.address.clone()).collect(),
    }
}

pub fn steps(cx: Inputs<'_>) -> Vec<Step> {
    let Some(listing) = cx.facts.services.known() else {
        return Vec::new();
    };
    let via = || listing.via.clone();
    let updates = updates(cx, listing);
    let namespaces = outdated_secrets(cx, listing);
    let steps = [
        (!updates.is_empty()).then(|| Step::UpdateServices {
            via: via(),
            updates,
        }),
        (!namespaces.is_empty()).then(|| Step::WriteCertificate {
            via: via(),
            namespaces,
        }),
        is_traefik_outdated(cx, listing).then(|| Step::FitTraefik { via: via() }),
    ];
    steps.into_iter().flatten().collect()
}

/// An address in a status promises that it answers, so nothing is written while a load balancer lacks a frontend.
fn updates(cx: Inputs<'_>, listing: &ServiceFacts) -> Vec<ServiceUpdate> {
    let is_behind = |balancer: &BalancerFacts| {
        balancer.running && (!balancer.current || balancer.stale_services)
    };
    let balancers = || connected_balancers(cx).map(|(_, balancer)| balancer);
    let is_served = balancers().flatten().any(|it| it.running)
        && !balancers().any(|balancer| balancer.is_none_or(is_behind))
        && (cx.desired.virtual_ip.is_none()
            || !virtual_ip::holders(cx.facts, cx.desired).is_empty());
    let update = |service: &Service| {
        let entry = entry_of(cx, service)?;
        let status = ServiceStatus {
            addresses: match entry.ports.is_empty() {
                true => Vec::new(),
                false => addresses(cx.desired),
            },
            ports: entry.ports.keys().copied().collect(),
            refusals: entry.refusals.iter().map(ToString::to_string).collect(),
        };
        let is_contested =
            service.owner != ServiceOwner::Quorate && listing.other_controller.is_some();
        let may_write = entry.ports.is_empty() || (is_served && !is_contested);
        (may_write && status != service.status).then(|| ServiceUpdate {
            name: service.name.clone(),
            uid: service.uid.clone(),
            status,
        })
    };
    let updates = listing.services.iter().filter_map(update);
    updates.take(MAX_UPDATES).collect()
}

/// Nodes join and leave without an apply. Add-ons that are about to be applied bring their own layout.
fn is_traefik_outdated(cx: Inputs<'_>, listing: &ServiceFacts) -> bool {
    let wanted = cx.desired.services.traefik.as_ref();
    let layouts = wanted.zip(listing.traefik_layout.as_ref());
    layouts.is_some_and(|(wanted, present)| wanted.layout != *present)
        && !objects::lacks_addons(cx.facts, cx.desired)
}

fn outdated_secrets(cx: Inputs<'_>, listing: &ServiceFacts) -> Vec<String> {
    let Some(wanted) = &cx.desired.services.certificate else {
        return Vec::new();
    };
    let is_outdated = |namespace: &&String| match listing.secrets.get(*namespace) {
        Some(CertificateSecret::Absent) => true,
        Some(CertificateSecret::Ours(digest)) => *digest != wanted.digest,
        Some(CertificateSecret::Foreign) | None => false,
    };
    wanted
        .namespaces
        .iter()
        .filter(is_outdated)
        .cloned()
        .collect()
}
