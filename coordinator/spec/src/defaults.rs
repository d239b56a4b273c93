//! The defaults that are fixed when a cluster is created (pure).
//!
//! A file resolves to what it says. [`apply`] then adds what the cluster's [`Defaults`] give it. The agents reserve the memory, because
//! the amount depends on the machine.

#[cfg(test)]
mod tests;

use super::Spec;
use quorate_proto::kubeadm::documents::parse;
use quorate_proto::kubeadm::encryption;
use quorate_proto::kubeadm::security::Security;
use quorate_proto::v1::{CheckName, Code, Defaults, Finding, Problem, Severity};
use serde_json::Value;

pub const OF_NEW_CLUSTERS: Defaults = Defaults::Protective;

/// The settings of the API servers.
pub struct ApiServer<'a> {
    /// Normalized kubeadm documents.
    pub documents: Vec<Value>,
    /// The contents of the control planes' `files`. One of them may be a patch with which kubeadm adds a flag.
    pub files: Vec<&'a str>,
}

impl<'a> ApiServer<'a> {
    fn of(spec: &'a Spec) -> Self {
        let documents = parse(&spec.cluster.kubeadm_documents).unwrap_or_default();
        let files = spec.files.iter().filter(|file| file.members);
        ApiServer {
            documents: Vec::from_iter(documents.into_iter().map(|(_, document)| document)),
            files: Vec::from_iter(files.map(|file| file.content.0.as_str())),
        }
    }

    fn has_flag(&self, name: &str) -> bool {
        let documents = self.documents.iter();
        let lists = documents.filter_map(|document| document["apiServer"]["extraArgs"].as_array());
        let is_listed = lists.flatten().any(|argument| argument["name"] == name);
        let flag = format!("--{name}");
        is_listed || self.files.iter().any(|text| text.contains(&flag))
    }

    fn encrypts(&self) -> bool {
        self.has_flag(encryption::FLAG)
    }

    /// An API server records nothing unless it has both a policy and a destination.
    fn audits(&self) -> bool {
        let destinations = ["audit-log-path", "audit-webhook-config-file"];
        self.has_flag("audit-policy-file") && destinations.iter().any(|flag| self.has_flag(flag))
    }

    fn is_rootless(&self) -> bool {
        let documents = self.documents.iter();
        let mut gates = documents
            .filter_map(|document| document["featureGates"]["RootlessControlPlane"].as_bool());
        gates.next_back() == Some(true)
    }

    /// The `security` section of a file that has none. It has only what no workload notices, and leaves out what the user has set up.
    pub fn implied_security(&self, defaults: Defaults) -> Option<Security> {
        match defaults {
            Defaults::Kubeadm => None,
            // It could neither read the key nor write the log.
            Defaults::Protective if self.is_rootless() => None,
            Defaults::Protective => Some(Security {
                encrypt_secrets: !self.encrypts(),
                audit_log: !self.audits(),
                ..Security::OFF
            }),
        }
    }
}

/// It changes nothing in a desired state that has these defaults already.
pub fn apply(spec: &mut Spec, defaults: Defaults) {
    if !spec.has_kubernetes() {
        return;
    }
    spec.cluster.set_defaults(defaults);
    if spec.documents.security.is_none()
        && let Some(implied) = ApiServer::of(spec).implied_security(defaults)
    {
        spec.documents.security = Some(implied);
        spec.cluster.kubeadm_documents = spec.documents.render();
    }
}

/// Names a cluster whose file leaves its Secrets in clear, or its requests unrecorded. That is no warning if the file says so.
pub fn finding(spec: &Spec) -> Option<Finding> {
    const NAME: CheckName = CheckName::Hardening;
    if !spec.has_kubernetes() {
        return None;
    }
    let server = ApiServer::of(spec);
    let what = match (server.encrypts(), server.audits()) {
        (true, true) => return None,
        (true, false) => "the cluster file keeps no audit log",
        (false, true) => "the cluster file leaves Secrets in clear in etcd and its snapshots",
        (false, false) => {
            "the cluster file leaves Secrets in clear in etcd and its snapshots, and keeps no audit log"
        }
    };
    let (severity, next) = match spec.documents.security.is_some() {
        true => (
            Severity::Ignored,
            "turn on encryptSecrets and auditLog in the security section".to_owned(),
        ),
        false if spec.ignores(NAME) => (Severity::Ignored, String::new()),
        false => (
            Severity::Warning,
            format!(
                "add the security section (man quorate-hardening) to the cluster file and apply it; or add {NAME} to ignorePreflightErrors"
            ),
        ),
    };
    let problem = Problem::new(Code::HardeningOff, what)
        .at(&spec.cluster.name)
        .next(next);
    Some(Finding::new(NAME, severity, Some(problem)))
}
