//! Decides which names a kubelet's serving certificate may have.
//!
//! The cluster's CA also signs the API server's certificate, so a kubelet with one of its names could impersonate it. A kubelet writes its
//! own Node's addresses, and a machine with a join token chooses its name and address, so only the cluster file can grant a name.

use super::documents::parse;
use crate::cidr::{self, IpNet};
use crate::v1::{ApproveServing, ClusterConfig, NodeConfig};
use std::net::IpAddr;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    OfApiServer,
    OfAnotherNode,
    NotListed,
}

/// A name, an address, a subnet, or `*.DOMAIN` for all names below a domain.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Pattern {
    Exact(String),
    Subnet(IpNet),
    Suffix(String),
}

impl Pattern {
    fn of(text: &str) -> Self {
        match (cidr::parse(text), text.strip_prefix('*')) {
            (Some(subnet), _) => Pattern::Subnet(subnet),
            (None, Some(suffix)) => Pattern::Suffix(canonical(suffix)),
            (None, None) => Pattern::Exact(canonical(text)),
        }
    }

    fn matches(&self, name: &str) -> bool {
        match self {
            Pattern::Exact(it) => it == name,
            Pattern::Subnet(it) => name.parse::<IpAddr>().is_ok_and(|ip| it.contains(&ip)),
            Pattern::Suffix(it) => name.ends_with(it.as_str()),
        }
    }
}

fn canonical(name: &str) -> String {
    match name.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().to_string(),
        Err(_) => name.trim_end_matches('.').to_ascii_lowercase(),
    }
}

/// The name and the addresses that the cluster file gives a node.
pub fn own_names(node: &NodeConfig) -> impl Iterator<Item = String> {
    let all = [&node.name, &node.address, &node.secondary_address].into_iter();
    all.filter(|it| !it.is_empty()).map(|it| canonical(it))
}

pub struct KubeletNames<'a> {
    nodes: &'a [NodeConfig],
    api: Vec<Pattern>,
    listed: Vec<Pattern>,
}

impl<'a> KubeletNames<'a> {
    /// `served` has the names in the API server's certificate, if they are known. They may be more than the cluster file has.
    pub fn new(cluster: &ClusterConfig, order: &'a ApproveServing, served: Vec<String>) -> Self {
        // Node-local proxies listen on the loopback address.
        let fixed = [
            "kubernetes",
            "kubernetes.default",
            "*.svc",
            "localhost",
            "127.0.0.0/8",
            "::1",
        ];
        let mut api = served;
        api.extend(fixed.map(str::to_owned));
        api.push(format!("*.svc.{}", cluster.dns_domain));
        api.push(order.virtual_ip.clone());
        api.extend(cluster.service_subnet.split(',').map(str::to_owned));
        api.extend(cluster.endpoint.iter().map(|it| it.host.clone()));
        api.extend_from_slice(&cluster.extra_names);
        for (_, document) in parse(&cluster.kubeadm_documents).unwrap_or_default() {
            let names = document["apiServer"]["certSANs"]
                .as_array()
                .into_iter()
                .flatten();
            api.extend(names.filter_map(|it| it.as_str().map(str::to_owned)));
        }
        KubeletNames {
            nodes: &order.nodes,
            api: api.iter().map(|it| Pattern::of(it)).collect(),
            listed: order
                .further_names
                .iter()
                .map(|it| Pattern::of(it))
                .collect(),
        }
    }

    pub fn refusal(&self, node: &NodeConfig, name: &str) -> Option<Refusal> {
        let name = canonical(name);
        let has = |node: &NodeConfig| own_names(node).any(|it| it == name);
        let is_own = has(node);
        if !is_own && self.nodes.iter().any(has) {
            return Some(Refusal::OfAnotherNode);
        }
        if is_own && node.member {
            return None;
        }
        // Only an entry of its own grants a name of the API server: to a control plane, or to a worker that the name belongs to.
        if self.api.iter().any(|it| it.matches(&name)) {
            let is_granted = (is_own || node.member) && self.listed.contains(&Pattern::Exact(name));
            return (!is_granted).then_some(Refusal::OfApiServer);
        }
        // A wildcard in a certificate would cover the names that are refused above.
        let is_listed = !name.contains('*') && self.listed.iter().any(|it| it.matches(&name));
        (!is_own && !is_listed).then_some(Refusal::NotListed)
    }
}

