//! The user's documents of kubeadm, which cross the wire as they were written. The coordinator refuses what is wrong with them before
//! anything is touched, and the agent lays them over ours: by the same rules.
//!
//! - [`documents`]: their kinds, and how they are read; [`ours`]: what we say in each of them; [`guard`]: what the user may not.

pub mod documents;
pub mod guard;
pub mod ours;

use std::net::IpAddr;

/// Where containerd listens, in the form kubeadm wants it.
pub const CRI_SOCKET: &str = "unix:///run/containerd/containerd.sock";
/// The API server's port. The load balancer's backends, preflight and the endpoint's health check count on it.
pub const API_PORT: u16 = 6443;

/// Whether this image is the one that is wanted. Of one that is wanted without a tag every version will do.
pub fn is_image(image: &str, wanted: &str) -> bool {
    let is_tag = |rest: &str| rest.starts_with(':') && !rest.contains('/');
    let rest = image.strip_prefix(wanted);
    rest.is_some_and(|rest| rest.is_empty() || is_tag(rest))
}

/// Whether settings of containerd tell it of registries: of mirrors, or where these are described.
pub fn tells_registries(settings: &str) -> bool {
    // A table of a plugin, whose name is in quotes.
    ["\".registry", "'.registry"]
        .iter()
        .any(|table| settings.contains(table))
}

/// The first address of a range, which Kubernetes gives to its own service; of several ranges the first counts.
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
    fn settings_of_registries_are_found_in_both_generations() {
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
            assert_eq!(tells_registries(settings), tells, "{settings}");
        }
    }

    #[test]
    fn an_image_without_a_tag_may_have_any() {
        for (image, wanted, is) in [
            (
                "registry.k8s.io/etcd:3.5.24-0",
                "registry.k8s.io/etcd",
                true,
            ),
            (
                "registry.k8s.io/etcd:3.5.24-0",
                "registry.k8s.io/etcd:3.5.24-0",
                true,
            ),
            (
                "registry.k8s.io/etcd:3.5.24-0",
                "registry.k8s.io/etcd:3.5",
                false,
            ),
            ("registry.k8s.io/etcd-x:3", "registry.k8s.io/etcd", false),
            ("a:5000/etcd:3", "a", false),
            ("a/b:v1", "a/b@sha256:00", false),
        ] {
            assert_eq!(is_image(image, wanted), is, "{image} {wanted}");
        }
    }

    #[test]
    fn kubernetes_own_service() {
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
