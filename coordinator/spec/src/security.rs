//! Turns the `security` section into kubeadm documents (pure). They have only the settings that the user's documents leave open.

#[cfg(test)]
mod tests;

use super::{FieldError, shutdown_delay};
use quorate_proto::kubeadm::documents::{Kind, parse};
use quorate_proto::kubeadm::ours::CERTIFICATES;
use quorate_proto::kubeadm::security::{
    AUDIT_POLICY, ENCRYPTION_CONFIG, PodSecurity, Profile, Security,
};
use serde_json::{Value, json};

/// The setting that makes the API servers refuse the kubelets' self-signed certificates.
pub const VERIFIES_KUBELETS: &str =
    "ClusterConfiguration.apiServer.extraArgs.kubelet-certificate-authority";
pub const ENCRYPTS: &str = "ClusterConfiguration.apiServer.extraArgs.encryption-provider-config";
const API_SERVER: &str = "apiServer";
const AUDIT_FOLDER: &str = "/var/log/quorate-audit";
/// The TLS 1.2 suites with forward secrecy and authenticated encryption.
const CIPHERS: [&str; 6] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
];

pub(crate) struct Generated {
    pub text: String,
    /// The user's settings that differ from the section's.
    pub overridden: Vec<String>,
    /// The flags and the kubelet's fields that the text sets.
    pub settings: Vec<String>,
}

struct Builder {
    user: Vec<(Kind, Value)>,
    cluster: Value,
    kubelet: Value,
    overridden: Vec<String>,
    settings: Vec<String>,
}

/// `texts` are the user's documents.
pub(crate) fn check(section: &Security, texts: &[String]) -> Result<(), FieldError> {
    let gate = "/featureGates/RootlessControlPlane";
    let is_rootless = Builder::new(texts).user_field(Kind::Cluster, gate) == Some(&json!(true));
    if is_rootless && (section.encrypt_secrets || section.audit_log) {
        let what = "with RootlessControlPlane, the API server can neither read the encryption key nor write the audit log: set encryptSecrets and auditLog to false";
        return Err(("security", what.to_owned()));
    }
    Ok(())
}

/// `texts` are the user's documents.
pub(crate) fn generate(
    section: &Security,
    texts: &[String],
    has_shutdown_delay: bool,
) -> Generated {
    let mut it = Builder::new(texts);
    // Pods reach an API server through its Service until kube-proxy has noticed that it stops.
    if !has_shutdown_delay {
        it.api_server(shutdown_delay::FLAG, "3s");
    }
    if section.encrypt_secrets {
        it.api_server("encryption-provider-config", ENCRYPTION_CONFIG);
    }
    if section.audit_log {
        it.audit_log();
    }
    if section.verify_kubelets {
        it.verify_kubelets();
    }
    if !section.profiling {
        for component in [API_SERVER, "controllerManager", "scheduler"] {
            it.argument(component, "profiling", "false");
        }
        it.kubelet("enableProfilingHandler", json!(false));
    }
    if section.default_seccomp {
        it.kubelet("seccompDefault", json!(true));
    }
    if section.pod_security != PodSecurity::Privileged {
        it.api_server(
            "admission-control-config-file",
            &section.pod_security.config(),
        );
    }
    if section.profile == Profile::Cis {
        it.api_server("service-account-extend-token-expiration", "false");
        it.api_server("tls-cipher-suites", &CIPHERS.join(","));
        it.kubelet("tlsCipherSuites", json!(CIPHERS));
    }
    let (section, cluster, kubelet) = (json!(section), it.cluster, it.kubelet);
    Generated {
        text: format!("# Generated from security: {section}\n{cluster}\n---\n{kubelet}\n"),
        overridden: it.overridden,
        settings: it.settings,
    }
}

impl Builder {
    fn new(texts: &[String]) -> Self {
        Builder {
            user: parse(texts).unwrap_or_default(),
            cluster: Kind::Cluster.document(),
            kubelet: Kind::Kubelet.document(),
            overridden: Vec::new(),
            settings: Vec::new(),
        }
    }

    fn audit_log(&mut self) {
        if self.api_server("audit-log-path", &format!("{AUDIT_FOLDER}/audit.log")) {
            // A later document replaces the whole list.
            let own = self
                .user_field(Kind::Cluster, "/apiServer/extraVolumes")
                .and_then(Value::as_array);
            let mut volumes = own.cloned().unwrap_or_default();
            if volumes.iter().all(|it| it["mountPath"] != AUDIT_FOLDER) {
                volumes.push(json!({"name": "quorate-audit", "hostPath": AUDIT_FOLDER, "mountPath": AUDIT_FOLDER, "pathType": "DirectoryOrCreate"}));
            }
            self.cluster[API_SERVER]["extraVolumes"] = json!(volumes);
        }
        self.api_server("audit-policy-file", AUDIT_POLICY);
        for (name, value) in [
            ("audit-log-maxage", "30"),
            ("audit-log-maxbackup", "10"),
            ("audit-log-maxsize", "100"),
        ] {
            self.api_server(name, value);
        }
    }

    /// The cluster's CA cannot vouch for a certificate that the user has chosen.
    fn verify_kubelets(&mut self) {
        if self
            .user_field(Kind::Kubelet, "/tlsCertFile")
            .is_some_and(|it| it != "")
        {
            self.overridden
                .push("KubeletConfiguration tlsCertFile".to_owned());
        } else if self.kubelet("serverTLSBootstrap", json!(true)) {
            self.api_server(
                "kubelet-certificate-authority",
                &format!("{CERTIFICATES}/ca.crt"),
            );
        }
    }

    fn api_server(&mut self, name: &str, value: &str) -> bool {
        self.argument(API_SERVER, name, value)
    }

    /// Returns whether the argument gets this value.
    fn argument(&mut self, component: &str, name: &str, value: &str) -> bool {
        let documents = self.user.iter().filter(|it| it.0 == Kind::Cluster);
        let mut arguments = documents
            .filter_map(|it| it.1[component]["extraArgs"].as_array())
            .flatten();
        match arguments.rfind(|it| it["name"] == name) {
            Some(own) if own["value"] != value => {
                self.overridden
                    .push(format!("ClusterConfiguration {component}.extraArgs.{name}"));
                return false;
            }
            Some(_) => {}
            None => {
                self.settings.push(format!("--{name}"));
                let list = &mut self.cluster[component]["extraArgs"];
                let earlier = list.as_array().into_iter().flatten().cloned();
                *list = earlier
                    .chain([json!({"name": name, "value": value})])
                    .collect();
            }
        }
        true
    }

    /// Returns whether the field gets this value.
    fn kubelet(&mut self, field: &str, value: Value) -> bool {
        match self.user_field(Kind::Kubelet, &format!("/{field}")) {
            Some(own) if *own != value => {
                self.overridden
                    .push(format!("KubeletConfiguration {field}"));
                return false;
            }
            Some(_) => {}
            None => {
                self.settings.push(field.to_owned());
                self.kubelet[field] = value;
            }
        }
        true
    }

    fn user_field(&self, kind: Kind, pointer: &str) -> Option<&Value> {
        let documents = self.user.iter().rev().filter(|it| it.0 == kind);
        documents.filter_map(|it| it.1.pointer(pointer)).next()
    }
}
