//! The cluster file's `security` section. The coordinator turns it into one more text of kubeadm documents, which follows the user's and
//! is rolled out like them. The agent writes the files that the documents name.

use crate::v1::Manifest;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use strum_macros::{Display, EnumString};

/// All control planes share it, like their CAs.
pub const ENCRYPTION_CONFIG: &str = "/etc/kubernetes/pki/quorate-encryption.json";
pub const AUDIT_POLICY: &str = "/etc/kubernetes/pki/quorate-audit-policy.json";
pub const ENFORCE_LABEL: &str = "pod-security.kubernetes.io/enforce";
/// Pod Security does not apply to it.
pub const EXEMPT_NAMESPACE: &str = "kube-system";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Security {
    pub profile: Profile,
    pub encrypt_secrets: bool,
    pub audit_log: bool,
    pub verify_kubelets: bool,
    pub profiling: bool,
    pub default_seccomp: bool,
    pub pod_security: PodSecurity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Profile {
    Default,
    /// Adds what the scored checks of the CIS Kubernetes Benchmark ask for.
    Cis,
}

/// A level of the Pod Security Standards, from the most permissive to the strictest.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Display, EnumString, Serialize, Deserialize,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum PodSecurity {
    Privileged,
    Baseline,
    Restricted,
}

impl Default for Security {
    fn default() -> Self {
        Security {
            profile: Profile::Default,
            encrypt_secrets: true,
            audit_log: true,
            verify_kubelets: true,
            profiling: false,
            default_seccomp: true,
            pod_security: PodSecurity::Baseline,
        }
    }
}

impl Security {
    /// What `security: false` stands for.
    pub const OFF: Security = Security {
        profile: Profile::Default,
        encrypt_secrets: false,
        audit_log: false,
        verify_kubelets: false,
        profiling: true,
        default_seccomp: false,
        pod_security: PodSecurity::Privileged,
    };
}

impl PodSecurity {
    /// The levels that restrict anything.
    pub const ENFORCED: [PodSecurity; 2] = [PodSecurity::Baseline, PodSecurity::Restricted];

    /// The path of the admission configuration. It names the level, so that another level is another flag.
    pub fn config(self) -> String {
        format!("/etc/kubernetes/pki/quorate-pod-security-{self}.json")
    }
}

/// Where each control plane keeps a copy of [`ENCRYPTION_CONFIG`] after its cluster has been forgotten and reset.
pub fn kept_keys(cluster_id: &str) -> String {
    format!("/var/lib/quorate-agent/snapshots/{cluster_id}/quorate-encryption.json")
}

/// Whether the documents name this file. Those of an adopted cluster may do so without the section.
pub fn names(texts: &[String], path: &str) -> bool {
    texts.iter().any(|it| it.contains(path))
}

/// The namespace and the spec of the object's pods, if it has any.
pub fn pods_of(object: &Value) -> Option<(&str, &Value)> {
    let places = [
        "/spec",
        "/spec/template/spec",
        "/spec/jobTemplate/spec/template/spec",
    ];
    let pod = places
        .iter()
        .filter_map(|place| object.pointer(place))
        .find(|spec| spec["containers"].is_array())?;
    let namespace = object["metadata"]["namespace"]
        .as_str()
        .filter(|name| !name.is_empty());
    Some((namespace.unwrap_or("default"), pod))
}

/// The levels that the add-ons give to a release's namespace, and to those that a manifest defines or has pods in. The most permissive
/// one wins. `read` returns the objects of a manifest.
pub fn namespace_levels(
    addons: &[Manifest],
    read: fn(&str) -> Vec<Value>,
) -> BTreeMap<String, PodSecurity> {
    let mut levels = BTreeMap::<String, PodSecurity>::new();
    for addon in addons {
        let Ok(level) = addon.pod_security.parse::<PodSecurity>() else {
            continue;
        };
        let objects = read(&addon.yaml);
        let namespaces = objects
            .iter()
            .filter_map(|object| match object["kind"] == "Namespace" {
                true => object["metadata"]["name"].as_str(),
                false => Some(pods_of(object)?.0),
            });
        for name in namespaces.chain(addon.chart.iter().map(|chart| chart.namespace.as_str())) {
            let known = levels.entry(name.to_owned()).or_insert(level);
            *known = level.min(*known);
        }
    }
    levels.remove(EXEMPT_NAMESPACE);
    levels
}
