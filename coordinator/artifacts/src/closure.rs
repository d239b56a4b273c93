//! Selects the packages to send to a node: the requested ones and those of their dependencies that are among the artifacts. Other
//! dependencies must already be installed, which apt checks on the node.

use super::supports_architecture;
use quorate_proto::debian::relation::{self, Relation};
use quorate_proto::debian::version;
use quorate_proto::v1::{ArtifactKind, ArtifactRef};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Closure {
    /// One version of each package, by package name.
    pub debs: Vec<ArtifactRef>,
    /// Requested packages that no artifact contains, as they were written in the request.
    pub missing: Vec<String>,
}

/// Each entry of `wanted` is "kubeadm", "kubeadm=1.33.13" (upstream version) or "kubeadm=1.33.13-1.1". `architecture` is the Debian or
/// kernel name, and empty matches any. The newest matching version is chosen.
pub fn closure(wanted: &[String], available: &[ArtifactRef], architecture: &str) -> Closure {
    let pool = Pool::new(available, architecture);
    let mut chosen: BTreeMap<&str, &ArtifactRef> = BTreeMap::new();
    let mut missing = Vec::new();
    // Choose the requested packages first, so that a requested version wins over the newest version that a dependency would select.
    for text in wanted {
        match pool.wanted(text) {
            Some(deb) => {
                chosen.entry(&deb.package).or_insert(deb);
            }
            None => missing.push(text.clone()),
        }
    }
    let mut queue: VecDeque<&ArtifactRef> = chosen.values().copied().collect();
    while let Some(deb) = queue.pop_front() {
        for dependency in relation::dependencies(&deb.depends) {
            if dependency
                .iter()
                .any(|one| chosen.values().any(|deb| fits(one, deb)))
            {
                continue;
            }
            let found = dependency.iter().find_map(|one| pool.best(one));
            let Some(found) = found.filter(|found| !chosen.contains_key(found.package.as_str()))
            else {
                continue;
            };
            chosen.insert(&found.package, found);
            queue.push_back(found);
        }
    }
    Closure {
        debs: chosen.into_values().cloned().collect(),
        missing,
    }
}

struct Pool<'a> {
    debs: Vec<&'a ArtifactRef>,
}

impl<'a> Pool<'a> {
    fn new(available: &'a [ArtifactRef], architecture: &str) -> Self {
        let usable = |deb: &&ArtifactRef| {
            deb.kind() == ArtifactKind::Deb && supports_architecture(deb, architecture)
        };
        let mut debs: Vec<_> = available.iter().filter(usable).collect();
        // Sort by descending version. Among equal versions, the most recently added comes first.
        debs.sort_by(|a, b| {
            version::compare(&b.version, &a.version)
                .then_with(|| (b.sequence, &a.digest).cmp(&(a.sequence, &b.digest)))
        });
        Pool { debs }
    }

    fn wanted(&self, text: &str) -> Option<&'a ArtifactRef> {
        let (package, version) = match text.split_once('=') {
            Some((package, version)) => (package, Some(version)),
            None => (text, None),
        };
        let fits = |deb: &&ArtifactRef| version.is_none_or(|it| version::matches(&deb.version, it));
        let mut debs = self.debs.iter().copied().filter(fits);
        let named = debs.clone().find(|deb| deb.package == package);
        // Docker's containerd.io only provides containerd.
        let provides = |deb: &&ArtifactRef| {
            let provided = relation::provided(&deb.provides);
            provided.iter().any(|(name, _)| name == package)
        };
        named.or_else(|| debs.find(provides))
    }

    /// Prefers a package with that name to one that only provides it.
    fn best(&self, wanted: &Relation) -> Option<&'a ArtifactRef> {
        let mut fitting = self.debs.iter().copied().filter(|deb| fits(wanted, deb));
        let named = fitting.clone().find(|deb| deb.package == wanted.package);
        named.or_else(|| fitting.next())
    }
}

fn fits(wanted: &Relation, deb: &ArtifactRef) -> bool {
    wanted.is_satisfied_by(&deb.package, &deb.version, &deb.provides)
}

