//! A kubeadm configuration. What the cluster file has no field for stays in `kubernetes.config`.

use super::draft::{Draft, Node};
use super::source::{self, Source};
use crate::spec::file::Role;
use serde_json::{Value, json};

/// The fields of a ClusterConfiguration that are fields of the cluster file.
const FIELDS: [(&str, &[&str]); 5] = [
    ("/clusterName", &["name"]),
    ("/kubernetesVersion", &["version"]),
    ("/networking/podSubnet", &["kubernetes", "podSubnet"]),
    (
        "/networking/serviceSubnet",
        &["kubernetes", "serviceSubnet"],
    ),
    ("/networking/dnsDomain", &["kubernetes", "dnsDomain"]),
];
/// What `kubeadm config print` writes as the node's name and address.
const PLACEHOLDERS: [&str; 2] = ["node", "1.2.3.4"];

pub fn convert(source: &mut Source, draft: &mut Draft) {
    let kept = match source.kind.as_str() {
        "ClusterConfiguration" => cluster(source, draft),
        "InitConfiguration" | "JoinConfiguration" => node(source, draft),
        "KubeletConfiguration" | "KubeProxyConfiguration" => source.value.take(),
        _ => return,
    };
    let kept = without_removed(kept).filter(|it| it.as_object().is_some_and(|it| it.len() > 2));
    draft.documents.extend(kept);
}

fn cluster(source: &mut Source, draft: &mut Draft) -> Value {
    for (pointer, path) in FIELDS {
        draft.set(path, source.text(pointer));
    }
    if let Some(endpoint) = source.text("/controlPlaneEndpoint") {
        draft.set(&["endpoint"], Some(endpoint));
        draft.to_do.push(
            "If the endpoint is your own load balancer, set loadBalancer.mode to external."
                .to_owned(),
        );
    }
    draft.set_list(&["certificateNames"], source.list("/apiServer/certSANs"));
    let external = source.take("/etcd/external");
    std::mem::replace(&mut source.value, json!({"etcd": {"external": external}}))
}

/// The document describes one machine. Only what applies to all of them is kept.
fn node(source: &mut Source, draft: &mut Draft) -> Value {
    let is_control_plane =
        source.kind == "InitConfiguration" || source.value.get("controlPlane").is_some();
    let is_real = |it: &String| !PLACEHOLDERS.contains(&it.as_str());
    let addresses = ["/localAPIEndpoint", "/controlPlane/localAPIEndpoint"]
        .map(|it| source.text(&format!("{it}/advertiseAddress")));
    let mut arguments = source
        .take("/nodeRegistration/kubeletExtraArgs")
        .unwrap_or_default();
    let node_ip = take_argument(&mut arguments, "node-ip");
    // An empty list of taints makes a control plane run workloads, and an absent one does not.
    let is_untainted = source.value.pointer("/nodeRegistration/taints") == Some(&json!([]));
    if let Some(name) = source.text("/nodeRegistration/name").filter(is_real) {
        let roles = [
            (Role::ControlPlane, is_control_plane),
            (Role::Worker, !is_control_plane || is_untainted),
        ];
        draft.nodes.push(Node {
            name,
            address: addresses.into_iter().flatten().find(is_real).or(node_ip),
            roles: roles
                .into_iter()
                .filter_map(|(role, has)| has.then_some(role))
                .collect(),
            taints: source.take("/nodeRegistration/taints"),
            labels: None,
        });
    }
    draft.to_do.push(
        "A kubeadm configuration describes one machine at most. Add the others to nodes."
            .to_owned(),
    );
    draft.set_list(
        &["ignorePreflightErrors"],
        source.list("/nodeRegistration/ignorePreflightErrors"),
    );
    let socket = source
        .value
        .pointer("/nodeRegistration/criSocket")
        .and_then(Value::as_str);
    if socket.is_some_and(|it| it.ends_with("run/containerd/containerd.sock")) {
        source.take("/nodeRegistration/criSocket");
    }
    if source.value.pointer("/localAPIEndpoint/bindPort") == Some(&json!(6443)) {
        source.take("/localAPIEndpoint/bindPort");
    }
    json!({
        "apiVersion": source.take("/apiVersion"),
        "kind": source.kind,
        "nodeRegistration": {"kubeletExtraArgs": source::take(&mut arguments, "")},
        "skipPhases": source.take("/skipPhases"),
        "patches": source.take("/patches"),
    })
}

/// Arguments are a map in v1beta3, and a list in v1beta4.
fn take_argument(arguments: &mut Value, name: &str) -> Option<String> {
    let value = match arguments.as_array_mut() {
        Some(list) => list.extract_if(.., |it| it["name"] == name).last()?["value"].take(),
        None => arguments.as_object_mut()?.remove(name)?,
    };
    source::list(Some(value)).into_iter().next()
}

/// Drops the fields that were taken, and the maps that held nothing else.
fn without_removed(value: Value) -> Option<Value> {
    let Value::Object(map) = value else {
        return Some(value).filter(|it| !it.is_null());
    };
    let kept = map
        .into_iter()
        .filter_map(|(key, it)| Some((key, without_removed(it)?)));
    Some(Value::from_iter(kept)).filter(|it| *it != json!({}))
}
