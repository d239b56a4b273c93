//! A kubespray inventory, with the variables that the file itself sets.

use super::draft::{Draft, Node};
use super::inventory::{Groups, Mention};
use super::source::{self, Source};
use crate::file::Role;
use quorate_proto::kubeadm::documents::Kind;
use quorate_proto::v1::Problem;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The groups under their current and their earlier names.
const GROUPS: [(&str, Role); 7] = [
    ("kube_control_plane", Role::ControlPlane),
    ("kube-controlplane", Role::ControlPlane),
    ("kube-master", Role::ControlPlane),
    ("kube_master", Role::ControlPlane),
    ("kube_node", Role::Worker),
    ("kube-node", Role::Worker),
    ("etcd", Role::Etcd),
];
/// The groups whose variables apply to the whole cluster, with the weakest first.
const WHOLE_CLUSTER: [&str; 3] = ["all", "k8s-cluster", "k8s_cluster"];
const FIELDS: [(&str, &str); 6] = [
    ("/vars/kube_version", "/version"),
    ("/vars/cluster_name", "/kubernetes/dnsDomain"),
    ("/vars/kube_pods_subnet", "/kubernetes/podSubnet"),
    ("/vars/kube_service_addresses", "/kubernetes/serviceSubnet"),
    ("/vars/http_proxy", "/proxy/http"),
    ("/vars/https_proxy", "/proxy/https"),
];

#[derive(Default)]
struct Inventory {
    groups: Groups,
    /// The variables of each group.
    vars: BTreeMap<String, Map<String, Value>>,
    /// The variables of each host.
    hosts: BTreeMap<String, Map<String, Value>>,
}

pub fn is_inventory(document: &Value) -> bool {
    let is_role = |name: &str| {
        GROUPS
            .iter()
            .any(|it| it.0 == name && it.1 == Role::ControlPlane)
    };
    let mut groups = document.as_object().into_iter().flatten();
    groups.any(|(name, group)| is_role(name) || is_inventory(&group["children"]))
}

pub fn convert(
    source: &mut Source,
    mentions: &[Mention],
    draft: &mut Draft,
) -> Result<(), Problem> {
    let mut inventory = Inventory::default();
    inventory.add_groups(source.value.take())?;
    for (group, pattern) in mentions {
        let names = source::expand(pattern)?.into_iter();
        inventory
            .groups
            .mentions
            .extend(names.map(|it| (group.clone(), it)));
    }
    let mut hosts = Vec::new();
    for (name, variables) in std::mem::take(&mut inventory.hosts) {
        let mut variables = Value::Object(variables);
        // `ansible_host` is for SSH, and may be a name.
        draft.nodes.push(Node {
            name,
            address: source::address(&mut variables, &["/ip", "/ip6", "/ansible_host"]),
            labels: source::take(&mut variables, "/node_labels"),
            taints: source::take(&mut variables, "/node_taints"),
            roles: Vec::new(),
        });
        hosts.push(variables);
    }
    inventory.groups.assign(draft, &GROUPS);
    let whole = WHOLE_CLUSTER
        .iter()
        .filter_map(|it| inventory.vars.remove(*it));
    let variables = Map::from_iter(whole.flatten());
    let others = Value::from_iter(inventory.vars);
    source.value = json!({"vars": variables, "hosts": hosts, "groups": others});
    settings(source, draft);
    draft.to_do.push(
        "The files in group_vars and host_vars were not read. Compare them with the cluster file."
            .to_owned(),
    );
    Ok(())
}

fn settings(source: &mut Source, draft: &mut Draft) {
    draft.take_texts(source, &FIELDS);
    draft.network = source.text("/vars/kube_network_plugin");
    let mode = source.text("/vars/kube_proxy_mode");
    draft.configure(Kind::KubeProxy, "/mode", mode);
    draft.set_list("/proxy/noProxy", source.list("/vars/additional_no_proxy"));
    let mut names = source.list("/vars/supplementary_addresses_in_ssl_keys");
    names.extend(source.text("/vars/apiserver_loadbalancer_domain_name"));
    draft.set_list("/certificateNames", names);
    let external = "/vars/loadbalancer_apiserver/address";
    let is_local = source
        .flag("/vars/loadbalancer_apiserver_localhost")
        .unwrap_or(source.value.pointer(external).is_none());
    draft.set("/loadBalancer/nodeLocal", is_local.then_some(true));
    let has_virtual_ip = source.value.pointer("/vars/kube_vip_address").is_some()
        && source.flag("/vars/kube_vip_enabled") == Some(true);
    if has_virtual_ip && let Some(address) = source.text("/vars/kube_vip_address") {
        source.take_if(external, &address);
        draft.set_virtual_ip(&address);
    } else if let Some(address) = source.text(external) {
        let port = source.text("/vars/loadbalancer_apiserver/port");
        draft.set_endpoint(&address, port.as_deref().unwrap_or("6443"));
        draft.set("/loadBalancer/mode", Some("external"));
    }
}

impl Inventory {
    /// Returns the groups' names. A group or a host may be mentioned in several places.
    fn add_groups(&mut self, groups: Value) -> Result<Vec<String>, Problem> {
        let mut names = Vec::new();
        for (name, mut content) in source::map(Some(groups)) {
            let mut part = |key| content.get_mut(key).map(Value::take);
            let children = self.add_groups(part("children").unwrap_or_default())?;
            self.groups
                .children
                .entry(name.clone())
                .or_default()
                .extend(children);
            self.vars
                .entry(name.clone())
                .or_default()
                .extend(source::map(part("vars")));
            for (pattern, variables) in source::map(part("hosts")) {
                for host in source::expand(&pattern)? {
                    self.hosts
                        .entry(host)
                        .or_default()
                        .extend(source::map(Some(variables.clone())));
                }
            }
            names.push(name);
        }
        Ok(names)
    }
}
