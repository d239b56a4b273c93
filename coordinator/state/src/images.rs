//! Lists the images that a Kubernetes node needs and that no artifact contains. The node must already have them, or
//! pull them from a registry.

use super::artifacts::ArtifactChoice;
use super::desired::{self, ArtifactNeeds};
use quorate_artifacts::compare_versions;
use quorate_proto::kubeadm::documents::{Kind, parse};
use quorate_proto::kubeadm::{configures_registries, is_image};
use quorate_proto::releases::{self, Minor};
use quorate_proto::v1::{ArtifactRef, NodeConfig};
use quorate_spec::Spec;
use quorate_spec::images::full_name;
use serde_json::Value;

/// kubeadm's default image repository.
const REPOSITORY: &str = "registry.k8s.io";

/// Identifies the image archives that the cluster's nodes should have. Archives that an older release stored are ignored, so that upgrading
/// the coordinator changes no plan. Empty if there are no others.
pub fn digest(spec: &Spec, artifacts: &dyn ArtifactChoice) -> String {
    let archives = artifacts.choose(&ArtifactNeeds {
        images: spec.has_kubernetes(),
        ..ArtifactNeeds::default()
    });
    let counted = archives.iter().filter(|it| it.sequence > 0);
    let digests: Vec<&String> = counted.map(|it| &it.digest).collect();
    match digests.is_empty() {
        true => String::new(),
        false => desired::digest(&digests).0,
    }
}

/// Gives Traefik an image that the nodes can get, unless the file names its version.
pub fn choose_traefik(spec: &mut Spec, old: Option<&Spec>, artifacts: &dyn ArtifactChoice) {
    let archives = artifacts.choose(&ArtifactNeeds {
        images: spec.has_kubernetes(),
        ..ArtifactNeeds::default()
    });
    let images = archives.iter().flat_map(|archive| &archive.images);
    spec.choose_traefik_image(old, &Vec::from_iter(images.map(String::as_str)));
}

pub fn missing(spec: &Spec, node: &NodeConfig, artifacts: &[ArtifactRef]) -> Vec<String> {
    if !spec.has_kubelet(node) {
        return Vec::new();
    }
    let held = || artifacts.iter().flat_map(|artifact| &artifact.images);
    let mut missing = wanted(spec, node);
    missing.push(sandbox(spec, artifacts));
    missing.retain(|wanted| !held().any(|image| is_image(image, wanted)));
    missing
}

/// Whether the cluster file configures registries or a proxy for containerd, which may then pull images that the node cannot reach directly.
pub fn has_registries(spec: &Spec) -> bool {
    let mut registries = spec.access.registries.values();
    let mut drop_ins = spec.containerd.iter().flat_map(|it| it.drop_ins.values());
    spec.access.proxy.is_some()
        || registries.any(|it| !it.mirrors.is_empty())
        || drop_ins.any(|settings| configures_registries(settings))
}

/// The images that `node` needs. Those whose version kubeadm chooses have no tag, because kubeadm is not installed yet.
fn wanted(spec: &Spec, node: &NodeConfig) -> Vec<String> {
    let user = parse(&spec.cluster.kubeadm_documents).unwrap_or_default();
    let field = |path: &str| {
        let cluster = user.iter().filter(|(kind, _)| *kind == Kind::Cluster);
        cluster.filter_map(|(_, it)| it.pointer(path)).next_back()
    };
    let text = |path: &str| {
        field(path)
            .and_then(Value::as_str)
            .filter(|it| !it.is_empty())
    };
    let runs = |part: &str| field(&format!("{part}/disabled")) != Some(&Value::Bool(true));
    let repository = &*repository(spec);
    let chosen = |part: &str, name: &str| {
        let repository = text(&format!("{part}/imageRepository")).unwrap_or(repository);
        // CoreDNS is the only image in a subdirectory of the default repository.
        let below = match name == "coredns" && repository == REPOSITORY {
            true => "coredns/",
            false => "",
        };
        let tag = text(&format!("{part}/imageTag")).map(|tag| format!(":{tag}"));
        format!("{repository}/{below}{name}{}", tag.unwrap_or_default())
    };
    let mut images = spec.images.clone();
    let mut own = vec![];
    if runs("/proxy") {
        own.push("kube-proxy");
    }
    if runs("/dns") {
        images.push(chosen("/dns", "coredns"));
    }
    if node.member {
        own.extend([
            "kube-apiserver",
            "kube-controller-manager",
            "kube-scheduler",
        ]);
    }
    if spec.holds_etcd(node) {
        images.push(chosen("/etcd/local", "etcd"));
    }
    let version = &spec.cluster.version;
    images.extend(own.iter().map(|it| format!("{repository}/{it}:{version}")));
    images
}

