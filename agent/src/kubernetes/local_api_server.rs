//! Finds the address of this node's API server in its static pod manifest.

use super::client::local_endpoint;
use super::kubeconfig::split_authority;
use crate::paths::Paths;
use crate::state::markers;
use quorate_proto::v1::Markers;

const MANIFEST: &str = "manifests/kube-apiserver.yaml";
const PARKED_MANIFEST: &str = "tmp/kube-apiserver.yaml";
/// Next to the manifests that are set aside. It stays until a reset, so that each later step can be repeated.
pub const KEPT_MANIFEST: &str = "rejoining-etcd.yaml";
const ANNOTATION: &str = "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint:";

/// `None` on a node without an API server. The host's addresses are not used, because one of them may be the virtual IP.
pub fn api_server(paths: &Paths) -> Option<(String, u16)> {
    let manifest = std::fs::read_to_string(paths.kubernetes_folder().join(MANIFEST)).ok()?;
    advertised(&manifest).or_else(|| local_endpoint(paths).ok())
}

/// Where the API server listens, or will listen: a control plane has its kubeconfigs before it has the manifest.
pub fn intended_api_server(paths: &Paths) -> Option<(String, u16)> {
    api_server(paths).or_else(|| local_endpoint(paths).ok())
}

/// Also true while a recovery has moved the API server's manifest aside.
pub fn is_control_plane(paths: &Paths) -> bool {
    [MANIFEST, PARKED_MANIFEST]
        .iter()
        .any(|it| paths.kubernetes_folder().join(it).exists())
}

/// Whether this control plane has given up an etcd member, and kept its Node and its pods.
pub fn is_rejoining(paths: &Paths) -> bool {
    paths.kubernetes("tmp").join(KEPT_MANIFEST).exists()
}

/// A control plane that rejoins has lost its marker, and still runs its pods.
pub fn is_in_cluster(paths: &Paths, markers: &Markers) -> bool {
    markers::has_joined(markers) || is_rejoining(paths)
}

fn advertised(manifest: &str) -> Option<(String, u16)> {
    let value = manifest
        .lines()
        .find_map(|line| line.trim().strip_prefix(ANNOTATION))?;
    split_authority(value.trim().trim_matches(['"', '\'']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_kubeadms_annotation() {
        for (line, expected) in [
            ("10.77.0.11:6443", Some(("10.77.0.11", 6443))),
            ("'[fd00::1]:6443'", Some(("fd00::1", 6443))),
            ("nonsense", None),
        ] {
            let text = format!("metadata:\n  annotations:\n    {ANNOTATION} {line}\n");
            let expected = expected.map(|(host, port)| (host.to_owned(), port));
            assert_eq!(advertised(&text), expected, "{line}");
        }
        assert_eq!(advertised("kind: Pod"), None);
    }
}
