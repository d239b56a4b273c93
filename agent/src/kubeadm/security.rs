//! What the cluster file's `security` section needs on a node besides kubeadm's settings.

use super::{encryption, etcd_manifest, kubelet};
use crate::context::Context;
use crate::host::tool::Tool;
use crate::host::{files, service};
use crate::paths::Paths;
use quorate_proto::kubeadm::documents::{Kind, parse};
use quorate_proto::kubeadm::security::{
    self, AUDIT_POLICY, ENCRYPTION_CONFIG, EXEMPT_NAMESPACE, PodSecurity,
};
use quorate_proto::v1::{ClusterConfig, Hardening, Problem};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const ETCD_USER: &str = "etcd";

/// Writes the files that the API server's flags will name.
pub fn write_files(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    let documents = &context.cluster()?.kubeadm_documents;
    for (path, content) in policies().filter(|it| security::names(documents, &it.0)) {
        files::write_if_changed(&paths.at(&path), format!("{content:#}\n").as_bytes(), 0o600)?;
    }
    // A configuration that is in use and missing had keys, and a new one would hide that.
    let is_new = !paths.at(ENCRYPTION_CONFIG).exists() && !encryption::is_used(paths);
    match is_new && security::names(documents, ENCRYPTION_CONFIG) {
        true => encryption::create(&paths.pki(), None),
        false => Ok(()),
    }
}

pub fn remove_policies(paths: &Paths) -> Result<(), Problem> {
    policies().try_for_each(|it| files::remove(&paths.at(&it.0)))
}

fn policies() -> impl Iterator<Item = (String, Value)> {
    let levels = PodSecurity::ENFORCED.map(|level| (level.config(), admission(level)));
    levels
        .into_iter()
        .chain([(AUDIT_POLICY.to_owned(), audit_policy())])
}

fn admission(level: PodSecurity) -> Value {
    json!({
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "AdmissionConfiguration",
        "plugins": [{"name": "PodSecurity", "configuration": {
            "apiVersion": "pod-security.admission.config.k8s.io/v1",
            "kind": "PodSecurityConfiguration",
            "defaults": {"enforce": level, "warn": level, "audit": level},
            "exemptions": {"namespaces": [EXEMPT_NAMESPACE]},
        }}],
    })
}

/// Who did what, without any content. The cluster's own heartbeats and reads are left out, or they would fill the log within hours.
fn audit_policy() -> Value {
    let components = [
        "system:apiserver",
        "system:kube-controller-manager",
        "system:kube-scheduler",
    ];
    let reads = ["get", "list", "watch"];
    json!({
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "omitStages": ["RequestReceived"],
        "rules": [
            {"level": "Metadata", "resources": [{"group": "", "resources": ["secrets", "serviceaccounts/token"]}]},
            {"level": "None", "nonResourceURLs": ["/healthz*", "/livez*", "/readyz*", "/version"]},
            {"level": "None", "verbs": ["get", "update"], "resources": [{"group": "coordination.k8s.io", "resources": ["leases"]}]},
            {"level": "None", "verbs": reads, "resources": [{"group": "", "resources": ["nodes"]}]},
            {"level": "None", "verbs": reads, "users": components},
            {"level": "None", "verbs": reads, "userGroups": ["system:nodes", "system:serviceaccounts:kube-system"]},
            {"level": "Metadata"},
        ],
    })
}

/// An order of 0.5.0 lacks the field. It may still be in the store or the journal, or come from a leader that has yet to be upgraded.
fn hardening(cluster: &ClusterConfig) -> Result<Hardening, Problem> {
    let last = cluster.kubeadm_documents.last();
    let generated = last.filter(|text| text.starts_with("# Generated from security: "));
    let (None, Some(text)) = (&cluster.hardening, generated) else {
        return Ok(cluster.hardening.clone().unwrap_or_default());
    };
    let mut settings = Vec::new();
    for (kind, document) in parse(std::slice::from_ref(text))? {
        for (field, value) in document.as_object().into_iter().flatten() {
            if kind == Kind::Kubelet && !["apiVersion", "kind"].contains(&field.as_str()) {
                settings.push(field.clone());
            }
            let arguments = value["extraArgs"].as_array().into_iter().flatten();
            settings.extend(arguments.filter_map(|it| Some(format!("--{}", it["name"].as_str()?))));
        }
    }
    let cis = text.contains(r#""profile":"cis""#);
    Ok(Hardening { cis, settings })
}

/// The flags and the kubelet's fields that the section sets. An edit of one of them on a node wins.
pub fn settings(context: &Context) -> Result<BTreeSet<String>, Problem> {
    Ok(BTreeSet::from_iter(hardening(context.cluster()?)?.settings))
}

/// Sets the modes and owners that the CIS profile asks for. Packages and kubeadm reset them, so every update ends with this.
pub async fn harden(context: &Context) -> Result<(), Problem> {
    if !hardening(context.cluster()?)?.cis {
        return Ok(());
    }
    let paths = &context.paths;
    let mut private = vec![paths.kubelet("config.yaml")];
    for property in ["FragmentPath", "DropInPaths"] {
        let listed = service::property(kubelet::UNIT, property).await?;
        // The drop-ins of all services are not the kubelet's.
        private.extend(
            listed
                .split_whitespace()
                .filter(|it| it.contains(kubelet::UNIT))
                .map(|it| paths.at(it)),
        );
    }
    private
        .iter()
        .try_for_each(|file| files::set_mode(file, 0o600))?;

    let Ok(manifest) = files::read_text(&paths.etcd_manifest()) else {
        return Ok(());
    };
    if !Tool::new("getent")
        .args(["passwd", ETCD_USER])
        .run()
        .await?
        .success()
    {
        let options = [
            "--system",
            "--user-group",
            "--no-create-home",
            "--shell",
            "/usr/sbin/nologin",
        ];
        Tool::new("useradd")
            .args(options)
            .arg(ETCD_USER)
            .ok()
            .await?;
    }
    let data = paths.at(&etcd_manifest::data_dir(&manifest)?);
    Tool::new("chown")
        .args([format!("{ETCD_USER}:"), data.display().to_string()])
        .ok()
        .await?;
    files::set_mode(&data, 0o700)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_of_0_5_0_is_hardened_as_its_documents_say() {
        let text = r#"# Generated from security: {"auditLog":false,"profile":"cis"}
{"apiServer":{"extraArgs":[{"name":"profiling","value":"false"}]},"apiVersion":"kubeadm.k8s.io/v1beta4","kind":"ClusterConfiguration"}
---
{"apiVersion":"kubelet.config.k8s.io/v1beta1","kind":"KubeletConfiguration","seccompDefault":true}
"#;
        let mut cluster = ClusterConfig {
            kubeadm_documents: vec![text.to_owned()],
            ..ClusterConfig::default()
        };
        let read = hardening(&cluster).unwrap();
        assert!(read.cis);
        assert_eq!(read.settings, ["--profiling", "seccompDefault"]);
        cluster.hardening = Some(Hardening::default());
        assert!(!hardening(&cluster).unwrap().cis);
    }
}
