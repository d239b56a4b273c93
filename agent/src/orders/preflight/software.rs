//! Checks that the required packages are available, and that the installed software is compatible with the cluster's version.

mod containerd_unit;
mod external_etcd;

use super::role::Role;
use crate::containerd::config::{Generation, HostConfig};
use crate::containerd::{CONFIG, host_config};
use crate::findings::{fatal, ok, warning};
use crate::host::tool::Tool;
use crate::host::version::parse_version;
use crate::orders::install::images::for_role;
use crate::orders::install::packages::installed::Installed;
use crate::orders::install::packages::origin::{Available, Origin, choose_origin};
use crate::orders::install::packages::required;
use crate::paths::Paths;
use quorate_proto::debian::version::compare;
use quorate_proto::releases::{self, CONTAINERD_2_ONLY, Minor, OLDEST_CONTAINERD, Version, dotted};
use quorate_proto::v1::{CheckName, ClusterConfig, Code, Finding, Install, Preflight, Problem};
use std::cmp::Ordering;

/// A kubelet may be this many minor versions older than the API server.
const KUBELET_SKEW: u32 = 3;

pub async fn check(
    paths: &Paths,
    role: Role,
    cluster: &ClusterConfig,
    action: &Preflight,
) -> Vec<Finding> {
    let (installed, unknown) = match Installed::read().await {
        Ok(installed) => (installed, None),
        Err(problem) => (Installed::default(), Some(problem)),
    };
    let offer = Available::new(&installed, &action.artifacts, action.apt);
    let mut findings = match unknown {
        None => check_packages(role, cluster, &action.wanted_packages, &offer).await,
        Some(problem) => vec![
            problem
                .because("this is not a Debian-based system")
                .fatal(CheckName::Packages),
        ],
    };
    if action.external_etcd {
        findings.extend(external_etcd::check(cluster, &offer, action.first_member).await);
    }
    if role.runs_containers() {
        let (kubelet, containerd) =
            tokio::join!(version_of("kubelet", 1), future_containerd(cluster, &offer));
        let stays = !replaces_kubelet(role, cluster, &offer);
        let wanted = parse_version(&cluster.version);
        findings.push(evaluate_kubelet(kubelet.filter(|_| stays), wanted));
        let archives = !for_role(&action.artifacts, role.member).is_empty();
        findings.push(evaluate_containerd(containerd, wanted, archives));
        let generation = containerd
            .and_then(Generation::of)
            .unwrap_or(Generation::One);
        let unit = containerd_unit::check(paths, role.managed).await;
        findings.push(
            unit.unwrap_or_else(|| evaluate_host_config(host_config::load(paths), generation)),
        );
    }
    findings
}

/// Fails an update that brings containerd 2 to a node whose settings need version 1, before the node is drained.
pub async fn check_containerd_2(
    paths: &Paths,
    cluster: &ClusterConfig,
    install: &Install,
) -> Option<Finding> {
    let host = host_config::load(paths).ok()?;
    let lost = host.lost_with_version_2(&install.containerd.as_ref()?.drop_ins)?;
    let installed = Installed::read().await.ok()?;
    let offer = Available::new(&installed, &install.artifacts, install.apt.is_some());
    let (current, ..) = version_of("containerd", 2).await?;
    let (future, ..) = future_containerd(cluster, &offer).await?;
    (current < 2 && future >= 2).then(|| fatal(CheckName::ContainerdConfig, lost))
}

async fn check_packages(
    role: Role,
    cluster: &ClusterConfig,
    packages: &[String],
    offer: &Available<'_>,
) -> Vec<Finding> {
    let names = required::names(packages, role.runs_containers(), cluster, offer).await;
    names
        .iter()
        .map(|name| evaluate_package(name, choose_origin(name, cluster, offer)))
        .collect()
}

/// Whether the installation replaces the current kubelet with the cluster's version. A binary replaces a binary, and a package
/// replaces a package. Only a node of this cluster goes back to an older one.
fn replaces_kubelet(role: Role, cluster: &ClusterConfig, offer: &Available<'_>) -> bool {
    const NAME: &str = "kubelet";
    let package = offer.installed.version(NAME);
    let wanted = cluster.version.trim_start_matches('v');
    match choose_origin(NAME, cluster, offer) {
        Origin::Binary => true,
        Origin::Artifact(_) | Origin::Source(_) => {
            package.is_some_and(|there| role.managed || compare(there, wanted) == Ordering::Less)
        }
        Origin::Present | Origin::Missing(_) => false,
    }
}

