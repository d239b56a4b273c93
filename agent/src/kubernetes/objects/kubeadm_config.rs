//! Reads and patches kube-system/kubeadm-config, which kubeadm uses for joins, upgrades and certificate renewal.

use super::{required, unusable};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::ConfigMap;
use quorate_pki::Name;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

/// The name of the ConfigMap in kube-system.
pub const NAME: &str = "kubeadm-config";
#[cfg(test)]
pub const PATH: &str = "/api/v1/namespaces/kube-system/configmaps/kubeadm-config";
const KEY: &str = "ClusterConfiguration";

#[derive(Debug, Default, PartialEq, Eq)]
pub struct View {
    pub endpoint: String,
    pub names: Vec<String>,
}

pub fn read(object: &ConfigMap) -> Result<View, Problem> {
    let configuration = parse(object)?;
    Ok(View {
        endpoint: configuration["controlPlaneEndpoint"]
            .as_str()
            .unwrap_or_default()
            .to_owned(),
        names: cert_sans(&configuration),
    })
}

/// A patch that sets the endpoint, if one is given, and adds and drops certificate SANs. `None` if nothing would change.
pub fn endpoint_patch(
    object: &ConfigMap,
    endpoint: Option<&str>,
    add: &[String],
    drop: &[String],
) -> Result<Option<Value>, Problem> {
    let mut configuration = parse(object)?;
    let before = configuration.clone();
    if let Some(endpoint) = endpoint {
        configuration["controlPlaneEndpoint"] = json!(endpoint);
    }
    let names = union(&cert_sans(&configuration), add, drop);
    if names != cert_sans(&configuration) {
        if !configuration["apiServer"].is_object() {
            configuration["apiServer"] = json!({});
        }
        configuration["apiServer"]["certSANs"] = json!(names);
    }
    replacement(object, &before, configuration)
}

/// The patch that sets the members of an external etcd, or `None` if they are set already.
pub fn etcd_patch(object: &ConfigMap, servers: &[String]) -> Result<Option<Value>, Problem> {
    let mut configuration = parse(object)?;
    let before = configuration.clone();
    if let Some(endpoints) = configuration.pointer_mut("/etcd/external/endpoints") {
        *endpoints = json!(servers);
    }
    // Since Kubernetes 1.35, kubeadm defaults this field to the endpoints.
    if let Some(probed) = configuration.pointer_mut("/etcd/external/httpEndpoints") {
        *probed = json!(servers);
    }
    replacement(object, &before, configuration)
}

fn replacement(
    object: &ConfigMap,
    before: &Value,
    configuration: Value,
) -> Result<Option<Value>, Problem> {
    if configuration == *before {
        return Ok(None);
    }
    let yaml = crate::yaml::to_yaml(&configuration).map_err(|reason| unusable(object, reason))?;
    let patch = json!({"data": {KEY: yaml}});
    Ok(Some(object.unless_changed(patch)))
}

/// The present names followed by the added ones, without those in `drop`. Different spellings of a name count as one.
fn union(present: &[String], add: &[String], drop: &[String]) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for name in present.iter().chain(add) {
        if !contains(drop, name) && !contains(&names, name) {
            names.push(name.clone());
        }
    }
    names
}

fn contains(names: &[String], name: &str) -> bool {
    names.iter().any(|it| key(it) == key(name))
}

/// A name that kubeadm accepts but [`Name`] does not, such as a wildcard, is compared as lowercase text.
fn key(name: &str) -> Result<Name, String> {
    Name::parse(name).map_err(|_| name.to_ascii_lowercase())
}

/// The additional names of the API server in a ClusterConfiguration.
pub fn cert_sans(configuration: &Value) -> Vec<String> {
    let names = configuration["apiServer"]["certSANs"]
        .as_array()
        .into_iter()
        .flatten();
    names.filter_map(Value::as_str).map(str::to_owned).collect()
}

