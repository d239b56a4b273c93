//! Decides where each required package comes from: the host, a .deb artifact, a delivered binary, or the apt source.

use super::installed::Installed;
use quorate_proto::debian::relation::provided;
use quorate_proto::debian::version::{self, compare};
use quorate_proto::releases::{self, Minor, PINNED_REVISION};
use quorate_proto::v1::{ArtifactKind, ArtifactRef, ClusterConfig, Code, Distribution, Problem};
use std::cmp::Ordering;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Origin {
    /// Installed, and at least as new as any artifact.
    Present,
    /// The .deb with this digest.
    Artifact(String),
    /// Installed from a binary artifact.
    Binary,
    /// Installed from the apt source, with this argument to `apt-get install`.
    Source(String),
    Missing(Problem),
}

pub struct Available<'a> {
    pub installed: &'a Installed,
    pub artifacts: &'a [ArtifactRef],
    pub apt: bool,
}

impl<'a> Available<'a> {
    pub fn new(installed: &'a Installed, artifacts: &'a [ArtifactRef], apt: bool) -> Self {
        Self {
            installed,
            artifacts,
            apt,
        }
    }
}

/// Follows Debian policy (letters, digits, plus, minus and dot), so that apt cannot mistake a name for an option or a file.
fn is_package_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit())
        && name
            .bytes()
            .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b"+-.".contains(&b))
}

/// Chooses the source of one package. An artifact takes precedence over apt, because it needs no network and is one exact file.
pub fn choose_origin(package: &str, cluster: &ClusterConfig, offer: &Available<'_>) -> Origin {
    if !is_package_name(package) {
        let shown: String = package.chars().take(100).collect();
        return Origin::Missing(
            Problem::new(
                Code::PackageMalformed,
                format!("{shown:?} is not a valid package name"),
            )
            .because("the coordinator and the agent have different versions"),
        );
    }
    let asked = required_version(package, cluster);
    // A version is that of the real package, such as Docker's containerd.io.
    let real = offer.installed.provider(package).or_else(|| {
        let own = newest(offer.artifacts, package, asked);
        Some(&own.or(provider(offer.artifacts, package))?.package)
    });
    let package = real.filter(|_| asked.is_some()).unwrap_or(package);
    let artifact = newest(offer.artifacts, package, asked);
    let artifact = artifact.filter(|it| !is_declined(it, cluster, offer.installed));
    let present = offer.installed.provided_version(package);
    if let Some(version) = present
        && asked.is_none_or(|asked| version::matches(version, asked))
        && artifact.is_none_or(|artifact| is_new_enough(version, &artifact.version))
    {
        return Origin::Present;
    }
    let provider = || provider(offer.artifacts, package).filter(|_| asked.is_none());
    if let Some(artifact) = artifact.or_else(provider) {
        return Origin::Artifact(artifact.digest.clone());
    }
    if program(offer.artifacts, package, cluster).is_some() {
        return match offer.installed.version(package) {
            None => Origin::Binary,
            Some(there) => Origin::Missing(packaged(package, there, cluster)),
        };
    }
    if offer.apt {
        return Origin::Source(version::apt_argument(package, asked));
    }
    Origin::Missing(missing(package, asked, present))
}

/// A node keeps its distribution's containerd and runc instead of the pinned ones, until its Kubernetes or the cluster file needs more.
fn is_declined(artifact: &ArtifactRef, cluster: &ClusterConfig, installed: &Installed) -> bool {
    let is_pinned = |version: &str| version.ends_with(PINNED_REVISION);
    let own = installed.provider("containerd");
    let own = own.and_then(|package| installed.version(package));
    let own = own.filter(|version| !is_pinned(version));
    let versions = Minor::parse(&cluster.version).zip(own.and_then(releases::parse_version));
    let suffices =
        versions.is_some_and(|(kubernetes, own)| releases::accepts_containerd(kubernetes, own));
    is_pinned(&artifact.version) && suffices && cluster.containerd_version.is_empty()
}

/// A virtual package may have no version, which counts as new enough.
fn is_new_enough(version: &str, than: &str) -> bool {
    version.is_empty() || compare(version, than) != Ordering::Less
}

fn newest<'a>(
    artifacts: &'a [ArtifactRef],
    package: &str,
    asked: Option<&str>,
) -> Option<&'a ArtifactRef> {
    of_kind(artifacts, ArtifactKind::Deb)
        .filter(|artifact| artifact.package == package)
        .filter(|artifact| asked.is_none_or(|asked| version::matches(&artifact.version, asked)))
        .max_by(|one, other| compare(&one.version, &other.version))
}

