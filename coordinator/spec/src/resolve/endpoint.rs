//! Resolves the cluster endpoint and validates the load balancer's ports.

use super::{Resolver, STATS_PORT, SpecFrontend, SpecNode};
use crate::addon_ports;
use crate::address;
use crate::file::{self, Mode};
use crate::syntax::is_reserved;
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::ports;
use quorate_proto::v1::{Distribution, Endpoint, Manifest, NodeConfig};
use std::collections::BTreeSet;
use std::net::IpAddr;

impl Resolver<'_> {
    pub(super) fn endpoint(&mut self, nodes: &[SpecNode], virtual_ip: Option<&str>) -> Endpoint {
        let port = self.file.distribution.server_port();
        if let Some(text) = &self.file.endpoint {
            return address::parse_endpoint(text, port).unwrap_or_else(|error| {
                self.report("endpoint", error);
                Endpoint::default()
            });
        }
        let host = super::default_host(nodes.iter(), self.file.load_balancer.mode, virtual_ip);
        Endpoint::new(host.unwrap_or_default(), port.into())
    }

    pub(super) fn stats_addresses(&mut self) -> Vec<String> {
        let mut addresses = BTreeSet::new();
        for text in &self.file.load_balancer.stats_address {
            match text.trim().parse::<IpAddr>() {
                Ok(address) => drop(addresses.insert(address.to_canonical())),
                Err(_) => self.report(
                    "loadBalancer.statsAddress",
                    format!("{text:?} is not an IP address; write an address of a load balancer without a port, or 0.0.0.0 for all of them"),
                ),
            }
        }
        addresses.iter().map(IpAddr::to_string).collect()
    }

    pub(super) fn check_ports(&mut self, nodes: &[SpecNode], endpoint: &Endpoint) {
        // In another mode, the load balancers are there only for Services.
        let serves_api = self.file.load_balancer.mode == Mode::Managed;
        let has_balancers = nodes.iter().any(|node| node.config.load_balancer);
        let api = (serves_api || !has_balancers).then_some(endpoint.port);
        let mut ports = BTreeSet::from_iter(api);
        let stats = self.file.load_balancer.stats_port.unwrap_or(STATS_PORT);
        if (serves_api || has_balancers) && !ports.insert(stats.into()) {
            self.report(
                "loadBalancer.statsPort",
                format!("port {stats} is already used by the endpoint"),
            );
        }
        for frontend in &self.file.load_balancer.frontends {
            self.check_frontend(frontend);
            if frontend.port == 0 || !ports.insert(frontend.port.into()) {
                self.report(
                    "loadBalancer.frontends",
                    format!(
                        "port {} of frontend {} is 0 or already in use",
                        frontend.port, frontend.name
                    ),
                );
            }
        }
        let frontends = self.file.load_balancer.frontends.iter();
        let frontends = frontends.map(|it| ("loadBalancer.frontends", u32::from(it.port)));
        let others = api.map(|port| ("endpoint", port)).into_iter();
        let others = others.chain([("loadBalancer.statsPort", u32::from(stats))]);
        self.check_traefik_ports(&Vec::from_iter(others.chain(frontends)));
        // While the endpoint is a control plane's own server, no load balancer on a control plane listens on that port.
        let is_server =
            |node: &SpecNode| node.config.member && node.config.address == endpoint.host;
        let direct = endpoint.port == u32::from(self.file.distribution.server_port())
            && self.file.endpoint.is_some()
            && nodes.iter().any(is_server);
        let balancers = nodes.iter().map(|node| &node.config);
        for node in balancers.filter(|node| node.load_balancer) {
            let listens = serves_api && !(direct && node.member);
            self.check_balancer_ports(node, listens.then_some(endpoint.port), stats);
        }
    }

    pub(super) fn check_addon_ports(&mut self, nodes: &[SpecNode], manifests: &[Manifest]) {
        let has_both = |node: &NodeConfig| node.load_balancer && (node.member || node.worker);
        let Some((port, addon)) = addon_ports::of_flannel(manifests)
            .filter(|_| nodes.iter().any(|node| has_both(&node.config)))
        else {
            return;
        };
        let balancer = &self.file.load_balancer;
        let stats = balancer.stats_port.unwrap_or(STATS_PORT);
        let frontends = balancer.frontends.iter();
        let frontends = frontends.map(|it| ("loadBalancer.frontends", it.port));
        let mut listens = frontends.chain([("loadBalancer.statsPort", stats)]);
        if let Some((field, _)) = listens.find(|it| it.1 == port) {
            self.report(field, format!("Flannel has port {port} on every node, in the add-on {addon}. Choose another port"));
        }
    }

    /// Finds ports that conflict with the node's other roles, and frontends that would forward to the load balancer itself.
    fn check_balancer_ports(&mut self, node: &NodeConfig, endpoint: Option<u32>, stats: u16) {
        const FRONTENDS: &str = "loadBalancer.frontends";
        let frontends = self.frontends();
        let own = endpoint.map(|port| ("endpoint", port)).into_iter();
        let own = own.chain([("loadBalancer.statsPort", u32::from(stats))]);
        let extra = frontends.iter().map(|it| (FRONTENDS, u32::from(it.port)));
        let listens: Vec<(&str, u32)> = own.chain(extra).collect();

        let mut taken = match node.etcd {
            true => ports::for_roles(Distribution::Etcd, true, false),
            false => ports::for_roles(self.distribution(), node.member, node.worker),
        };
        if self.file.load_balancer.node_local && (node.member || node.worker) {
            taken.insert(LOCAL_PROXY.1, "the node-local proxy");
        }
        for (port, purpose) in taken {
            for (field, _) in listens.iter().filter(|(_, it)| *it == u32::from(port)) {
                let name = &node.name;
                self.report(field, format!("port {port} conflicts with another role of load balancer {name}: {purpose}. Choose another port or another machine"));
            }
        }
        for frontend in frontends.iter().filter(|it| it.leads_to(node)) {
            let port = frontend.backend_port;
            if listens.iter().any(|(_, it)| *it == u32::from(port)) {
                let to = &frontend.name;
                let name = &node.name;
                self.report(FRONTENDS, format!("frontend {to} forwards to port {port} on {name}, where the load balancer itself listens: set backendPort to a free port"));
            }
        }
    }

    /// The agent makes the same checks, but only when the cluster is already partly bootstrapped.
    fn check_frontend(&mut self, frontend: &file::Frontend) {
        const FIELD: &str = "loadBalancer.frontends";
        self.check_name(FIELD, &frontend.name);
        let name = &frontend.name;
        let all = self.file.load_balancer.frontends.iter();
        if all.filter(|twin| twin.name == *name).count() > 1 {
            self.report(
                FIELD,
                format!("the frontend name {name} is used more than once"),
            );
        }
        if is_reserved(name) || !name.bytes().any(|b| b.is_ascii_lowercase()) {
            self.report(
                FIELD,
                format!("{name:?} is not a valid frontend name: it is reserved by quorate or contains no letter"),
            );
        }
        if frontend.backend_port == Some(0) {
            self.report(FIELD, format!("the backendPort of {name} must not be 0"));
        }
    }

    pub(super) fn frontends(&self) -> Vec<SpecFrontend> {
        self.file
            .load_balancer
            .frontends
            .iter()
            .map(|f| SpecFrontend {
                name: f.name.clone(),
                port: f.port,
                backend_port: f.backend_port.unwrap_or(f.port),
                to: f.to,
            })
            .collect()
    }
}
