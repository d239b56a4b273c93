//! Compares a new cluster file with the current one. Changes that `apply` cannot make are rejected with the command that can.

use super::address::host_port;
use super::kubeadm::managed;
use super::{Spec, SpecNode, subnets};
use quorate_proto::kubeadm::documents::parse;
use quorate_proto::v1::{ClusterConfig, Code, Distribution, NodeConfig, Problem};
use std::collections::BTreeSet;

pub fn refusals(old: &Spec, new: &Spec) -> Vec<Problem> {
    let nodes = old.nodes.iter();
    let mut refusals: Vec<Problem> = nodes.flat_map(|node| of_node(old, new, node)).collect();
    refusals.extend(of_cluster(&old.cluster, &new.cluster));
    if old.has_external_etcd() != new.has_external_etcd()
        && old.distribution() == new.distribution()
    {
        let topology = |it: &Spec| {
            if it.has_external_etcd() {
                "external"
            } else {
                "stacked"
            }
        };
        refusals.push(fixed("etcd topology", topology(old), topology(new), "keep the nodes with the role etcd as they are, or create a new cluster with another name"));
    }
    refusals
}

/// The refusal of a change to the virtual IP that is the endpoint.
pub fn virtual_ip(old: &Spec, new: &Spec) -> Option<Problem> {
    let ip = old.virtual_ip.as_ref()?;
    let is_endpoint = old.cluster.endpoint.iter().any(|it| it.host == *ip);
    (is_endpoint && old.virtual_ip != new.virtual_ip).then(|| {
        fixed(
            "loadBalancer.virtualIP",
            ip,
            new.virtual_ip.as_deref().unwrap_or_default(),
            "it is the cluster's endpoint, so move the endpoint first, for example to a load balancer's own address: quorate endpoint rotate --cluster NAME HOST:PORT",
        )
    })
}

fn of_node(old: &Spec, new: &Spec, node: &SpecNode) -> Vec<Problem> {
    let name = &node.config.name;
    let Some(desired) = new.node(name) else {
        let what = format!("{name} is part of the cluster but missing from the file");
        let next = format!(
            "add it back, or remove it explicitly: quorate node remove {name}\nto get the file with the current nodes: quorate cluster export {}",
            old.cluster.name
        );
        let problem = Problem::new(Code::RefusedOmission, what).at("cluster file, nodes");
        return vec![
            problem
                .because("apply never removes a node that is omitted from the file")
                .next(next),
        ];
    };
    let mut refusals = Vec::new();
    if desired.config.address != node.config.address {
        refusals.push(changed_address(&node.config, &desired.config));
    }
    let roles = |it: &SpecNode| (it.config.member, it.config.worker, it.config.etcd);
    if roles(desired) != roles(node) {
        refusals.push(fixed(
            &format!("role of {name}"),
            role(old, node),
            role(new, desired),
            "remove the node and add it again with its new role",
        ));
    }
    refusals
}

/// A warning for each existing node that gets another provider ID. After a replacement or a restore, an old file has the wrong one.
pub fn new_provider_ids(old: &Spec, new: &Spec) -> Vec<String> {
    let warning = |node: &SpecNode| {
        let name = &node.config.name;
        let id = &node.config.provider_id;
        (!id.is_empty() && old.node(name)?.config.provider_id != *id).then(|| {
            format!("{name} gets the providerID {id}, and a Node's ID can never change; if the node was replaced or restored, check that this is the new machine's")
        })
    };
    new.nodes.iter().filter_map(warning).collect()
}

/// `node replace --address` follows only the first address, and only once the machine has lost the old one.
pub fn changed_address(old: &NodeConfig, new: &NodeConfig) -> Problem {
    let next = match old.address == new.address {
        true => "remove the node and add it again with its new address".to_owned(),
        false => format!(
            "once the machine has the new address in place of the old one: quorate node replace {} --address {}",
            old.name, new.address
        ),
    };
    fixed(
        &format!("address of {}", old.name),
        &old.address_list(),
        &new.address_list(),
        &next,
    )
}

