//! The user's kubeadm documents, which are sent to the agent as written. The coordinator validates them before it changes anything, and the
//! agent merges them over the generated documents. Both use the rules in this module.
//!
//! [`documents`] parses them, [`ours`] generates the base documents, and [`guard`] lists the fields that the user may not change.
//! [`kubelet_names`] has the names that kubelets may serve under, and [`security`] what the `security` section adds.

pub mod documents;
pub mod encryption;
pub mod eviction;
pub mod guard;
pub mod kubelet_names;
pub mod ours;
pub mod security;

use crate::v1::{ClusterConfig, Endpoint, NodeConfig};
use std::net::IpAddr;

/// containerd's socket, in the form that kubeadm expects.
pub const CRI_SOCKET: &str = "unix:///run/containerd/containerd.sock";
/// The API server's port. The load balancer's backends, preflight and the endpoint's health check depend on it.
pub const API_PORT: u16 = 6443;
/// The shutdown delays of an API server that a health check can notice, and that fit into an order's timeout.
pub const SHUTDOWN_DELAY_SECONDS: std::ops::RangeInclusive<u32> = 5..=120;
/// Where the node-local proxy listens.
pub const LOCAL_PROXY: (&str, u16) = ("127.0.0.1", 6444);

/// The address at which nodes reach the API servers.
pub fn node_endpoint(cluster: &ClusterConfig) -> Option<Endpoint> {
    match cluster.node_local {
        true => Some(Endpoint::new(LOCAL_PROXY.0, LOCAL_PROXY.1.into())),
        false => cluster.endpoint.clone(),
    }
}

/// The entry of `kubeletExtraArgs` with which a Node waits for a cloud controller manager.
pub fn external_cloud_provider() -> serde_json::Value {
    serde_json::json!({"name": "cloud-provider", "value": "external"})
}

/// Whether the node's kubelet gets [`external_cloud_provider`].
pub fn has_cloud_provider(cluster: &ClusterConfig, node: &NodeConfig) -> bool {
    let own = if node.member {
        documents::Kind::Init
    } else {
        documents::Kind::Join
    };
    let all = documents::parse(&cluster.kubeadm_documents).unwrap_or_default();
    all.iter()
        .filter(|(kind, _)| *kind == own)
        .filter_map(|(_, document)| document["nodeRegistration"]["kubeletExtraArgs"].as_array())
        .any(|arguments| arguments.contains(&external_cloud_provider()))
}

/// Whether `image` matches `wanted`. If `wanted` has no tag, any tag matches.
pub fn is_image(image: &str, wanted: &str) -> bool {
    let is_tag = |rest: &str| rest.starts_with(':') && !rest.contains('/');
    let rest = image.strip_prefix(wanted);
    rest.is_some_and(|rest| rest.is_empty() || is_tag(rest))
}

/// Whether containerd settings configure registries, either as mirrors or through a configuration path.
pub fn configures_registries(settings: &str) -> bool {
    // The registry table follows the plugin's name, which is quoted.
    ["\".registry", "'.registry"]
        .iter()
        .any(|table| settings.contains(table))
}

/// Returns the address of the `kubernetes` Service, which is the first address of the first service subnet.
pub fn first_service(ranges: &str) -> Option<IpAddr> {
    match crate::cidr::parse(ranges.split(',').next()?)?.network() {
        IpAddr::V4(four) => Some(IpAddr::V4(four.to_bits().checked_add(1)?.into())),
        IpAddr::V6(six) => Some(IpAddr::V6(six.to_bits().checked_add(1)?.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_settings_are_detected_for_containerd_1_and_2() {
        for (settings, tells) in [
            (
                "[plugins.\"io.containerd.grpc.v1.cri\".registry.mirrors.\"docker.io\"]",
                true,
            ),
            ("[plugins.'io.containerd.cri.v1.images'.registry]", true),
            (
                "[plugins.\"io.containerd.grpc.v1.cri\"]\nsandbox_image = \"registry.k8s.io/pause:3.10\"",
                false,
            ),
        ] {
            assert_eq!(configures_registries(settings), tells, "{settings}");
        }
    }

    #[test]
    fn an_image_without_a_tag_matches_any_tag() {
        let etcd = "registry.k8s.io/etcd:3.5.24-0";
        for (image, wanted, is) in [
            (etcd, "registry.k8s.io/etcd", true),
            (etcd, etcd, true),
            (etcd, "registry.k8s.io/etcd:3.5", false),
            ("registry.k8s.io/etcd-x:3", "registry.k8s.io/etcd", false),
            ("a:5000/etcd:3", "a", false),
            ("a/b:v1", "a/b@sha256:00", false),
        ] {
            assert_eq!(is_image(image, wanted), is, "{image} {wanted}");
        }
    }

    #[test]
    fn the_kubernetes_service_has_the_first_address() {
        for (ranges, expected) in [
            ("10.96.0.0/12", Some("10.96.0.1")),
            ("10.97.3.9/12", Some("10.96.0.1")),
            ("fd00:1::/108,10.96.0.0/12", Some("fd00:1::1")),
            ("10.96.0.0/33", None),
            ("10.96.0.0", None),
            ("", None),
        ] {
            let expected = expected.map(|it| it.parse().unwrap());
            assert_eq!(first_service(ranges), expected, "{ranges}");
        }
    }
}