/// The newest artifact that provides the name, as Docker's containerd.io provides containerd.
fn provider<'a>(artifacts: &'a [ArtifactRef], package: &str) -> Option<&'a ArtifactRef> {
    of_kind(artifacts, ArtifactKind::Deb)
        .filter(|artifact| {
            provided(&artifact.provides)
                .iter()
                .any(|it| it.0 == package)
        })
        .max_by(|one, other| compare(&one.version, &other.version))
}

/// The programs that are installed as plain files, where they are not packaged.
pub const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];

/// The binary artifact with this name in the cluster's version.
pub fn program<'a>(
    artifacts: &'a [ArtifactRef],
    name: &str,
    cluster: &ClusterConfig,
) -> Option<&'a ArtifactRef> {
    let wanted = cluster.version.trim_start_matches('v');
    let fits = |version: &str| version.is_empty() || version.trim_start_matches('v') == wanted;
    of_kind(artifacts, ArtifactKind::Binary)
        .filter(|artifact| PROGRAMS.contains(&name) && artifact.name == name)
        .filter(|artifact| fits(&artifact.version))
        // Prefer an artifact that declares its version.
        .max_by_key(|artifact| !artifact.version.is_empty())
}

pub fn of_kind(
    artifacts: &[ArtifactRef],
    kind: ArtifactKind,
) -> impl Iterator<Item = &ArtifactRef> {
    artifacts
        .iter()
        .filter(move |artifact| artifact.kind() == kind)
}

/// The installable .deb artifacts: the newest of each package, if it is newer than the installed one or that has the wrong version.
pub fn candidates<'a>(
    artifacts: &'a [ArtifactRef],
    cluster: &ClusterConfig,
    installed: &Installed,
) -> Vec<&'a ArtifactRef> {
    of_kind(artifacts, ArtifactKind::Deb)
        .filter(|artifact| !is_declined(artifact, cluster, installed))
        .filter(|artifact| {
            let asked = required_version(&artifact.package, cluster);
            let best = newest(artifacts, &artifact.package, asked);
            best.is_some_and(|best| best.digest == artifact.digest)
                && installed.version(&artifact.package).is_none_or(|there| {
                    compare(there, &artifact.version) == Ordering::Less
                        || asked.is_some_and(|asked| !version::matches(there, asked))
                })
        })
        .collect()
}

fn missing(package: &str, asked: Option<&str>, present: Option<&str>) -> Problem {
    let wanted = match asked {
        Some(asked) => format!("{package} {asked}"),
        None => package.to_owned(),
    };
    let there = match present {
        Some(present) => format!("version {present} is installed"),
        None => "it is not installed".to_owned(),
    };
    Problem::new(Code::PackageMissing, format!("no source for the package {wanted}"))
        .at(package)
        .because(format!(
            "{there}, no artifact contains it, and the cluster file allows no apt source"
        ))
        .next(format!(
            "add the .deb files of {wanted} and its dependencies with `quorate artifacts add`, or allow apt sources in the cluster file (install.hostSources, install.apt)"
        ))
}

/// A binary must not be installed next to the package. Which one runs would depend on PATH and on dpkg's changes to the unit.
fn packaged(package: &str, there: &str, cluster: &ClusterConfig) -> Problem {
    let wanted = cluster.version.trim_start_matches('v');
    let remove = format!("on this node: apt-get remove {package}");
    let next = match compare(there, wanted) {
        Ordering::Less => {
            format!(
                "{remove}; or, to upgrade it, add the .deb file of {package} {wanted} with `quorate artifacts add`"
            )
        }
        // The preflight checks refuse a newer kubelet.
        Ordering::Equal | Ordering::Greater => remove,
    };
    Problem::new(
        Code::ProgramPackaged,
        format!("{package} {there} is installed, but the cluster needs {wanted}"),
    )
    .at(package)
    .because("it is installed as a package, and a binary artifact cannot replace a package")
    .next(next)
}