/// The image of the patch release that leads to the etcd of the file's version. `None` if etcd is external, or the user has chosen its tag.
pub fn etcd_patch(spec: &Spec) -> Option<String> {
    let etcd = releases::default_etcd(Minor::parse(&spec.cluster.version)?)?;
    let rule = releases::etcd_upgrade(etcd)?;
    let node = spec.members().next().filter(|_| spec.has_kubernetes())?;
    // The add-ons' images come first.
    let mut kubeadms = wanted(spec, &node.config)
        .into_iter()
        .skip(spec.images.len());
    let untagged = kubeadms.find(|it| it.ends_with("/etcd"))?;
    Some(format!("{untagged}:{}", rule.tag()))
}

fn repository(spec: &Spec) -> String {
    let user = parse(&spec.cluster.kubeadm_documents).unwrap_or_default();
    let cluster = user.iter().filter(|(kind, _)| *kind == Kind::Cluster);
    let mut named = cluster.filter_map(|(_, it)| it["imageRepository"].as_str());
    let named = named.next_back().filter(|it| !it.is_empty());
    named.unwrap_or(REPOSITORY).to_owned()
}

/// The pause image from the archives, because containerd's default cannot be pulled without a registry. If there are several, this is the
/// highest version under the cluster's `imageRepository`.
pub fn pause_image(spec: &Spec, artifacts: &[ArtifactRef]) -> Option<String> {
    let repository = repository(spec);
    let images = artifacts.iter().flat_map(|artifact| &artifact.images);
    let pauses = images.filter_map(|image| {
        let (from, tag) = image.split_once("/pause:")?;
        Some((from == repository, tag, image))
    });
    let best = pauses.max_by(|a, b| a.0.cmp(&b.0).then_with(|| compare_versions(a.1, b.1)));
    best.map(|(_, _, image)| image.clone())
}

