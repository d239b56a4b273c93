//! A kubeadm configuration. What the cluster file has no field for stays in `kubernetes.config`.

use super::draft::{Draft, Node};
use super::source::{self, Source};
use crate::export::without;
use crate::file::Role;
use serde_json::{Value, json};

/// The fields of a ClusterConfiguration that are fields of the cluster file.
const FIELDS: [(&str, &str); 5] = [
    ("/clusterName", "/name"),
    ("/kubernetesVersion", "/version"),
    ("/networking/podSubnet", "/kubernetes/podSubnet"),
    ("/networking/serviceSubnet", "/kubernetes/serviceSubnet"),
    ("/networking/dnsDomain", "/kubernetes/dnsDomain"),
];
const NAME: &str = "/nodeRegistration/name";
const ADDRESSES: [&str; 3] = [
    "/localAPIEndpoint/advertiseAddress",
    "/controlPlane/localAPIEndpoint/advertiseAddress",
    "/nodeRegistration/kubeletExtraArgs/node-ip",
];

pub fn convert(source: &mut Source, draft: &mut Draft) {
    let kept = match source.kind.as_str() {
        "ClusterConfiguration" => cluster(source, draft),
        "InitConfiguration" | "JoinConfiguration" => node(source, draft),
        "KubeletConfiguration" | "KubeProxyConfiguration" => source.value.take(),
        _ => return,
    };
    // Drop the fields that were taken, and the maps that held nothing else.
    let kept =
        without(kept, &Value::Null).filter(|it| it.as_object().is_some_and(|it| it.len() > 2));
    draft.documents.extend(kept);
}

fn cluster(source: &mut Source, draft: &mut Draft) -> Value {
    draft.take_texts(source, &FIELDS);
    if let Some(endpoint) = source.text("/controlPlaneEndpoint") {
        draft.set("/endpoint", Some(endpoint));
        draft.to_do.push(
            "If the endpoint is your own load balancer, set loadBalancer.mode to external."
                .to_owned(),
        );
    }
    draft.set_list("/certificateNames", source.list("/apiServer/certSANs"));
    let external = source.take("/etcd/external");
    std::mem::replace(&mut source.value, json!({"etcd": {"external": external}}))
}

/// The document describes one machine. Only what applies to all of them is kept.
fn node(source: &mut Source, draft: &mut Draft) -> Value {
    let is_control_plane =
        source.kind == "InitConfiguration" || source.value.get("controlPlane").is_some();
    // `kubeadm config print` writes these placeholders.
    source.take_if(NAME, "node");
    source.take_if(ADDRESSES[0], "1.2.3.4");
    source.take_if(ADDRESSES[1], "1.2.3.4");
    let mut arguments = source
        .take("/nodeRegistration/kubeletExtraArgs")
        .unwrap_or_default();
    // It gets a field of its own, so that it is listed unless it is the node's address.
    if let Some(value) = take_argument(&mut arguments, "node-ip")
        && let Some(field) = source
            .value
            .pointer_mut("/nodeRegistration/kubeletExtraArgs")
    {
        *field = json!({"node-ip": value});
    }
    // An empty list of taints makes a control plane run workloads, and an absent one does not.
    let is_untainted = source.value.pointer("/nodeRegistration/taints") == Some(&json!([]));
    let roles = [
        (Role::ControlPlane, is_control_plane),
        (Role::Worker, !is_control_plane || is_untainted),
    ];
    let mut node = Node {
        name: source.text(NAME).unwrap_or_default(),
        address: source::address(&mut source.value, &ADDRESSES),
        roles: roles
            .into_iter()
            .filter_map(|(role, has)| has.then_some(role))
            .collect(),
        taints: source.take("/nodeRegistration/taints"),
        labels: None,
    };
    // kubeadm would use the machine's hostname.
    if node.name.is_empty() && (node.address.is_some() || node.taints.is_some() || is_untainted) {
        node.name = format!("node-{}", draft.nodes.len() + 1);
        draft.to_do.push(format!(
            "The {} names no machine. Replace {} with the name that it is enrolled under.",
            source.kind, node.name
        ));
    }
    draft
        .nodes
        .extend(Some(node).filter(|it| !it.name.is_empty()));
    draft.to_do.push(
        "A kubeadm configuration describes one machine at most. Add the others to nodes."
            .to_owned(),
    );
    draft.set_list(
        "/ignorePreflightErrors",
        source.list("/nodeRegistration/ignorePreflightErrors"),
    );
    let socket = source
        .value
        .pointer("/nodeRegistration/criSocket")
        .and_then(Value::as_str);
    if socket.is_some_and(|it| it.ends_with("run/containerd/containerd.sock")) {
        source.take("/nodeRegistration/criSocket");
    }
    source.take_if("/localAPIEndpoint/bindPort", 6443);
    json!({
        "apiVersion": source.take("/apiVersion"),
        "kind": source.kind,
        "nodeRegistration": {"kubeletExtraArgs": source::take(&mut arguments, "")},
        "skipPhases": source.take("/skipPhases"),
        "patches": source.take("/patches"),
    })
}

/// Arguments are a map in v1beta3, and a list in v1beta4.
fn take_argument(arguments: &mut Value, name: &str) -> Option<Value> {
    match arguments.as_array_mut() {
        Some(list) => Some(list.extract_if(.., |it| it["name"] == name).last()?["value"].take()),
        None => arguments.as_object_mut()?.remove(name),
    }
}