/// The upstream version that a package must have, if the cluster file names one.
pub fn required_version<'a>(package: &str, cluster: &'a ClusterConfig) -> Option<&'a str> {
    if matches!(package, "containerd" | "containerd.io") {
        return Some(cluster.containerd_version.as_str()).filter(|it| !it.is_empty());
    }
    let follows = match cluster.distribution() {
        Distribution::Kubeadm => matches!(package, "kubeadm" | "kubelet" | "kubectl"),
        Distribution::Etcd => matches!(package, "etcd-server" | "etcd-client" | "etcd"),
        Distribution::Unspecified => false,
    };
    let version = cluster.version.trim_start_matches('v');
    (follows && !version.is_empty()).then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::orders::testing::{binary_artifact, cluster_of, deb};
    use quorate_proto::v1::Distribution;

    fn cluster() -> ClusterConfig {
        cluster_of(Distribution::Kubeadm, "v1.33.13")
    }

    fn installed(packages: &[(&str, &str)]) -> Installed {
        let mut installed = Installed::default();
        for (name, version) in packages {
            installed.add(name, version, false);
        }
        installed
    }

    /// The origin of `package` for the Kubernetes cluster, on a host that has `version` of it.
    fn origin(
        package: &str,
        version: Option<&str>,
        artifacts: &[ArtifactRef],
        apt: bool,
    ) -> Origin {
        let installed = installed(version.map(|it| (package, it)).as_slice());
        let offer = Available::new(&installed, artifacts, apt);
        choose_origin(package, &cluster(), &offer)
    }

    fn kind(way: &Origin) -> &str {
        match way {
            Origin::Present => "present",
            Origin::Artifact(digest) => digest,
            Origin::Binary => "binary",
            Origin::Source(what) => what,
            Origin::Missing(_) => "missing",
        }
    }

    #[test]
    fn chooses_a_source_for_each_package() {
        let runc = [
            deb("runc", "1.1.5"),
            deb("runc", "1.1.12"),
            deb("etcd", "1"),
        ];
        let kube = [deb("kubeadm", "1.33.13-1.1"), deb("kubeadm", "1.34.0-1.1")];
        let programs = [binary_artifact("kubeadm")];
        let older = Some("1.32.0-1.1");
        let current = Some("1.33.13-1.1");
        // The package, its installed version, the artifacts, whether apt has a source, and the choice.
        let table: [(_, _, &[ArtifactRef], _, _); 13] = [
            ("runc", Some("1.1.5"), &[], false, "present"),
            ("runc", Some("1.1.12"), &runc, true, "present"),
            ("runc", Some("1.1.5"), &runc, true, "sha256:runc1.1.12"),
            ("runc", None, &runc, false, "sha256:runc1.1.12"),
            ("runc", None, &runc[2..], true, "runc"),
            ("runc", None, &[], false, "missing"),
            ("kubeadm", current, &[], false, "present"),
            ("kubeadm", older, &[], false, "missing"),
            ("kubeadm", older, &[], true, "kubeadm=1.33.13-*"),
            ("kubeadm", None, &kube, false, "sha256:kubeadm1.33.13-1.1"),
            ("kubeadm", None, &kube[1..], false, "missing"),
            ("kubeadm", None, &programs, true, "binary"),
            ("kubeadm", current, &programs, true, "present"),
        ];
        for (package, version, artifacts, apt, expected) in table {
            let way = origin(package, version, artifacts, apt);
            assert_eq!(kind(&way), expected, "{package} {version:?} apt {apt}");
        }
    }

    #[test]
    fn an_older_package_is_installed_only_if_the_cluster_file_names_its_version() {
        let artifacts = [deb("kubelet", "1.33.13-1.1"), deb("runc", "1.1.5")];
        let newer = installed(&[("kubelet", "1.33.14-1.1"), ("runc", "1.1.12")]);
        assert_eq!(candidates(&artifacts, &cluster(), &newer), [&artifacts[0]]);
    }

    #[test]
    fn containerd_gets_the_files_version_under_either_package_name() {
        let cluster = ClusterConfig {
            containerd_version: "1.7.24".into(),
            ..cluster()
        };
        let docker = [ArtifactRef {
            provides: "containerd, runc".into(),
            ..deb("containerd.io", "1.7.24-1")
        }];
        let debians = |version| format!("containerd\t{version}\tinstall\tinstalled\t\n");
        let dockers = "containerd.io\t1.7.1-1\tinstall\tinstalled\tcontainerd, runc\n";
        let table: [(&str, &[ArtifactRef], _); 5] = [
            (&debians("1.7.24~ds1-6"), &[], "present"),
            (&debians("1.6.20~ds1-1"), &[], "containerd=1.7.24[-~+]**"),
            (dockers, &[], "containerd.io=1.7.24-*"),
            (dockers, &docker, "sha256:containerd.io1.7.24-1"),
            ("", &docker, "sha256:containerd.io1.7.24-1"),
        ];
        for (listing, artifacts, expected) in table {
            let installed = &Installed::parse(listing);
            let offer = Available::new(installed, artifacts, true);
            let way = choose_origin("containerd", &cluster, &offer);
            assert_eq!(kind(&way), expected, "{listing}");
        }
    }

    #[test]
    fn a_node_keeps_its_own_containerd_until_it_needs_the_pinned_one() {
        let pinned = [
            deb("containerd", "2.3.4-quorate1"),
            deb("runc", "1.4.3-quorate1"),
        ];
        for (own, kubernetes, named, is_replaced) in [
            (None, "v1.37.1", "", true),
            (Some("1.6.20~ds1-1"), "v1.37.1", "", false),
            (Some("1.6.20~ds1-1"), "v1.37.1", "2.3.4", true),
            (Some("1.6.20~ds1-1"), "v1.39.0", "", true),
            (Some("2.2.1-0ubuntu1"), "v1.39.0", "", false),
            (Some("2.3.1-quorate1"), "v1.37.1", "", true),
        ] {
            let cluster = ClusterConfig {
                containerd_version: named.into(),
                ..cluster_of(Distribution::Kubeadm, kubernetes)
            };
            let installed = installed(own.map(|version| ("containerd", version)).as_slice());
            let offer = Available::new(&installed, &pinned, true);
            let way = choose_origin("containerd", &cluster, &offer);
            assert_eq!(way != Origin::Present, is_replaced, "{own:?} {kubernetes}");
            let files = candidates(&pinned, &cluster, &installed);
            assert_eq!(files.len(), if is_replaced { 2 } else { 0 });
        }
    }

    /// Otherwise an old kubelet would remain, and an old kubeadm would fail only during bootstrap.
    #[test]
    fn a_binary_does_not_replace_a_package() {
        let programs = PROGRAMS.map(binary_artifact);
        for (version, apt, upgrades) in [
            ("1.32.0-1.1", false, true),
            ("1.32.0-1.1", true, true),
            ("1.29.9-1.1", false, true),
            ("1.34.0-1.1", false, false),
        ] {
            for name in PROGRAMS {
                let Origin::Missing(problem) = origin(name, Some(version), &programs, apt) else {
                    panic!("{name} {version} would stay");
                };
                let remove = format!("apt-get remove {name}");
                assert!(problem.next.contains(&remove), "{problem}");
                let upgrade = problem.next.contains("quorate artifacts add");
                assert_eq!(upgrade, upgrades, "{problem}");
            }
        }
    }

    #[test]
    fn apt_versions_match_with_or_without_a_revision() {
        for (version, expected) in [
            ("", "etcd-server"),
            ("3.5.16", "etcd-server=3.5.16-*"),
            ("3.4.23+dfsg-4", "etcd-server=3.4.23+dfsg-4"),
        ] {
            let cluster = cluster_of(Distribution::Etcd, version);
            let installed = Installed::default();
            let offer = Available::new(&installed, &[], true);
            assert_eq!(
                kind(&choose_origin("etcd-server", &cluster, &offer)),
                expected
            );
        }
    }

    #[test]
    fn a_missing_package_is_reported_with_a_next_step() {
        let Origin::Missing(problem) = origin("kubelet", Some("1.30.0-1.1"), &[], false) else {
            panic!("a kubelet of another version must count as missing");
        };
        assert!(problem.what.contains("kubelet 1.33.13"), "{problem}");
        assert!(problem.cause.contains("1.30.0-1.1"), "{problem}");
        assert!(problem.next.contains("quorate artifacts add"), "{problem}");
    }

    #[test]
    fn candidates_are_the_newest_uninstalled_versions() {
        let artifacts = [
            deb("runc", "1.1.5"),
            deb("runc", "1.1.12"),
            deb("socat", "1.7"),
            deb("kubeadm", "1.34.0-1.1"),
        ];
        let there = installed(&[("socat", "1.7")]);
        assert_eq!(candidates(&artifacts, &cluster(), &there), [&artifacts[1]]);
    }

    #[test]
    fn dockers_package_stands_in_for_containerd() {
        let artifacts = [ArtifactRef {
            provides: "containerd, runc".into(),
            ..deb("containerd.io", "1.7.25-1")
        }];
        let chosen = |version| origin("containerd", version, &artifacts, false);
        assert_eq!(kind(&chosen(None)), "sha256:containerd.io1.7.25-1");
        assert_eq!(kind(&chosen(Some("1.6.20"))), "present");
    }

    #[test]
    fn only_the_clusters_own_packages_follow_its_version() {
        let mut cluster = cluster();
        assert_eq!(required_version("kubeadm", &cluster), Some("1.33.13"));
        assert_eq!(required_version("containerd", &cluster), None);
        cluster.distribution = Distribution::Etcd as i32;
        cluster.version = String::new();
        assert_eq!(required_version("etcd-server", &cluster), None);
    }
}