fn of_cluster(old: &ClusterConfig, new: &ClusterConfig) -> Vec<Problem> {
    let mut refusals = Vec::new();
    if old.distribution != new.distribution {
        refusals.push(fixed(
            "distribution",
            distribution(old),
            distribution(new),
            "create a new cluster with another name",
        ));
    }
    if old.endpoint != new.endpoint {
        let [before, after] = [old, new].map(|cluster| cluster.endpoint.as_ref().map(host_port));
        refusals.push(fixed(
            "endpoint",
            &before.unwrap_or_default(),
            &after.unwrap_or_default(),
            "keep the current endpoint in the file; to change it: quorate endpoint rotate --cluster NAME HOST:PORT",
        ));
    }
    refusals.extend(names(old, new));
    // In a cluster that an earlier release bootstrapped, a kubeadm document may have overridden the file's own field.
    let documents = parse(&old.kubeadm_documents).unwrap_or_default();
    for (field, stored, wanted) in [
        ("podSubnet", &old.pod_subnet, &new.pod_subnet),
        ("serviceSubnet", &old.service_subnet, &new.service_subnet),
        ("dnsDomain", &old.dns_domain, &new.dns_domain),
    ] {
        let overridden = managed::networking(documents.iter().map(|(kind, it)| (*kind, it)), field);
        let actual = overridden.as_ref().unwrap_or(stored);
        if !subnets::are_same(actual, wanted) {
            refusals.push(fixed(
                &format!("kubernetes.{field}"),
                actual,
                wanted,
                "keep the current value; it cannot change after the cluster is bootstrapped",
            ));
        }
    }
    refusals
}

/// The role as written in the file. The load-balancer role can be added and removed, so it is not compared.
fn role(spec: &Spec, node: &SpecNode) -> &'static str {
    match (node.config.member, node.config.worker) {
        (true, true) => "control-plane, worker",
        (true, false) => spec.member_role().as_str(),
        (false, true) => "worker",
        (false, false) if node.config.etcd => "etcd",
        (false, false) => "load-balancer",
    }
}

fn distribution(cluster: &ClusterConfig) -> &'static str {
    match cluster.distribution() {
        Distribution::Kubeadm => "kubeadm",
        Distribution::Etcd => "etcd",
        Distribution::Unspecified => "unknown",
    }
}

/// `apply` would change the SANs only on nodes that join later, so the change needs its own command.
fn names(old: &ClusterConfig, new: &ClusterConfig) -> Option<Problem> {
    let set = |it: &ClusterConfig| it.extra_names.iter().cloned().collect::<BTreeSet<_>>();
    let before = set(old);
    let after = set(new);
    let words = |verb: &str, names: &BTreeSet<String>, without: &BTreeSet<String>| {
        let names = names.difference(without);
        names
            .map(|it| format!(" --{verb} {it}"))
            .collect::<String>()
    };
    let change = words("add", &after, &before) + &words("drop", &before, &after);
    (!change.is_empty()).then(|| {
        let text = |names: &BTreeSet<String>| names.iter().cloned().collect::<Vec<_>>().join(", ");
        fixed(
            "certificateNames",
            &text(&before),
            &text(&after),
            &format!(
                "quorate certificates set-names --cluster {}{change}; then apply the file",
                old.name
            ),
        )
    })
}

fn fixed(what: &str, old: &str, new: &str, next: &str) -> Problem {
    Problem::new(
        Code::RefusedChange,
        format!("the {what} cannot be changed from {old:?} to {new:?} by apply"),
    )
    .at(format!("cluster file, {what}"))
    .next(next)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(role: &str) -> Spec {
        let text = format!(
            "name: c\ndistribution: kubeadm\nversion: v1.33.13\nnodes:\n\
             - {{name: cp1, address: 10.0.0.1, roles: [control-plane]}}\n\
             - {{name: n2, address: 10.0.0.2, roles: [{role}]}}\n"
        );
        crate::resolve::valid(&text)
    }

    #[test]
    fn a_role_change_is_rejected_with_both_roles() {
        let refused = refusals(&with("worker"), &with("control-plane"));
        let said: Vec<&str> = refused.iter().map(|it| it.what.as_str()).collect();
        let expected =
            r#"the role of n2 cannot be changed from "worker" to "control-plane" by apply"#;
        assert_eq!(said, [expected]);
    }

    #[test]
    fn only_a_new_first_address_is_followed_by_a_replacement() {
        let node = |address: &str, secondary_address: &str| NodeConfig {
            name: "n2".to_owned(),
            address: address.to_owned(),
            secondary_address: secondary_address.to_owned(),
            ..NodeConfig::default()
        };
        let old = node("10.0.0.2", "fd00::2");
        let next = changed_address(&old, &node("10.0.0.57", "fd00::2")).next;
        assert!(next.ends_with("quorate node replace n2 --address 10.0.0.57"));
        let next = changed_address(&old, &node("10.0.0.2", "fd00::57")).next;
        assert!(next.starts_with("remove the node"));
    }
}