/// A missing source is fatal here, because the installation would fail after other nodes had already been changed.
fn evaluate_package(package: &str, way: Origin) -> Finding {
    let name = CheckName::Package.of(package);
    match way {
        Origin::Present => ok(name, "installed"),
        Origin::Artifact(_) => ok(name, "among the artifacts"),
        Origin::Binary => ok(name, "among the artifacts, as a binary"),
        Origin::Source(source) => ok(name, format!("from the apt source: {source}")),
        Origin::Missing(problem) => fatal(name, problem),
    }
}

/// Parses word number `word` of the tool's version output. Returns `None` if the tool is missing.
async fn version_of(tool: &str, word: usize) -> Option<Version> {
    let run = Tool::new(tool).arg("--version").ok().await;
    parse_version(run.ok()?.stdout.split_whitespace().nth(word)?)
}

/// The version of containerd that the node will have after the installation, if that can be known.
async fn future_containerd(cluster: &ClusterConfig, offer: &Available<'_>) -> Option<Version> {
    const NAME: &str = "containerd";
    match choose_origin(NAME, cluster, offer) {
        Origin::Artifact(digest) => artifact_version(offer, &digest),
        Origin::Source(_) if !cluster.containerd_version.is_empty() => {
            upstream(&cluster.containerd_version)
        }
        Origin::Source(_) => candidate(&apt_policy(NAME).await?, Minor::parse(&cluster.version)?),
        Origin::Present | Origin::Binary | Origin::Missing(_) => version_of(NAME, 2).await,
    }
}

fn artifact_version(offer: &Available<'_>, digest: &str) -> Option<Version> {
    let mut artifacts = offer.artifacts.iter();
    upstream(&artifacts.find(|it| it.digest == digest)?.version)
}

async fn apt_policy(package: &str) -> Option<String> {
    let policy = Tool::new("apt-cache").args(["policy", package]);
    Some(policy.ok().await.ok()?.stdout)
}

fn upstream(version: &str) -> Option<Version> {
    parse_version(version.rsplit(':').next()?)
}

/// A candidate that is too old proves nothing, because the installation refreshes the package lists first. Ubuntu 22.04 was released
/// with containerd 1.5, and has later versions among its updates.
fn candidate(policy: &str, kubernetes: Minor) -> Option<Version> {
    let line = policy.lines().find(|line| line.contains("Candidate:"))?;
    upstream(line).filter(|version| releases::accepts_containerd(kubernetes, *version))
}

/// The installation keeps the host's containerd settings. This names those that it cannot keep.
fn evaluate_host_config(host: Result<HostConfig, Problem>, generation: Generation) -> Finding {
    const NAME: CheckName = CheckName::ContainerdConfig;
    let host = match host {
        Ok(host) => host,
        Err(problem) => return fatal(NAME, problem),
    };
    if let Some(socket) = host.other_socket() {
        let what =
            format!("the host's containerd listens on {socket}, and that setting would be lost");
        let problem = Problem::new(Code::ContainerdSocket, what)
            .at(CONFIG)
            .because("the kubelet uses /run/containerd/containerd.sock")
            .next("remove the address from the file, or add ContainerdConfig to ignorePreflightErrors to have it replaced");
        return fatal(NAME, problem);
    }
    let overridden = host.overridden_settings(generation);
    if overridden.is_empty() {
        return ok(NAME, "the host's containerd settings are kept");
    }
    let what = format!(
        "these containerd settings of the host are overridden: {}",
        overridden.join(", ")
    );
    let problem = Problem::new(Code::ContainerdOverridden, what)
        .at(CONFIG)
        .because("network add-ons expect the standard CNI folders, and pods run with runc v2")
        .next("to keep them, set them in kubernetes.containerd.dropIns");
    warning(NAME, problem)
}

