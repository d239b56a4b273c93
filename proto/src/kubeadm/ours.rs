//! Generates a node's base kubeadm documents, over which the user's documents are merged.

use super::documents::Kind;
use super::{API_PORT, CRI_SOCKET, node_endpoint};
use crate::v1::{ClusterConfig, NodeConfig};
use serde_json::{Value, json};

/// kubeadm's default directory. The configuration stored in the cluster never names another one.
pub const CERTIFICATES: &str = "/etc/kubernetes/pki";
/// An ECDSA key takes microseconds to generate and an RSA key hundreds of milliseconds. Each control plane needs a dozen keys.
pub const KEY_ALGORITHM: &str = "ECDSA-P256";

pub fn document(kind: Kind, cluster: &ClusterConfig, node: &NodeConfig) -> Value {
    match kind {
        Kind::Init => init_config(node),
        Kind::Cluster => cluster_config(cluster),
        Kind::Join => join_config(cluster, node),
        Kind::Kubelet | Kind::KubeProxy => kind.document(),
    }
}

fn init_config(node: &NodeConfig) -> Value {
    let mut document = Kind::Init.document();
    document["nodeRegistration"] = registration(node);
    if node.worker {
        // This control plane also runs workloads.
        document["nodeRegistration"]["taints"] = json!([]);
    }
    document["localAPIEndpoint"] = json!({"advertiseAddress": node.address, "bindPort": API_PORT});
    document
}

fn join_config(cluster: &ClusterConfig, node: &NodeConfig) -> Value {
    let mut document = Kind::Join.document();
    document["nodeRegistration"] = registration(node);
    if !cluster.ignore_preflight_errors.is_empty() {
        document["nodeRegistration"]["ignorePreflightErrors"] =
            json!(cluster.ignore_preflight_errors);
    }
    document["discovery"] = json!({"bootstrapToken": {"apiServerEndpoint": endpoint(cluster)}});
    document
}

fn registration(node: &NodeConfig) -> Value {
    let mut arguments = vec![json!({"name": "node-ip", "value": node.address_list()})];
    if !node.provider_id.is_empty() {
        arguments.push(json!({"name": "provider-id", "value": node.provider_id}));
    }
    json!({
        "name": node.name,
        "criSocket": CRI_SOCKET,
        "kubeletExtraArgs": arguments,
    })
}

fn cluster_config(cluster: &ClusterConfig) -> Value {
    let mut document = Kind::Cluster.document();
    document["kubernetesVersion"] = json!(cluster.version);
    document["certificatesDir"] = json!(CERTIFICATES);
    document["encryptionAlgorithm"] = json!(KEY_ALGORITHM);
    let endpoint = endpoint(cluster);
    if !endpoint.is_empty() {
        document["controlPlaneEndpoint"] = json!(endpoint);
    }
    let names = cert_sans(cluster);
    if !names.is_empty() {
        document["apiServer"] = json!({"certSANs": names});
    }
    for (field, value) in [
        ("podSubnet", &cluster.pod_subnet),
        ("serviceSubnet", &cluster.service_subnet),
        ("dnsDomain", &cluster.dns_domain),
    ] {
        if !value.is_empty() {
            document["networking"][field] = json!(value);
        }
    }
    document
}

fn endpoint(cluster: &ClusterConfig) -> String {
    match node_endpoint(cluster) {
        Some(endpoint) if endpoint.port > u16::MAX.into() => String::new(),
        Some(endpoint) => endpoint.to_string(),
        None => String::new(),
    }
}

fn cert_sans(cluster: &ClusterConfig) -> Vec<String> {
    let mut names = Vec::new();
    let endpoints = [cluster.endpoint.clone(), node_endpoint(cluster)];
    let hosts = endpoints.into_iter().flatten().map(|it| it.host);
    for name in hosts.chain(cluster.extra_names.iter().cloned()) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}
