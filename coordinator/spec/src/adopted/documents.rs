//! Reduces the documents in kubeadm's ConfigMaps to the settings that someone has chosen.

use crate::kubeadm::{convert, take};
use quorate_proto::kubeadm::documents::Kind;
use quorate_proto::kubeadm::ours::{CERTIFICATES, KEY_ALGORITHM};
use quorate_proto::v1::DiscoveredCluster;
use serde_json::{Value, json};

/// The fields of a KubeProxyConfiguration in which zero or false differs from unset.
const PROXY_POINTERS: [&str; 8] = [
    "featureGates",
    "localhostNodePorts",
    "masqueradeBit",
    "maxPerCore",
    "min",
    "oomScoreAdj",
    "tcpCloseWaitTimeout",
    "tcpEstablishedTimeout",
];

/// The document of this kind in the current API version. It is empty if the cluster has none.
pub fn of(cluster: &DiscoveredCluster, kind: Kind) -> Value {
    let mut all = cluster
        .documents
        .iter()
        .filter_map(|it| serde_json::from_str::<Value>(it).ok());
    let found = all
        .find(|it| it["kind"] == kind.name())
        .map(convert::normalize);
    found
        .and_then(|it| it.into_iter().next())
        .unwrap_or_else(|| kind.document())
}

/// `None` if only defaults are left.
pub fn without_defaults(mut document: Value) -> Option<Value> {
    let defaults = match document["kind"].as_str()? {
        "ClusterConfiguration" => {
            // kubeadm's own default differs from quorate's.
            if document["encryptionAlgorithm"].is_null() {
                document["encryptionAlgorithm"] = json!("RSA-2048");
            }
            json!({
                "/caCertificateValidityPeriod": "87600h0m0s",
                "/certificateValidityPeriod": "8760h0m0s",
                "/certificatesDir": CERTIFICATES,
                "/clusterName": "kubernetes",
                "/encryptionAlgorithm": KEY_ALGORITHM,
                "/etcd/local/dataDir": "/var/lib/etcd",
                "/imageRepository": "registry.k8s.io",
            })
        }
        "KubeletConfiguration" => {
            take(&mut document, "/clusterDomain");
            take(&mut document, "/containerRuntimeEndpoint");
            drop_zeros(&mut document, &|_, it| it == "0s");
            if let Some(logging) = document.get_mut("logging") {
                drop_zeros(logging, &|_, it| is_zero(it));
            }
            json!({
                "/authentication/anonymous/enabled": false,
                "/authentication/webhook/enabled": true,
                "/authentication/x509/clientCAFile": format!("{CERTIFICATES}/ca.crt"),
                "/authorization/mode": "Webhook",
                "/cgroupDriver": "systemd",
                "/healthzBindAddress": "127.0.0.1",
                "/healthzPort": 10248,
                "/rotateCertificates": true,
                "/staticPodPath": "/etc/kubernetes/manifests",
            })
        }
        _ => {
            take(&mut document, "/clusterCIDR");
            drop_zeros(&mut document, &|key, it| {
                is_zero(it) && !PROXY_POINTERS.contains(&key)
            });
            json!({"/bindAddress": "0.0.0.0", "/clientConnection/kubeconfig": "/var/lib/kube-proxy/kubeconfig.conf"})
        }
    };
    for (pointer, default) in defaults.as_object()? {
        if document.pointer(pointer) == Some(default) {
            take(&mut document, pointer);
        }
    }
    without_empty_maps(&mut document);
    (document.as_object()?.len() > 2).then_some(document)
}

fn is_zero(value: &Value) -> bool {
    [json!(0), json!("0"), json!("0s"), json!(""), json!(false)].contains(value)
}

fn drop_zeros(value: &mut Value, is_unset: &dyn Fn(&str, &Value) -> bool) {
    if let Some(map) = value.as_object_mut() {
        map.retain(|key, it| !is_unset(key, it));
        let nested = map.iter_mut().filter(|it| it.0 != "featureGates");
        nested.for_each(|(_, it)| drop_zeros(it, is_unset));
    }
}

fn without_empty_maps(value: &mut Value) {
    if let Some(map) = value.as_object_mut() {
        map.values_mut().for_each(without_empty_maps);
        map.retain(|_, it| *it != json!({}));
    }
}

/// Drops the fields of the cluster file that are null or empty. The documents in a list stay as they are.
pub fn without_empty(value: Value) -> Option<Value> {
    let value = match value {
        Value::Object(map) => map
            .into_iter()
            .filter_map(|(key, it)| Some((key, without_empty(it)?)))
            .collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            value
        }
    };
    Some(value).filter(|it| ![Value::Null, json!({}), json!([])].contains(it))
}