#[cfg(test)]
mod tests {
    use super::Refusal::{NotListed, OfAnotherNode, OfApiServer};
    use super::*;
    use crate::v1::Endpoint;

    fn node(name: &str, address: &str) -> NodeConfig {
        NodeConfig {
            name: name.into(),
            address: address.into(),
            member: name.starts_with("cp"),
            ..NodeConfig::default()
        }
    }

    fn refusal(node: &NodeConfig, listed: &[&str], name: &str) -> Option<Refusal> {
        let sans = "{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, apiServer: {certSANs: [Own.example, '*.api.example']}}";
        let cluster = ClusterConfig {
            endpoint: Some(Endpoint::new("k8s.example", 6443)),
            extra_names: vec!["extra.example".into()],
            service_subnet: "10.96.0.0/12,fd00:96::/112".into(),
            dns_domain: "cluster.local".into(),
            kubeadm_documents: vec![sans.into()],
            ..ClusterConfig::default()
        };
        let order = ApproveServing {
            nodes: vec![self::node("cp2", "10.0.0.2"), node.clone()],
            further_names: listed.iter().map(|it| (*it).to_owned()).collect(),
            virtual_ip: "10.0.0.50".into(),
        };
        KubeletNames::new(&cluster, &order, vec!["old.example".into()]).refusal(node, name)
    }

    const WIDE: [&str; 5] = ["0.0.0.0/0", "::/0", "*.example", "*.local", "*.svc"];

    #[test]
    fn a_worker_gets_no_name_of_the_api_server() {
        for name in [
            "kubernetes",
            "kubernetes.default",
            "kubernetes.default.svc",
            "Kubernetes.default.svc.cluster.local.",
            "webhook.system.svc",
            "10.96.0.1",
            "::ffff:10.96.0.1",
            "fd00:96::1",
            "localhost",
            "127.0.0.1",
            "10.0.0.50",
            "k8s.example",
            "extra.example",
            "own.example",
            "any.api.example",
            "old.example",
        ] {
            for worker in [
                node("w1", "10.0.0.3"),
                node(name, "10.0.0.3"),
                node("w1", name),
            ] {
                assert_eq!(refusal(&worker, &WIDE, name), Some(OfApiServer), "{name}");
            }
            assert!(
                refusal(&node("w1", "10.0.0.3"), &[name], name).is_some(),
                "{name}"
            );
        }
    }

    #[test]
    fn further_names_must_be_listed_and_belong_to_no_other_node() {
        let worker = node("w1.cluster.local", "fd00:0::3");
        for (name, unlisted, listed) in [
            ("W1.cluster.local", None, None),
            ("fd00::3", None, None),
            ("203.0.113.7", Some(NotListed), None),
            ("ip-10-0-0-3.compute.example", Some(NotListed), None),
            ("*.example", Some(NotListed), Some(NotListed)),
            ("notexample", Some(NotListed), Some(NotListed)),
            ("10.0.0.2", Some(OfAnotherNode), Some(OfAnotherNode)),
            ("cp2", Some(OfAnotherNode), Some(OfAnotherNode)),
        ] {
            assert_eq!(refusal(&worker, &[], name), unlisted, "{name}");
            assert_eq!(refusal(&worker, &WIDE, name), listed, "{name}");
        }
    }

    #[test]
    fn an_entry_of_its_own_grants_a_name_of_the_api_server() {
        let control_plane = node("cp1.api.example", "10.0.0.1");
        assert_eq!(refusal(&control_plane, &[], "cp1.api.example"), None);
        for (node, name) in [
            (control_plane, "10.0.0.50"),
            (node("k8s.example", "10.0.0.3"), "k8s.example"),
        ] {
            assert_eq!(refusal(&node, &WIDE, name), Some(OfApiServer));
            assert_eq!(refusal(&node, &[name], name), None);
        }
    }
}
