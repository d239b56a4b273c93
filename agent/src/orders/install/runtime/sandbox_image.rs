//! Chooses the pause image when neither the cluster file nor the artifacts name one. containerd's built-in default has a tag of its own
//! and ignores `imageRepository`, so a node without access to the public registry could not start any pod with it.

use crate::host::tool::Tool;
use crate::kubeadm::user_settings::{DEFAULT_REPOSITORY, Documents};
use quorate_proto::debian::version::compare;
use quorate_proto::v1::ClusterConfig;
use std::collections::BTreeSet;

/// `hosts`: the image in the host's own configuration. Returns `None` to leave the choice to containerd.
pub async fn image(
    cluster: &ClusterConfig,
    documents: &Documents,
    hosts: Option<&str>,
    present: &BTreeSet<String>,
) -> Option<String> {
    let repository = documents.image_repository();
    let listed = Tool::new("kubeadm")
        .args(["config", "images", "list"])
        .args(["--kubernetes-version", &cluster.version])
        .args(["--image-repository", repository])
        .ok()
        .await;
    let listed = listed.map(|it| it.stdout).unwrap_or_default();
    let kubeadms = listed.lines().find(|image| image.contains("/pause:"));
    choose(repository, hosts, kubeadms, present).map(str::to_owned)
}

/// Prefers an image that is on the node to one that has to be pulled.
fn choose<'a>(
    repository: &str,
    hosts: Option<&'a str>,
    kubeadms: Option<&'a str>,
    present: &'a BTreeSet<String>,
) -> Option<&'a str> {
    let prefix = format!("{repository}/pause:");
    let tags = present.iter().filter(|image| image.starts_with(&prefix));
    let newest = tags
        .map(String::as_str)
        .max_by(|one, other| compare(&one[prefix.len()..], &other[prefix.len()..]));
    // `containerd config default` writes one of these, so they are not a choice of the administrator.
    let is_default = |image: &str| {
        let registry = image.split_once("/pause:").map(|it| it.0);
        matches!(registry, Some(DEFAULT_REPOSITORY | "k8s.gcr.io"))
    };
    let mut named = hosts.into_iter().chain(kubeadms);
    named
        .find(|image| present.contains(*image))
        .or(newest)
        .or(hosts.filter(|image| !is_default(image)))
        .or(kubeadms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_image_is_one_that_the_node_has_or_can_pull() {
        const KUBEADM: &str = "mirror:5000/k8s/pause:3.10";
        const OLDER: &str = "mirror:5000/k8s/pause:3.9";
        const NEWER: &str = "mirror:5000/k8s/pause:3.10.1";
        const STOCK: &str = "registry.k8s.io/pause:3.6";
        const OWN: &str = "corp.example/pause:1";
        for (hosts, present, expected) in [
            (None, &[][..], KUBEADM),
            (Some(STOCK), &[], KUBEADM),
            (Some(STOCK), &[STOCK, KUBEADM], STOCK),
            (Some(OWN), &[], OWN),
            (Some(OWN), &[KUBEADM], KUBEADM),
            (None, &[NEWER, KUBEADM], KUBEADM),
            (Some(STOCK), &[OLDER, NEWER], NEWER),
        ] {
            let present = present.iter().map(|it| (*it).to_owned()).collect();
            let chosen = choose("mirror:5000/k8s", hosts, Some(KUBEADM), &present);
            assert_eq!(chosen, Some(expected), "{hosts:?} {present:?}");
        }
    }
}