/// The pause image that containerd will run. Without a tag, the agent takes one that the node has, or kubeadm's.
fn sandbox(spec: &Spec, artifacts: &[ArtifactRef]) -> String {
    let named = spec.containerd.as_ref().map(|it| &it.sandbox_image);
    named
        .filter(|it| !it.is_empty())
        .map(|it| full_name(it))
        .or_else(|| pause_image(spec, artifacts))
        .unwrap_or_else(|| format!("{}/pause", repository(spec)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_spec::resolve::resolve;
    use serde_json::json;
    use std::collections::BTreeMap;

    fn spec(config: &str) -> Spec {
        let file = json!({
            "name": "c", "distribution": "kubeadm", "version": "1.33.13",
            "nodes": [
                {"name": "cp", "address": "10.0.0.1", "roles": ["control-plane"]},
                {"name": "w", "address": "10.0.0.2", "roles": ["worker"]},
            ],
            "kubernetes": {"config": config, "addons": ["cni.yaml"]},
        });
        let cni = "apiVersion: v1\nkind: Pod\nspec: {containers: [{image: 'quay.io/cni:v1'}]}";
        let attachments = BTreeMap::from([("cni.yaml".to_owned(), cni.to_owned())]);
        resolve(&file.to_string(), &attachments, &|_| None).expect("a valid file")
    }

    fn archives(images: &[&str]) -> Vec<ArtifactRef> {
        let archive = |image: &&str| ArtifactRef {
            images: vec![(*image).to_owned()],
            ..ArtifactRef::default()
        };
        images.iter().map(archive).collect()
    }

    #[test]
    fn always_pull_images_changes_every_nodes_installation() {
        let installed = |plugin: &str| {
            quorate_spec::settings::of_install(&spec(&format!(
                "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\napiServer: {{extraArgs: [{{name: enable-admission-plugins, value: 'NodeRestriction,{plugin}'}}]}}"
            )))
        };
        assert_eq!(installed("Priority"), installed("LimitRanger"));
        assert_ne!(installed("Priority"), installed("AlwaysPullImages"));
    }

    #[test]
    fn a_drop_in_can_configure_registries() {
        const MIRRORS: &str = "[plugins.'io.containerd.cri.v1.images'.registry]";
        let mut spec = spec("");
        assert!(!has_registries(&spec));
        let containerd = spec.containerd.get_or_insert_default();
        let drop_in = ("mirrors".to_owned(), MIRRORS.to_owned());
        containerd.drop_ins.extend([drop_in]);
        assert!(has_registries(&spec));
    }

    #[test]
    fn images_in_no_artifact_are_missing_for_each_role() {
        const CLUSTER: &str = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n";
        const ALL: [&str; 8] = [
            "quay.io/cni:v1",
            "registry.k8s.io/coredns/coredns:v1.12.0",
            "registry.k8s.io/etcd:3.5.24-0",
            "registry.k8s.io/kube-proxy:v1.33.13",
            "registry.k8s.io/kube-apiserver:v1.33.13",
            "registry.k8s.io/kube-controller-manager:v1.33.13",
            "registry.k8s.io/kube-scheduler:v1.33.13",
            "registry.k8s.io/pause:3.10",
        ];
        let mirror = format!(
            "{CLUSTER}imageRepository: mirror.local\nproxy: {{disabled: true}}\ndns: {{disabled: true}}\netcd: {{local: {{imageTag: '3.6'}}}}\n"
        );
        for (config, node, held, expected) in [
            ("", "cp", &ALL[..], &[][..]),
            ("", "w", &ALL, &[]),
            ("", "cp", &ALL[1..], &ALL[..1]),
            (
                "",
                "cp",
                &ALL[..2],
                &[
                    "registry.k8s.io/etcd",
                    ALL[3],
                    ALL[4],
                    ALL[5],
                    ALL[6],
                    "registry.k8s.io/pause",
                ],
            ),
            (
                "",
                "w",
                &[],
                &[
                    ALL[0],
                    "registry.k8s.io/coredns/coredns",
                    ALL[3],
                    "registry.k8s.io/pause",
                ],
            ),
            (&mirror, "w", &ALL, &[]),
            (&mirror, "w", &ALL[..1], &["mirror.local/pause"]),
            (
                &mirror,
                "cp",
                &ALL,
                &[
                    "mirror.local/etcd:3.6",
                    "mirror.local/kube-apiserver:v1.33.13",
                    "mirror.local/kube-controller-manager:v1.33.13",
                    "mirror.local/kube-scheduler:v1.33.13",
                ],
            ),
        ] {
            let spec = spec(config);
            let node = &spec.node(node).expect("a node").config;
            let found = missing(&spec, node, &archives(held));
            assert_eq!(found, expected, "{config} {} {held:?}", node.name);
        }
    }

    #[test]
    fn the_pause_image_follows_the_repository() {
        let held = [
            "a.example/pause:3.9",
            "a.example/pause:3.10",
            "registry.k8s.io/pause:3.6",
        ];
        let config = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nimageRepository: a.example\n";
        for (config, expected) in [("", held[2]), (config, held[1])] {
            let chosen = pause_image(&spec(config), &archives(&held));
            assert_eq!(chosen.as_deref(), Some(expected));
        }
    }

    #[test]
    fn the_digest_ignores_archives_of_earlier_releases() {
        struct Stored(&'static [(&'static str, u64)]);
        impl ArtifactChoice for Stored {
            fn choose(&self, _: &ArtifactNeeds) -> Vec<ArtifactRef> {
                let archive = |(digest, sequence): &(&str, u64)| ArtifactRef {
                    digest: (*digest).to_owned(),
                    sequence: *sequence,
                    ..ArtifactRef::default()
                };
                self.0.iter().map(archive).collect()
            }
        }
        let of = |stored| digest(&spec(""), &Stored(stored));
        assert_eq!(of(&[("a", 0)]), "");
        assert_ne!(of(&[("a", 0), ("b", 1)]), "");
        assert_ne!(of(&[("a", 1)]), of(&[("b", 2)]));
        assert_eq!(of(&[("a", 1)]), of(&[("a", 3)]));
    }
}
