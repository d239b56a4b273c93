//! KubeKey 4's `inventory.yaml` and `config.yaml`.

use super::draft::{Draft, Node};
use super::inventory::{Groups, Mention};
use super::kubekey::{self, Balancer};
use super::source::{self, Source};
use crate::file::Role;
use quorate_proto::kubeadm::documents::Kind;
use serde_json::{Value, json};

const GROUPS: [(&str, Role); 3] = [
    ("kube_control_plane", Role::ControlPlane),
    ("kube_worker", Role::Worker),
    ("etcd", Role::Etcd),
];
const FIELDS: [(&str, &str); 5] = [
    ("/spec/kubernetes/cluster_name", "/name"),
    ("/spec/kubernetes/kube_version", "/version"),
    ("/spec/cni/pod_cidr", "/kubernetes/podSubnet"),
    ("/spec/cni/service_cidr", "/kubernetes/serviceSubnet"),
    ("/spec/dns/domain", "/kubernetes/dnsDomain"),
];
const KUBELET_FIELDS: [(&str, &str); 4] = [
    ("max_pods", "/maxPods"),
    ("pod_pids_limit", "/podPidsLimit"),
    ("container_log_max_size", "/containerLogMaxSize"),
    ("container_log_max_files", "/containerLogMaxFiles"),
];

pub fn inventory(source: &mut Source, mentions: &[Mention], draft: &mut Draft) {
    draft.set("/name", source.text("/metadata/name"));
    let mut groups = Groups {
        mentions: mentions.to_vec(),
        ..Groups::default()
    };
    let listed = source.value.pointer_mut("/spec/groups");
    for (name, group) in listed.and_then(Value::as_object_mut).into_iter().flatten() {
        let hosts = source::take_list(group, "/hosts").into_iter();
        groups.mentions.extend(hosts.map(|it| (name.clone(), it)));
        groups
            .children
            .insert(name.clone(), source::take_list(group, "/groups"));
    }
    let mut hosts = source::map(source.value.pointer_mut("/spec/hosts").map(Value::take));
    // A group may name a host that has no variables.
    for (_, name) in &groups.mentions {
        hosts.entry(name).or_insert(Value::Null);
    }
    for (name, host) in &mut hosts {
        draft.nodes.push(Node {
            name: name.clone(),
            address: source::address(
                host,
                &["/internal_ipv4", "/internal_ipv6", "/connector/host"],
            ),
            labels: source::take(host, "/kubernetes/custom_labels"),
            taints: source::take(host, "/kubernetes/custom_taints"),
            roles: Vec::new(),
        });
    }
    if hosts.contains_key("localhost") {
        draft
            .to_do
            .push("Replace localhost with the name that the machine is enrolled under.".to_owned());
    }
    if let Some(rest) = source.value.pointer_mut("/spec/hosts") {
        *rest = hosts.into_values().collect();
    }
    groups.assign(draft, &GROUPS);
}

/// It refers to the nodes, so it follows the inventory.
pub fn config(source: &mut Source, draft: &mut Draft) {
    draft.take_texts(source, &FIELDS);
    draft.network = source.text("/spec/cni/type");
    let mirrors = source.list("/spec/cri/registry/mirrors");
    draft.set_list("/registries/docker.io/mirrors", mirrors);
    for (name, field) in KUBELET_FIELDS {
        let value = source.take(&format!("/spec/kubernetes/kubelet/{name}"));
        draft.configure(Kind::Kubelet, field, value);
    }
    let mode = source.text("/spec/kubernetes/kube_proxy/mode");
    draft.configure(Kind::KubeProxy, "/mode", mode);
    for (name, component) in [
        ("apiserver", "apiServer"),
        ("controller_manager", "controllerManager"),
        ("scheduler", "scheduler"),
    ] {
        let given = source
            .value
            .pointer_mut(&format!("/spec/kubernetes/{name}/extra_args"));
        let given = given.and_then(Value::as_object_mut).into_iter().flatten();
        let arguments = Vec::from_iter(given.filter_map(|(name, value)| {
            Some(json!({"name": name, "value": source::text(value, "")?}))
        }));
        draft.set_arguments(component, arguments);
    }
    endpoint(source, draft);
    if source.take_if("/spec/etcd/deployment_type", "internal") {
        for node in &mut draft.nodes {
            node.roles.retain(|it| *it != Role::Etcd);
        }
    }
    // quorate does these anyway.
    source.take_if("/spec/etcd/deployment_type", "external");
    source.take_if("/spec/cri/container_manager", "containerd");
    source.take_if("/spec/kubernetes/certs/renew", true);
}

fn endpoint(source: &mut Source, draft: &mut Draft) {
    let at = |field: &str| format!("/spec/kubernetes/control_plane_endpoint/{field}");
    source.take_if(&at("type"), "local");
    let balancer = Balancer::take(source, &at("type"));
    let host = match balancer {
        Balancer::KubeVip => source.text(&at("kube_vip/address")),
        Balancer::Haproxy => None,
        Balancer::None => source.text(&at("local/address")),
    };
    kubekey::set_endpoint(source, draft, balancer, host, &at("port"));
    let mut names = source.list("/spec/kubernetes/apiserver/certSANs");
    names.extend(source.text(&at("host")).filter(|it| !names.contains(it)));
    draft.set_list("/certificateNames", names);
}