fn parse(object: &ConfigMap) -> Result<Value, Problem> {
    let text = required(object, KEY)?;
    let parsed = crate::yaml::parse_yaml(text).ok().filter(Value::is_object);
    let parsed = parsed.ok_or_else(|| unusable(object, format!("its {KEY} is not YAML")))?;
    crate::yaml::list(&parsed["apiServer"]["certSANs"])
        .map_err(|reason| unusable(object, format!("apiServer.certSANs {reason}")))?;
    Ok(parsed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use crate::testing::fixtures::strings;

    /// As kubeadm 1.33 writes it.
    const TEXT: &str = "apiServer:
  certSANs:
  - 10.77.0.50
apiVersion: kubeadm.k8s.io/v1beta4
caCertificateValidityPeriod: 87600h0m0s
controlPlaneEndpoint: 10.77.0.50:6443
controllerManager:
  extraArgs:
  - name: v
    value: \"4\"
dns: {}
kind: ClusterConfiguration
kubernetesVersion: v1.33.13
networking:
  podSubnet: 10.244.0.0/16
";

    fn object(text: &str) -> ConfigMap {
        testing::object(json!({"metadata": {"resourceVersion": "7"}, "data": {KEY: text}}))
    }

    #[test]
    fn moves_the_endpoint_and_keeps_the_rest() {
        let add = strings(&["10.77.0.50", "LB.example", "fd00:0::1"]);
        let changed = endpoint_patch(&object(TEXT), Some("lb.example:6443"), &add, &[]).unwrap();
        let patch = changed.unwrap();
        assert_eq!(patch["metadata"]["resourceVersion"], "7");
        let text = patch["data"][KEY].as_str().unwrap();
        assert!(text.contains("\n  certSANs:\n"), "{text}");
        let view = read(&object(text)).unwrap();
        assert_eq!(view.endpoint, "lb.example:6443");
        assert_eq!(
            view.names,
            strings(&["10.77.0.50", "LB.example", "fd00:0::1"])
        );
        let mut expected = parse(&object(TEXT)).unwrap();
        expected["controlPlaneEndpoint"] = json!("lb.example:6443");
        expected["apiServer"]["certSANs"] = json!(view.names);
        assert_eq!(parse(&object(text)).unwrap(), expected);

        let again = strings(&["lb.example", "fd00::1"]);
        let settled = endpoint_patch(&object(text), Some("lb.example:6443"), &again, &[]);
        assert_eq!(settled.unwrap(), None);
        let pruned = endpoint_patch(
            &object(text),
            None,
            &[],
            &strings(&["10.77.0.50", "10.77.0.5"]),
        );
        let pruned = pruned.unwrap().unwrap();
        let view = read(&object(pruned["data"][KEY].as_str().unwrap())).unwrap();
        assert_eq!(view.names, strings(&["LB.example", "fd00:0::1"]));
        assert_eq!(view.endpoint, "lb.example:6443");
    }

    /// Unquoted, some IPv6 addresses would parse as a YAML list or map.
    #[test]
    fn a_cluster_without_endpoint_or_names_gets_them_as_strings() {
        let bare = object("kind: ClusterConfiguration\n");
        for (endpoint, names) in [
            ("lb:1", strings(&["lb"])),
            ("[fd00::50]:6443", strings(&["fd00::50", "::5"])),
        ] {
            let patch = endpoint_patch(&bare, Some(endpoint), &names, &[]).unwrap();
            let view = read(&object(patch.unwrap()["data"][KEY].as_str().unwrap())).unwrap();
            assert_eq!((view.endpoint.as_str(), &view.names), (endpoint, &names));
            assert_eq!(endpoint_patch(&bare, None, &[], &names).unwrap(), None);
        }
    }

    #[test]
    fn a_malformed_config_map_is_rejected() {
        for object in [ConfigMap::default(), object("- a"), object("a: [")] {
            assert_eq!(read(&object).unwrap_err().code, "cluster-object");
        }
    }
}
