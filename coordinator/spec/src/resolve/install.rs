//! Resolves the package sources, the containerd settings and the add-ons.

use super::Resolver;
use crate::syntax::is_word;
use crate::{addons, images};
use quorate_proto::kubeadm::documents::read;
use quorate_proto::limits::{AGENT_PACKAGE, MAX_MESSAGE_BYTES};
use quorate_proto::v1::{AptSource, Code, ContainerdConfig, Manifest, Problem};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Room for the cluster's settings in the order that carries the add-ons.
const ORDER_OVERHEAD: usize = 16 * 1024;
/// Packages whose version must change only with an update.
const MANAGED_PACKAGES: [&str; 8] = [
    "containerd",
    "containerd.io",
    "etcd-client",
    "etcd-server",
    "kubeadm",
    "kubectl",
    "kubelet",
    AGENT_PACKAGE,
];

impl Resolver<'_> {
    pub(super) fn manifests(&mut self) -> Vec<Manifest> {
        let all = &self.file.kubernetes.addons;
        let mut manifests: Vec<Manifest> = Vec::new();
        for (at, addon) in all.iter().enumerate() {
            let field = match addon.plain {
                true => "kubernetes.addons".to_owned(),
                false => format!("kubernetes.addons[{at}]"),
            };
            match addons::resolve(all, at, self.attachments) {
                Ok(new) if !addon.plain && manifests.iter().any(|it| it.name == new.name) => {
                    self.report(
                        &field,
                        format!(
                            "an earlier add-on is also called {}; set another name",
                            new.name
                        ),
                    );
                }
                Ok(new) => manifests.push(new),
                Err(what) => self.report(&field, what),
            }
        }
        if manifests
            .iter()
            .map(prost::Message::encoded_len)
            .sum::<usize>()
            > MAX_MESSAGE_BYTES - ORDER_OVERHEAD
        {
            self.report(
                "kubernetes.addons",
                "the add-ons are larger than 4 MiB in total; list what a chart does not need in its .helmignore, or apply large ones with kubectl or helm",
            );
        }
        manifests
    }

    pub(super) fn images(&mut self, manifests: &[Manifest]) -> Vec<String> {
        let mut all = BTreeSet::from_iter(images::of(manifests));
        for image in &self.file.kubernetes.images {
            match images::is_name(image) {
                true => drop(all.insert(images::full_name(image))),
                false => self.report(
                    "kubernetes.images",
                    format!("{image:?} is not an image name"),
                ),
            }
        }
        all.into_iter().collect()
    }

    /// Otherwise an invalid add-on would fail only in kubectl, after the first control plane is bootstrapped.
    pub(super) fn check_manifest(&mut self, manifest: &Manifest) {
        let name = &manifest.name;
        let is_object = |it: &Value| it["apiVersion"].is_string() && it["kind"].is_string();
        let cause = match read(&manifest.yaml) {
            Ok(documents) if documents.is_empty() => {
                let warning = format!("the add-on {name} is empty, so nothing is applied from it");
                self.findings.warnings.push(warning);
                return;
            }
            Ok(documents) => match documents.iter().position(|it| !is_object(it)) {
                Some(at) => format!("document {} lacks apiVersion or kind", at + 1),
                None => return,
            },
            Err(problem) => problem.what,
        };
        let problem = Problem::new(
            Code::FileInvalid,
            format!("{name} is not a Kubernetes manifest"),
        )
        .at(self.origin.place("kubernetes.addons"))
        .because(cause)
        .next("correct the file or download it again; list a Helm chart as `chart: PATH`");
        self.problems.push(problem);
    }

    pub(super) fn containerd(&mut self) -> ContainerdConfig {
        let section = &self.file.kubernetes.containerd;
        let mut drop_ins = BTreeMap::new();
        for (name, path) in &section.drop_ins {
            self.check_name("kubernetes.containerd.dropIns", name);
            drop_ins.insert(
                name.clone(),
                self.attachment("kubernetes.containerd.dropIns", path),
            );
        }
        ContainerdConfig {
            drop_ins,
            sandbox_image: section.sandbox_image.clone().unwrap_or_default(),
            systemd_cgroup: section.systemd_cgroup.unwrap_or(true),
            restrict_oom_score_adj: section.restrict_oom_score_adj,
        }
    }

    pub(super) fn packages(&mut self) -> Vec<String> {
        let all = BTreeSet::from_iter(self.file.install.packages.iter().cloned());
        for name in &all {
            // apt removes a package whose name is followed by a minus.
            if !is_word(name, b"+-.") || *name != name.to_lowercase() || name.ends_with('-') {
                let what =
                    format!("{name:?} is not a package name such as open-iscsi, without a version");
                self.report("install.packages", what);
            } else if MANAGED_PACKAGES.contains(&name.as_str()) {
                let what = format!(
                    "quorate installs {name} itself on the nodes that need it; remove it from the list"
                );
                self.report("install.packages", what);
            }
        }
        all.into_iter().collect()
    }

    pub(super) fn apt(&mut self) -> Option<AptSource> {
        let Some(apt) = self.file.install.apt.as_ref() else {
            return self.file.install.host_sources.then(AptSource::default);
        };
        let plain = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic());
        let secure = apt.uri.starts_with("https://")
            || apt.uri.starts_with("http://")
            || apt.uri.starts_with("file:/");
        if !secure || !plain(&apt.uri) {
            self.report(
                "install.apt.uri",
                "it is not a URI that starts with https://, http:// or file:/; percent-encode special characters in a password",
            );
        }
        if !plain(&apt.suite) || !apt.components.iter().all(|c| plain(c)) {
            self.report("install.apt", "suite and components must be single words");
        }
        let key_pem = self.attachment("install.apt.key", &apt.key);
        let line = format!(
            "Types: deb\nURIs: {}\nSuites: {}\nComponents: {}\n",
            apt.uri,
            apt.suite,
            apt.components.join(" ")
        );
        Some(AptSource { line, key_pem })
    }
}
