//! Reads the installed Debian packages from dpkg's database.

use crate::host::tool;
use quorate_proto::debian::relation::{self, Relation};
use quorate_proto::v1::Problem;
use std::collections::BTreeMap;

const FORMAT: &str =
    "${Package}\t${Version}\t${db:Status-Want}\t${db:Status-Status}\t${Provides}\n";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Installed {
    packages: BTreeMap<String, Package>,
    /// Maps a virtual package to its provider and the provided version, which may be empty.
    provided: BTreeMap<String, (String, String)>,
    /// Packages that an interrupted dpkg left partly installed.
    pub broken: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Package {
    pub version: String,
    pub held: bool,
}

impl Installed {
    pub async fn read() -> Result<Self, Problem> {
        let listing = tool::stdout("dpkg-query", &["--show", "--showformat", FORMAT]).await?;
        Ok(Self::parse(&listing))
    }

    pub fn parse(text: &str) -> Self {
        let mut installed = Installed::default();
        for line in text.lines() {
            let fields = Vec::from_iter(line.split('\t'));
            let [name, version, want, state, ..] = fields[..] else {
                continue;
            };
            match state {
                "installed" | "triggers-awaited" | "triggers-pending" => {
                    installed.add(name, version, want == "hold");
                    for (provided, version) in relation::provided(fields.get(4).unwrap_or(&"")) {
                        installed
                            .provided
                            .insert(provided, (name.to_owned(), version.unwrap_or_default()));
                    }
                }
                "half-installed" | "unpacked" | "half-configured" => {
                    installed.broken.push(name.to_owned());
                }
                // "not-installed" and "config-files" mean that the package was removed.
                _ => {}
            }
        }
        installed
    }

    pub fn add(&mut self, name: &str, version: &str, held: bool) {
        let version = version.to_owned();
        self.packages
            .insert(name.to_owned(), Package { version, held });
    }

    /// The version of the package with exactly this name.
    pub fn version(&self, name: &str) -> Option<&str> {
        self.packages
            .get(name)
            .map(|package| package.version.as_str())
    }

    pub fn held(&self, name: &str) -> bool {
        self.packages.get(name).is_some_and(|package| package.held)
    }

    pub fn on_hold(&self) -> impl Iterator<Item = &str> {
        let held = self.packages.iter().filter(|(_, package)| package.held);
        held.map(|(name, _)| name.as_str())
    }

    /// The version of the package with this name, or the version in which another package provides it.
    pub fn provided_version(&self, name: &str) -> Option<&str> {
        self.version(name)
            .or_else(|| self.provided.get(name).map(|it| it.1.as_str()))
    }

    pub fn satisfies(&self, relation: &Relation) -> bool {
        let version = self.provided_version(&relation.package);
        version.is_some_and(|it| relation.allows((!it.is_empty()).then_some(it)))
    }

    /// The installed package that has this name or provides it, as Docker's containerd.io provides containerd.
    pub fn provider<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let own = self.packages.contains_key(name).then_some(name);
        own.or_else(|| self.provided.get(name).map(|it| it.0.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTING: &str = "\
containerd.io\t1.7.1-1\tinstall\tinstalled\tcontainerd, runc
kubeadm\t1.33.13-1.1\thold\tinstalled\t
etcd-server\t3.4.23\tinstall\tunpacked\t
old\t1\tdeinstall\tconfig-files\t
dbus\t1.14\tinstall\ttriggers-pending\tdefault-dbus-system-bus (= 1.14), dbus-bin
";

    #[test]
    fn parses_installed_held_and_broken_packages() {
        let installed = Installed::parse(LISTING);
        assert_eq!(installed.version("kubeadm"), Some("1.33.13-1.1"));
        assert!(installed.held("kubeadm"));
        assert!(!installed.held("containerd.io"));
        assert_eq!(installed.version("old"), None);
        assert_eq!(installed.version("etcd-server"), None);
        assert_eq!(installed.broken, ["etcd-server"]);
        assert_eq!(installed.version("dbus"), Some("1.14"));
    }

    #[test]
    fn a_virtual_package_resolves_to_its_provider() {
        let installed = Installed::parse(LISTING);
        assert_eq!(installed.version("containerd"), None);
        assert_eq!(installed.provided_version("containerd"), Some(""));
        assert_eq!(installed.provider("containerd"), Some("containerd.io"));
        assert_eq!(
            installed.provided_version("default-dbus-system-bus"),
            Some("1.14")
        );
        assert_eq!(installed.provided_version("haproxy"), None);
    }

    #[test]
    fn a_name_provided_without_a_version_satisfies_no_constraint() {
        let installed = Installed::parse(LISTING);
        let needed = relation::dependencies("runc, runc (<< 2), default-dbus-system-bus (<< 2)");
        let satisfied = needed.iter().map(|it| installed.satisfies(&it[0]));
        assert_eq!(satisfied.collect::<Vec<_>>(), [true, false, true]);
    }
}