fn evaluate_kubelet(kubelet: Option<Version>, cluster: Option<Version>) -> Finding {
    const NAME: CheckName = CheckName::KubeletVersion;
    let (Some(kubelet), Some(cluster)) = (kubelet, cluster) else {
        return ok(NAME, "installed with the cluster's version");
    };
    let shown = format!("v{}", dotted(kubelet));
    let newer = kubelet > cluster;
    let older = kubelet.0 < cluster.0 || kubelet.1 + KUBELET_SKEW < cluster.1;
    if !newer && !older {
        return ok(NAME, format!("kubelet {shown}"));
    }
    let (major, minor, patch) = cluster;
    Problem::new(
        Code::KubeletVersion,
        format!("kubelet {shown} is incompatible with the cluster's v{major}.{minor}.{patch}"),
    )
    .because(format!(
        "a kubelet may not be newer than the API server, nor more than {KUBELET_SKEW} minor versions older"
    ))
    .next("provide the cluster's version as a package or an artifact, or remove the installed one")
    .fatal(NAME)
}

fn evaluate_containerd(
    containerd: Option<Version>,
    cluster: Option<Version>,
    archives: bool,
) -> Finding {
    const NAME: CheckName = CheckName::ContainerRuntimeVersion;
    let Some(version @ (_, minor, patch)) = containerd else {
        return ok(NAME, "no containerd yet");
    };
    let shown = format!("containerd {}", dotted(version));
    let too_old = |cause: &str| {
        let what = format!("{shown} is older than this Kubernetes calls for");
        let problem = Problem::new(Code::ContainerdVersion, what).because(cause);
        problem.next("provide a newer containerd as a package or an artifact; for Debian and Kubernetes 1.36 or later, `quorate artifacts pull -f FILE` adds one; for Ubuntu, first set kubernetes.containerd.version as quorate-supported-versions(7) describes")
    };
    if version < OLDEST_CONTAINERD {
        return fatal(NAME, too_old("the kubelet needs containerd 1.6 or later"));
    }
    if cluster.is_some_and(|it| !releases::accepts_containerd(Minor::of(it), version)) {
        let cause =
            format!("from Kubernetes {CONTAINERD_2_ONLY} on, the kubelet needs containerd 2");
        return fatal(NAME, too_old(&cause));
    }
    let pins = version >= (1, 7, 3) || (minor == 6 && patch >= 22);
    let needed = cluster.and_then(|it| releases::containerd_needed(Minor::of(it), version));
    if let Some(needed) = needed {
        let mut problem = too_old(&format!("containerd recommends {} for it", dotted(needed)));
        if archives && !pins {
            problem.code = Code::ContainerdNoPinning.into();
            problem.cause += ", and this version cannot pin the images that came from artifacts";
        }
        return warning(NAME, problem);
    }
    ok(NAME, shown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::preflight::role::testing::{control_plane, etcd_member};
    use crate::orders::testing::{binary_artifact, cluster_of, deb};
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};
    use quorate_proto::v1::{ArtifactRef, Distribution};

    #[test]
    fn kubelet_within_the_skew() {
        let cluster = Some((1, 33, 13));
        for (kubelet, expected) in [
            (None, Good),
            (Some((1, 33, 13)), Good),
            (Some((1, 30, 0)), Good),
            (Some((1, 29, 9)), Fatal),
            (Some((1, 33, 14)), Fatal),
            (Some((1, 34, 0)), Fatal),
        ] {
            let finding = evaluate_kubelet(kubelet, cluster);
            assert_eq!(finding.severity(), expected, "{kubelet:?}");
        }
    }

    #[test]
    fn containerd_1_ends_with_kubernetes_1_38() {
        for (containerd, minor, expected) in [
            ((1, 7, 24), 38, Warning),
            ((1, 7, 24), 39, Fatal),
            ((2, 2, 0), 39, Warning),
            ((2, 3, 0), 39, Good),
        ] {
            let finding = evaluate_containerd(Some(containerd), Some((1, minor, 0)), false);
            assert_eq!(finding.severity(), expected, "{containerd:?} {minor}");
        }
    }

    /// An outdated kubelet is not a problem if it will be replaced.
    #[test]
    fn detects_whether_the_installed_kubelet_is_replaced() {
        let cluster = cluster_of(Distribution::Kubeadm, "v1.33.13");
        let deb = [deb("kubelet", "1.33.13")];
        let mut program = [binary_artifact("kubelet")];
        program[0].version = "1.33.13".into();
        type Row<'a> = (Option<&'a str>, &'a [ArtifactRef], bool, bool);
        let table: [Row; 9] = [
            (Some("1.29.9-1.1"), &[], true, true),
            (Some("1.29.9-1.1"), &deb, false, true),
            (Some("1.29.9-1.1"), &program, false, false),
            (Some("1.29.9-1.1"), &[], false, false),
            // Only a node of this cluster is downgraded.
            (Some("1.34.0-1.1"), &[], true, false),
            (Some("1.34.0-1.1"), &deb, false, false),
            // A kubelet that was installed by hand.
            (None, &program, false, true),
            (None, &[], true, false),
            (None, &deb, false, false),
        ];
        for (package, artifacts, apt, expected) in table {
            let mut installed = Installed::default();
            if let Some(version) = package {
                installed.add("kubelet", version, false);
            }
            let offer = Available::new(&installed, artifacts, apt);
            let seen = replaces_kubelet(control_plane(), &cluster, &offer);
            assert_eq!(seen, expected, "{package:?} {artifacts:?} {apt}");
            let joined = Role {
                managed: true,
                ..control_plane()
            };
            let goes_back = package == Some("1.34.0-1.1");
            assert_eq!(
                replaces_kubelet(joined, &cluster, &offer),
                expected || goes_back
            );
        }
    }

    #[test]
    fn containerd_must_support_the_clusters_version() {
        for (containerd, cluster, expected) in [
            (None, Some((1, 36, 0)), Good),
            (Some((1, 5, 9)), Some((1, 33, 4)), Fatal),
            (Some((1, 6, 20)), Some((1, 33, 4)), Warning),
            (Some((1, 7, 28)), Some((1, 35, 0)), Good),
            (Some((1, 7, 28)), Some((1, 36, 0)), Warning),
            (Some((2, 2, 1)), Some((1, 36, 0)), Good),
            (Some((2, 3, 9)), Some((1, 38, 0)), Good),
        ] {
            let finding = evaluate_containerd(containerd, cluster, false);
            assert_eq!(finding.severity(), expected);
        }
    }

    #[tokio::test]
    async fn every_wanted_package_has_a_finding() {
        let installed = Installed::parse("runc\t1.1\tinstall\tinstalled\t\n");
        let cluster = ClusterConfig::default();
        for (apt, socat) in [(false, Fatal), (true, Good)] {
            let offer = Available::new(&installed, &[], apt);
            let packages = ["runc".to_owned(), "socat".to_owned()];
            let findings = check_packages(etcd_member(), &cluster, &packages, &offer).await;
            let seen: Vec<_> = findings
                .iter()
                .map(|finding| (finding.name.as_str(), finding.severity()))
                .collect();
            assert_eq!(seen, [("Package-runc", Good), ("Package-socat", socat)]);
        }
    }

    #[test]
    fn the_warning_says_whether_containerd_can_pin_archives() {
        for (version, archives, said) in [
            ((1, 6, 20), true, true),
            ((1, 6, 20), false, false),
            ((1, 6, 22), true, false),
            ((1, 7, 2), true, true),
        ] {
            let problem = evaluate_containerd(Some(version), Some((1, 33, 4)), archives).problem;
            assert_eq!(problem.unwrap().cause.contains("cannot pin"), said);
        }
    }

    #[tokio::test]
    async fn a_fresh_machine_is_judged_by_the_containerd_that_it_will_get() {
        let artifacts = [deb("containerd", "1:1.6.20~ds1-1+deb12u3")];
        let installed = Installed::default();
        let offer = Available::new(&installed, &artifacts, false);
        let version = future_containerd(&ClusterConfig::default(), &offer).await;
        assert_eq!(version, Some((1, 6, 20)));
    }

    #[test]
    fn outdated_package_lists_do_not_refuse_a_fresh_machine() {
        for (version, kubernetes, expected) in [
            ("1.5.9-0ubuntu3", 33, None),
            ("(none)", 33, None),
            ("1.6.20~ds1-1+deb12u3", 38, Some((1, 6, 20))),
            ("1.7.12-0ubuntu4", 39, None),
        ] {
            let policy = format!("containerd:\n  Installed: (none)\n  Candidate: {version}\n");
            assert_eq!(
                candidate(&policy, Minor(1, kubernetes)),
                expected,
                "{version}"
            );
        }
    }
}