/// Returns the packages that exist in more than one version, for a warning. Versions are listed newest first.
pub fn several_versions(available: &[ArtifactRef]) -> Vec<(String, Vec<String>)> {
    let mut versions: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for deb in available
        .iter()
        .filter(|one| one.kind() == ArtifactKind::Deb)
    {
        versions
            .entry(&deb.package)
            .or_default()
            .insert(&deb.version);
    }
    versions
        .into_iter()
        .filter(|(_, versions)| versions.len() > 1)
        .map(|(package, versions)| {
            let mut sorted: Vec<String> = versions.into_iter().map(str::to_owned).collect();
            sorted.sort_by(|a, b| version::compare(b, a));
            (package.to_owned(), sorted)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deb(package: &str, version: &str, depends: &str, provides: &str) -> ArtifactRef {
        ArtifactRef {
            digest: format!("{package}-{version}"),
            kind: ArtifactKind::Deb as i32,
            package: package.to_owned(),
            version: version.to_owned(),
            depends: depends.to_owned(),
            provides: provides.to_owned(),
            architecture: "amd64".to_owned(),
            ..ArtifactRef::default()
        }
    }

    fn names(wanted: &[&str], available: &[ArtifactRef]) -> (Vec<String>, Vec<String>) {
        let wanted: Vec<String> = wanted.iter().map(|text| (*text).to_owned()).collect();
        let closure = closure(&wanted, available, "x86_64");
        let digests = closure.debs.into_iter().map(|deb| deb.digest).collect();
        (digests, closure.missing)
    }

    #[test]
    fn selects_requested_packages_and_their_dependencies() {
        let pool = [
            deb("kubeadm", "1.33.13-1.1", "cri-tools (>= 1.30.0)", ""),
            deb("kubeadm", "1.34.1-1.1", "cri-tools (>= 1.30.0)", ""),
            deb(
                "kubelet",
                "1.33.9-1.1",
                "iptables (>= 1.4) | nftables, libc6",
                "",
            ),
            deb(
                "kubelet",
                "1.33.13-1.1",
                "iptables (>= 1.4) | nftables, libc6, kubernetes-cni (>= 1.2)",
                "",
            ),
            deb("cri-tools", "1.33.0-1.1", "", ""),
            deb("cri-tools", "1.20.0-1.1", "", ""),
            deb("kubernetes-cni", "1.6.0-1.1", "kubelet", ""),
            deb("nftables", "1.0.6", "", ""),
            deb("a", "1", "mta", ""),
            deb("b", "1", "mta (>= 2)", ""),
            deb("exim", "4", "", "mta, mail (= 3)"),
            deb("c", "1", "mail (>= 3), gone | exim", ""),
            ArtifactRef {
                architecture: "arm64".to_owned(),
                ..deb("arm", "1", "", "")
            },
        ];
        #[rustfmt::skip]
        let cases: [(&[&str], &[&str], &[&str]); 10] = [
            (&["kubeadm"], &["cri-tools-1.33.0-1.1", "kubeadm-1.34.1-1.1"], &[]),
            (&["kubeadm=1.33.13-1.1"], &["cri-tools-1.33.0-1.1", "kubeadm-1.33.13-1.1"], &[]),
            (&["kubeadm=1.33.13"], &["cri-tools-1.33.0-1.1", "kubeadm-1.33.13-1.1"], &[]),
            (
                &["kubelet"],
                &[
                    "kubelet-1.33.13-1.1",
                    "kubernetes-cni-1.6.0-1.1",
                    "nftables-1.0.6",
                ],
                &[],
            ),
            (
                &["kubernetes-cni", "kubelet=1.33.9-1.1"],
                &[
                    "kubelet-1.33.9-1.1",
                    "kubernetes-cni-1.6.0-1.1",
                    "nftables-1.0.6",
                ],
                &[],
            ),
            (&["a"], &["a-1", "exim-4"], &[]),
            (&["b"], &["b-1"], &[]),
            (&["c"], &["c-1", "exim-4"], &[]),
            (&["containerd", "kubeadm=9"], &[], &["containerd", "kubeadm=9"]),
            (&["arm"], &[], &["arm"]),
        ];
        for (wanted, expected, missing) in cases {
            let (got, gone) = names(wanted, &pool);
            assert_eq!(got, expected, "{wanted:?}");
            assert_eq!(gone, missing, "{wanted:?}");
        }
    }

    #[test]
    fn several_versions_are_named_newest_first() {
        let pool = [
            deb("a", "1.9", "", ""),
            deb("a", "1.10", "", ""),
            deb("b", "1", "", ""),
        ];
        let expected = vec![("a".to_owned(), vec!["1.10".to_owned(), "1.9".to_owned()])];
        assert_eq!(several_versions(&pool), expected);
    }

    #[test]
    fn a_wanted_name_may_be_provided_by_another_package() {
        let docker = deb("containerd.io", "1.7.25-1", "", "containerd, runc");
        let debian = deb("containerd", "1.6.20", "", "");
        let wanted = ["containerd".to_owned()];
        let all = [docker, debian];
        assert_eq!(closure(&wanted, &all[..1], "").debs, all[..1]);
        assert_eq!(closure(&wanted, &all, "").debs, all[1..]);
    }
}
