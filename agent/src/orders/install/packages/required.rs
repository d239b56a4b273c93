//! Lists what a node must have installed: the packages in the order and, for Kubernetes, its programs. Those may be packages, plain
//! files, or present already.

use super::origin::{Available, Origin, PROGRAMS, choose_origin};
use crate::host::tool::Tool;
use quorate_proto::releases::version_in;
use quorate_proto::v1::{ClusterConfig, Distribution};
use std::time::Duration;

/// A working binary prints its version immediately.
const VERSION_TIMEOUT: Duration = Duration::from_secs(20);

/// `containers`: whether the node runs a kubelet.
pub async fn names(
    packages: &[String],
    containers: bool,
    cluster: &ClusterConfig,
    offer: &Available<'_>,
) -> Vec<String> {
    let mut names = packages.to_vec();
    if cluster.distribution() != Distribution::Kubeadm || !containers {
        return names;
    }
    let mut from_source = false;
    for name in PROGRAMS {
        if packages.iter().any(|package| package == name) {
            continue;
        }
        let way = choose_origin(name, cluster, offer);
        let installed_version = match way {
            // Run the binary only when its version matters.
            Origin::Missing(_) | Origin::Source(_) => version(name).await,
            Origin::Present | Origin::Artifact(_) | Origin::Binary => None,
        };
        let right = installed_version
            .is_some_and(|installed_version| same(&installed_version, &cluster.version));
        if is_wanted(name, &way, right, from_source) {
            from_source |= matches!(way, Origin::Source(_));
            names.push(name.to_owned());
        }
    }
    names
}

/// A binary that is already installed in the `right` version needs no source. kubectl is optional, and uses apt only if the others do.
fn is_wanted(name: &str, way: &Origin, right: bool, others_from_source: bool) -> bool {
    match way {
        Origin::Present | Origin::Artifact(_) | Origin::Binary => true,
        Origin::Source(_) => !right && (name != "kubectl" || others_from_source),
        Origin::Missing(_) => !right && name != "kubectl",
    }
}

pub fn same(one: &str, other: &str) -> bool {
    one.trim_start_matches('v') == other.trim_start_matches('v')
}

/// The version that the binary in PATH reports, such as `v1.33.13`.
pub async fn version(program: &str) -> Option<String> {
    let arguments: &[&str] = match program {
        "kubeadm" => &["version", "-o", "short"],
        "kubectl" => &["version", "--client"],
        _ => &["--version"],
    };
    let run = Tool::new(program)
        .args(arguments.iter().copied())
        .timeout(VERSION_TIMEOUT)
        .ok()
        .await;
    version_in(&run.ok()?.stdout).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::install::packages::installed::Installed;
    use crate::orders::testing::{binary_artifact, cluster_of};
    use quorate_proto::v1::Problem;

    #[test]
    fn a_binary_without_a_source_is_required_unless_installed() {
        let missing = Origin::Missing(Problem::unlisted("x", "x"));
        let source = Origin::Source("x".into());
        for (name, way, right, from_source, wanted) in [
            ("kubelet", &Origin::Binary, true, false, true),
            ("kubelet", &missing, false, false, true),
            ("kubelet", &missing, true, false, false),
            ("kubelet", &source, false, false, true),
            ("kubelet", &source, true, false, false),
            ("kubectl", &missing, false, true, false),
            ("kubectl", &source, false, false, false),
            ("kubectl", &source, false, true, true),
        ] {
            let seen = is_wanted(name, way, right, from_source);
            assert_eq!(seen, wanted, "{name} {way:?} {right} {from_source}");
        }
    }

    #[tokio::test]
    async fn only_kubernetes_nodes_require_its_binaries() {
        let artifacts = PROGRAMS.map(binary_artifact);
        let installed = Installed::default();
        let offer = Available::new(&installed, &artifacts, false);
        let packages = ["kubelet".to_owned(), "socat".to_owned()];
        let all = ["kubelet", "socat", "kubeadm", "kubectl"];
        for (distribution, containers, expected) in [
            (Distribution::Kubeadm, true, &all[..]),
            (Distribution::Kubeadm, false, &["kubelet", "socat"]),
            (Distribution::Etcd, true, &["kubelet", "socat"]),
        ] {
            let cluster = cluster_of(distribution, "");
            let names = names(&packages, containers, &cluster, &offer).await;
            assert_eq!(names, expected, "{distribution:?} {containers}");
        }
    }
}
