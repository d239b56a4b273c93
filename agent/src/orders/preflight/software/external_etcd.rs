//! Checks that kubeadm would accept the etcd that a dedicated etcd node is going to run.

use super::{apt_policy, artifact_version, upstream};
use crate::findings::{fatal, ok, warning};
use crate::orders::install::packages::origin::{Available, Origin, choose_origin};
use quorate_proto::releases::{OLDEST_EXTERNAL_ETCD, RECOMMENDED_EXTERNAL_ETCD, Version, dotted};
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Finding, Problem};

const NAME: CheckName = CheckName::ExternalEtcdVersion;
const PACKAGE: &str = "etcd-server";

/// `first` is set on the node that bootstraps the cluster. A running cluster must be able to replace a member with the version that it has.
pub async fn check(cluster: &ClusterConfig, offer: &Available<'_>, first: bool) -> Option<Finding> {
    let version = match choose_origin(PACKAGE, cluster, offer) {
        Origin::Artifact(digest) => artifact_version(offer, &digest),
        Origin::Source(_) => {
            let policy = apt_policy(PACKAGE).await?;
            upstream(policy.lines().find(|it| it.contains("Candidate:"))?)
        }
        Origin::Present | Origin::Binary | Origin::Missing(_) => {
            upstream(offer.installed.version(PACKAGE)?)
        }
    };
    Some(evaluate(version?, first))
}

fn evaluate(version: Version, first: bool) -> Finding {
    let seen = format!("etcd {}", dotted(version));
    let older = |than| {
        let what = format!(
            "{seen} is too old for Kubernetes; kubeadm asks for {} or later",
            dotted(than)
        );
        Problem::new(Code::EtcdTooOld, what).next(
            "add newer etcd-server and etcd-client packages as artifacts, or leave out the etcd nodes, so that the control planes run kubeadm's etcd",
        )
    };
    if version < OLDEST_EXTERNAL_ETCD && first {
        return fatal(NAME, older(OLDEST_EXTERNAL_ETCD));
    }
    match version < RECOMMENDED_EXTERNAL_ETCD {
        true => warning(NAME, older(RECOMMENDED_EXTERNAL_ETCD)),
        false => ok(NAME, seen),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::install::packages::installed::Installed;
    use quorate_proto::v1::Severity;

    #[tokio::test]
    async fn a_new_cluster_is_refused_with_etcd_3_4() {
        for (version, first, severity) in [
            ("3.4.23-4+b4", true, Severity::Fatal),
            ("3.4.23-4+b4", false, Severity::Warning),
            ("3.5.16-4", true, Severity::Warning),
            ("3.5.30-1", true, Severity::Ok),
        ] {
            let installed =
                Installed::parse(&format!("{PACKAGE}\t{version}\tinstall\tinstalled\t\n"));
            let offer = Available::new(&installed, &[], false);
            let found = check(&ClusterConfig::default(), &offer, first).await;
            assert_eq!(found.unwrap().severity(), severity, "{version}");
        }
    }
}
