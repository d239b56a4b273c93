//! The cluster file's `security` section. The coordinator turns it into one more text of kubeadm documents, which follows the user's and
//! is rolled out like them. The agent writes the files that the documents name.

use serde::{Deserialize, Serialize};
use strum_macros::Display;

/// All control planes share it, like their CAs.
pub const ENCRYPTION_CONFIG: &str = "/etc/kubernetes/pki/quorate-encryption.json";
pub const AUDIT_POLICY: &str = "/etc/kubernetes/pki/quorate-audit-policy.json";
/// The generated text begins with this comment, which continues with the section.
const HEADER: &str = "# Generated from security: ";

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

/// A level of the Pod Security Standards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Display, Serialize, Deserialize)]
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
    /// The first line of the generated text.
    pub fn header(&self) -> String {
        format!("{HEADER}{}\n", serde_json::json!(self))
    }
}

impl PodSecurity {
    /// The levels that restrict anything.
    pub const ENFORCED: [PodSecurity; 2] = [PodSecurity::Baseline, PodSecurity::Restricted];

    /// The path of the admission configuration. It names the level, so that another level is another flag.
    pub fn config(self) -> String {
        format!("/etc/kubernetes/pki/quorate-pod-security-{self}.json")
    }
}

/// The user's texts of a cluster's kubeadm documents, and the section with its generated text, if there is one.
pub fn split(texts: &[String]) -> (&[String], Option<(Security, &str)>) {
    let generated = texts.split_last().and_then(|(last, others)| {
        let section = last.lines().next()?.strip_prefix(HEADER)?;
        Some((
            others,
            Some((serde_json::from_str(section).ok()?, last.as_str())),
        ))
    });
    generated.unwrap_or((texts, None))
}

/// Whether the documents name this file. Those of an adopted cluster may do so without the section.
pub fn names(texts: &[String], path: &str) -> bool {
    texts.iter().any(|it| it.contains(path))
}
