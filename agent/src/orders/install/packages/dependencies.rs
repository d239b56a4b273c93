//! Selects the delivered packages that the required ones depend on. No other delivered package is installed.

use super::installed::Installed;
use quorate_proto::debian::relation::{self, Relation};
use std::collections::BTreeSet;

/// The control fields of a .deb file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Control {
    pub package: String,
    pub version: String,
    pub provides: String,
    /// Every dependency must be satisfied by one of its alternatives.
    pub depends: Vec<Vec<Relation>>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Closure {
    /// The names of the available packages to install.
    pub packages: BTreeSet<String>,
    /// Dependencies that are neither installed nor available.
    pub missing: BTreeSet<String>,
}

/// Parses the output of `dpkg-deb --field`.
pub fn parse_control(text: &str) -> Control {
    let mut control = Control::default();
    for (field, value) in fields(text) {
        match field.as_str() {
            "package" => control.package = value,
            "version" => control.version = value,
            "provides" => control.provides = value,
            "depends" | "pre-depends" => control.depends.extend(relation::dependencies(&value)),
            _ => {}
        }
    }
    control
}

/// Parses `Field: value` lines. Lowercases the names and joins continuation lines.
pub fn fields(text: &str) -> Vec<(String, String)> {
    let mut fields: Vec<(String, String)> = Vec::new();
    for line in text.lines() {
        if line.starts_with([' ', '\t']) {
            if let Some((_, value)) = fields.last_mut() {
                value.push(' ');
                value.push_str(line.trim());
            }
        } else if let Some((name, value)) = line.split_once(':') {
            fields.push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
    }
    fields
}

/// Collects the wanted packages and their transitive dependencies that are not installed yet.
pub fn closure(wanted: &[String], available: &[Control], installed: &Installed) -> Closure {
    let mut result = Closure::default();
    let mut queue: Vec<&Control> = available
        .iter()
        .filter(|control| wanted.contains(&control.package))
        .collect();
    while let Some(control) = queue.pop() {
        if !result.packages.insert(control.package.clone()) {
            continue;
        }
        for alternatives in &control.depends {
            if alternatives.iter().any(|it| installed.satisfies(it)) {
                continue;
            }
            let mut order = alternatives.iter();
            let found = order.find_map(|relation| {
                let mut debs = available.iter();
                debs.find(|it| relation.is_satisfied_by(&it.package, &it.version, &it.provides))
            });
            match found {
                Some(control) => queue.push(control),
                None => {
                    result
                        .missing
                        .extend(alternatives.first().map(Relation::to_string));
                }
            }
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::{parse_control as deb, *};

    fn names(set: &BTreeSet<String>) -> Vec<&str> {
        set.iter().map(String::as_str).collect()
    }

    #[test]
    fn reads_the_fields_of_a_package() {
        let control = deb(
            "Package: containerd\nVersion: 1.6.20\nProvides: cri (= 1)\n\
             Depends: runc (>= 1.0~rc92~), libc6(>=2.34),\n python3:any | perl\nPre-Depends: init\n",
        );
        assert_eq!(control.package, "containerd");
        assert_eq!(control.provides, "cri (= 1)");
        let show = |alternatives: &Vec<Relation>| {
            Vec::from_iter(alternatives.iter().map(Relation::to_string)).join(" | ")
        };
        let shown = Vec::from_iter(control.depends.iter().map(show));
        assert_eq!(
            shown,
            [
                "runc (>= 1.0~rc92~)",
                "libc6 (>= 2.34)",
                "python3 | perl",
                "init"
            ]
        );
    }

    #[test]
    fn takes_only_what_the_wanted_packages_need() {
        let available = [
            deb("Package: containerd\nVersion: 1.6.20\nDepends: runc (>= 1.0), libc6\n"),
            deb("Package: runc\nVersion: 1.1.5\nDepends: libseccomp2 (>= 2.5)\n"),
            deb("Package: etcd-server\nVersion: 3.4\n"),
            deb("Package: libseccomp2\nVersion: 2.5.4\n"),
        ];
        let wanted = ["containerd".to_owned()];
        let libc = "libc6\t2.36\tinstall\tinstalled\t\n";
        let with_runc = |version: &str| format!("{libc}runc\t{version}\tinstall\tinstalled\t\n");
        let all = ["containerd", "libseccomp2", "runc"];
        let table: [(&str, &[&str], &[&str]); 4] = [
            (libc, &all, &[]),
            (&with_runc("1.0.1"), &["containerd"], &[]),
            // Installed, but older than needed.
            (&with_runc("0.9"), &all, &[]),
            ("", &all, &["libc6"]),
        ];
        for (installed, packages, lacking) in table {
            let closure = closure(&wanted, &available, &Installed::parse(installed));
            assert_eq!(names(&closure.packages), packages, "{installed:?}");
            assert_eq!(names(&closure.missing), lacking, "{installed:?}");
        }
    }

    #[test]
    fn alternatives_and_virtual_packages_satisfy() {
        let available = [
            deb("Package: kubelet\nVersion: 1\nDepends: ebtables | nftables, cni, kubelet-extra\n"),
            deb("Package: nftables\nVersion: 1\nDepends: kubelet\n"),
            deb("Package: plugins\nVersion: 1\nProvides: cni\n"),
        ];
        let closure = closure(&["kubelet".into()], &available, &Installed::default());
        assert_eq!(names(&closure.packages), ["kubelet", "nftables", "plugins"]);
        assert_eq!(names(&closure.missing), ["kubelet-extra"]);
    }
}
