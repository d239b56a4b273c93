//! A kubespray inventory, with the variables that the file itself sets.

use super::draft::{Draft, KUBE_PROXY, Node};
use super::source::{self, Source};
use crate::spec::file::Role;
use quorate_proto::v1::Problem;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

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
const FIELDS: [(&str, &[&str]); 6] = [
    ("kube_version", &["version"]),
    ("cluster_name", &["kubernetes", "dnsDomain"]),
    ("kube_pods_subnet", &["kubernetes", "podSubnet"]),
    ("kube_service_addresses", &["kubernetes", "serviceSubnet"]),
    ("http_proxy", &["proxy", "http"]),
    ("https_proxy", &["proxy", "https"]),
];

#[derive(Default)]
struct Inventory {
    groups: BTreeMap<String, Group>,
    /// The variables of each host.
    hosts: BTreeMap<String, Map<String, Value>>,
}

#[derive(Default)]
struct Group {
    hosts: Vec<String>,
    children: Vec<String>,
    vars: Map<String, Value>,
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

pub fn convert(source: &mut Source, draft: &mut Draft) -> Result<(), Problem> {
    let mut inventory = Inventory::default();
    inventory.add_groups(source.value.take())?;
    let mut hosts = Vec::new();
    for (name, variables) in std::mem::take(&mut inventory.hosts) {
        let mut variables = Value::Object(variables);
        // `ansible_host` is for SSH, and may be a name.
        let addresses = ["/ip", "/ip6", "/ansible_host"].map(|it| source::text(&mut variables, it));
        draft.nodes.push(Node {
            name,
            address: addresses
                .into_iter()
                .flatten()
                .find(|it| it.parse::<IpAddr>().is_ok()),
            labels: source::take(&mut variables, "/node_labels"),
            taints: source::take(&mut variables, "/node_taints"),
            roles: Vec::new(),
        });
        hosts.push(variables);
    }
    for (group, role) in GROUPS {
        for name in inventory.members(group) {
            draft.add_role(name, role);
        }
    }
    let whole = WHOLE_CLUSTER
        .iter()
        .filter_map(|it| inventory.groups.remove(*it));
    let variables = Map::from_iter(whole.flat_map(|it| it.vars));
    let others = Value::from_iter(
        inventory
            .groups
            .into_iter()
            .map(|(name, it)| (name, it.vars)),
    );
    source.value = json!({"vars": variables, "hosts": hosts, "groups": others});
    settings(source, draft);
    draft.to_do.push(
        "The files in group_vars and host_vars were not read. Compare them with the cluster file."
            .to_owned(),
    );
    Ok(())
}

fn settings(source: &mut Source, draft: &mut Draft) {
    for (variable, path) in FIELDS {
        draft.set(path, source.text(&format!("/vars/{variable}")));
    }
    draft.network = source.text("/vars/kube_network_plugin");
    draft.configure(KUBE_PROXY, &["mode"], source.text("/vars/kube_proxy_mode"));
    draft.set_list(
        &["proxy", "noProxy"],
        source.list("/vars/additional_no_proxy"),
    );
    let mut names = source.list("/vars/supplementary_addresses_in_ssl_keys");
    names.extend(source.text("/vars/apiserver_loadbalancer_domain_name"));
    draft.set_list(&["certificateNames"], names);
    let port = source
        .text("/vars/loadbalancer_apiserver/port")
        .unwrap_or("6443".to_owned());
    let external = source.text("/vars/loadbalancer_apiserver/address");
    let is_local = source
        .flag("/vars/loadbalancer_apiserver_localhost")
        .unwrap_or(external.is_none());
    draft.set(&["loadBalancer", "nodeLocal"], is_local.then_some(true));
    let has_virtual_ip = source.flag("/vars/kube_vip_enabled") == Some(true);
    match (
        has_virtual_ip
            .then(|| source.text("/vars/kube_vip_address"))
            .flatten(),
        external,
    ) {
        (Some(address), _) => draft.set_virtual_ip(&address),
        (None, Some(address)) => {
            draft.set_endpoint(&address, &port);
            draft.set(&["loadBalancer", "mode"], Some("external"));
        }
        (None, None) => {}
    }
}

impl Inventory {
    /// Returns the groups' names. A group or a host may be mentioned in several places.
    fn add_groups(&mut self, groups: Value) -> Result<Vec<String>, Problem> {
        let mut names = Vec::new();
        for (name, mut content) in source::map(Some(groups)) {
            let mut part = |key| content.get_mut(key).map(Value::take);
            let children = self.add_groups(part("children").unwrap_or_default())?;
            let group = self.groups.entry(name.clone()).or_default();
            group.children.extend(children);
            group.vars.extend(source::map(part("vars")));
            for (pattern, variables) in source::map(part("hosts")) {
                for host in source::expand(&pattern)? {
                    self.hosts
                        .entry(host.clone())
                        .or_default()
                        .extend(source::map(Some(variables.clone())));
                    group.hosts.push(host);
                }
            }
            names.push(name);
        }
        Ok(names)
    }

    /// The hosts of a group and of all groups below it.
    fn members<'a>(&'a self, group: &'a str) -> Vec<&'a String> {
        let (mut pending, mut seen, mut hosts) = (vec![group], BTreeSet::new(), Vec::new());
        while let Some(name) = pending.pop() {
            if let Some(group) = self.groups.get(name).filter(|_| seen.insert(name)) {
                hosts.extend(&group.hosts);
                pending.extend(group.children.iter().map(String::as_str));
            }
        }
        hosts
    }
}
