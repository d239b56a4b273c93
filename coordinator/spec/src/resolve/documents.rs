//! Validates the user's kubeadm documents, so that errors are reported at once rather than when a node joins.

use super::{Resolver, SpecNode};
use crate::documents::Documents;
use crate::kubeadm::managed::ManagedFields;
use crate::kubeadm::{Findings, arguments, convert, schema};
use crate::{security, shutdown_delay};
use quorate_proto::kubeadm::documents::{Kind, kind_of, read};
use quorate_proto::kubeadm::security::Security;
use quorate_proto::kubeadm::{guard, ours};
use quorate_proto::v1::{ClusterConfig, NodeConfig, Problem};
use serde_json::Value;

/// kubeadm's default for the kubelet.
const SYSTEMD: &str = "systemd";

pub(super) struct Document {
    pub kind: Kind,
    pub value: Value,
    as_written: Value,
    /// The index of the text that contains the document.
    text: usize,
    pub location: String,
}

impl Resolver<'_> {
    pub(super) fn read_documents(&mut self, texts: &[String]) -> Vec<Document> {
        let mut documents = Vec::new();
        if !self.file.distribution.has_kubernetes() {
            return documents;
        }
        for (text, (location, content)) in self.locations().iter().zip(texts).enumerate() {
            let written = read(content).unwrap_or_else(|problem| {
                self.problems.push(problem.at(location));
                Vec::new()
            });
            for (number, as_written) in (1..).zip(written) {
                let location = format!("{location}, document {number}");
                for value in convert::normalize(as_written.clone()) {
                    match kind_of(&value) {
                        Ok(kind) => documents.push(Document {
                            kind,
                            value,
                            as_written: as_written.clone(),
                            text,
                            location: location.clone(),
                        }),
                        Err(problem) => self.problems.push(problem.at(&location)),
                    }
                }
            }
        }
        documents
    }

    /// Returns the texts for the agents. A text in which nothing had to change stays as it was written.
    pub(super) fn check_documents(
        &mut self,
        mut documents: Vec<Document>,
        cluster: &ClusterConfig,
        nodes: &[SpecNode],
    ) -> Vec<String> {
        let mut texts = cluster.kubeadm_documents.clone();
        if !self.file.distribution.has_kubernetes() {
            return texts;
        }
        let nodes = nodes.iter().map(|node| &node.config);
        let nodes: Vec<&NodeConfig> = nodes.filter(|node| node.member || node.worker).collect();
        let own = self.own_fields(cluster);
        let managed = ManagedFields {
            cluster: &own,
            nodes: &nodes,
        };
        for document in &mut documents {
            self.check_document(document, &managed);
        }
        let kubelets = documents.iter().filter(|it| it.kind == Kind::Kubelet);
        let mut drivers = kubelets.filter_map(|it| it.value["cgroupDriver"].as_str());
        self.check_cgroups(drivers.next_back().unwrap_or(SYSTEMD));
        for of_text in documents.chunk_by(|one, other| one.text == other.text) {
            if of_text.iter().any(|it| it.value != it.as_written) {
                let json = of_text.iter().map(|it| format!("{}\n", it.value));
                texts[of_text[0].text] = json.collect::<Vec<_>>().join("---\n");
            }
        }
        texts
    }

    /// Adds the fields of the file that stand for further documents to the user's `own`.
    pub(super) fn with_generated(&mut self, own: Vec<String>) -> Documents {
        let documents = Documents {
            shutdown_delay_seconds: self.or_report(shutdown_delay::resolve(self.file, &own)),
            security: self.security(&own),
            own,
        };
        if let Some(generated) = documents
            .of_security()
            .filter(|it| !it.overridden.is_empty())
        {
            let names = generated.overridden.join(", ");
            self.findings.warnings.push(format!("these settings of your kubeadm documents take precedence over the security section: {names}"));
        }
        documents
    }

    fn security(&mut self, texts: &[String]) -> Option<Security> {
        let section = self.file.security?;
        if !self.file.distribution.has_kubernetes() {
            self.report(
                "security",
                "the section applies only to Kubernetes; remove it",
            );
            return None;
        }
        self.or_report(security::check(&section, texts).map(|()| Some(section)))
    }

    /// The cluster configuration in which the file's own networking fields override the documents'.
    fn own_fields(&self, cluster: &ClusterConfig) -> ClusterConfig {
        let own = &self.file.kubernetes;
        let or = |own: &Option<String>, other: &String| own.as_ref().unwrap_or(other).clone();
        ClusterConfig {
            pod_subnet: or(&own.pod_subnet, &cluster.pod_subnet),
            service_subnet: or(&own.service_subnet, &cluster.service_subnet),
            dns_domain: or(&own.dns_domain, &cluster.dns_domain),
            ..cluster.clone()
        }
    }

    fn check_document(&mut self, document: &mut Document, managed: &ManagedFields<'_>) {
        let kind = document.kind;
        let cluster = managed.cluster;
        let mut found = Findings::default();
        schema::check(kind, &document.value, &cluster.version, &mut found);
        arguments::check(kind, &document.value, self.containerd_driver(), &mut found);
        managed.apply(kind, &mut document.value, &mut found);
        let placed = |problem: Problem| {
            let location = format!("{}, {}", document.location, problem.r#where);
            problem.at(location)
        };
        // Anything that an agent would reject is fatal. Node names and addresses have been removed by now, so checking one node is enough.
        let node = managed.nodes.first();
        let ours = node.map(|node| ours::document(kind, cluster, node));
        for refused in guard::check(kind, &ours.unwrap_or_default(), &document.value) {
            let known = found
                .mistakes
                .iter()
                .position(|it| it.r#where == refused.r#where);
            let problem = known.map_or(refused, |at| found.mistakes.remove(at));
            self.problems.push(placed(problem));
        }
        let mistakes = found.mistakes.into_iter().map(placed);
        self.findings.mistakes.extend(mistakes);
        self.findings.warnings.extend(found.warnings);
    }

    /// The location of each text of documents, for error messages.
    fn locations(&self) -> Vec<String> {
        let kubernetes = &self.file.kubernetes;
        let inline = kubernetes.config.iter();
        let inline = inline.map(|_| self.origin.place("kubernetes.config"));
        let list = self.origin.place("kubernetes.configFiles");
        let files = kubernetes.config_files.iter();
        inline
            .chain(files.map(|path| format!("{list}, {path}")))
            .collect()
    }

    /// containerd's cgroup driver. It is not known if there are drop-ins, which may change it.
    fn containerd_driver(&self) -> Option<&'static str> {
        let containerd = &self.file.kubernetes.containerd;
        let systemd = containerd.systemd_cgroup.unwrap_or(true);
        let driver = if systemd { SYSTEMD } else { "cgroupfs" };
        containerd.drop_ins.is_empty().then_some(driver)
    }

    fn check_cgroups(&mut self, driver: &str) {
        if let Some(systemd) = self.containerd_driver().map(|it| it == SYSTEMD)
            && systemd != (driver == SYSTEMD)
        {
            self.report(
                "kubernetes.containerd.systemdCgroup",
                format!("systemdCgroup is {systemd}, but the kubelet's cgroupDriver is {driver:?}: pods start only if both use the same cgroup driver"),
            );
        }
    }
}

#[cfg(test)]
mod tests;
