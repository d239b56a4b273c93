//! What quorate knows about the releases of Kubernetes, etcd and containerd.
//!
//! Only facts that no program reports belong here. The images, flags and feature gates of a release are asked of its own kubeadm and
//! kubelet. A release that is newer than the table has the rules of the last row.

use std::fmt;

/// Major, minor and patch.
pub type Version = (u32, u32, u32);

/// A minor release, such as 1.35.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Minor(pub u32, pub u32);

/// Year, month and day.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Date(pub u16, pub u8, pub u8);

struct Release {
    minor: Minor,
    support_ends: Date,
    /// The minor release of kubeadm's etcd. It serves plans, which are made before any node has that kubeadm.
    etcd: Minor,
    /// The oldest patch release of each branch that containerd recommends, in ascending order. Later branches are recommended too.
    containerd: &'static [Version],
}

#[rustfmt::skip]
const KUBERNETES: [Release; 8] = [
    Release { minor: Minor(1, 31), support_ends: Date(2025, 11, 11), etcd: Minor(3, 5), containerd: &[(1, 6, 34), (1, 7, 20), (2, 0, 0)] },
    Release { minor: Minor(1, 32), support_ends: Date(2026, 2, 28), etcd: Minor(3, 5), containerd: &[(1, 6, 36), (1, 7, 24), (2, 0, 1)] },
    Release { minor: Minor(1, 33), support_ends: Date(2026, 6, 28), etcd: Minor(3, 5), containerd: &[(1, 6, 36), (1, 7, 24), (2, 0, 4)] },
    Release { minor: Minor(1, 34), support_ends: Date(2026, 10, 27), etcd: Minor(3, 6), containerd: &[(1, 6, 39), (1, 7, 28), (2, 0, 6), (2, 1, 3)] },
    Release { minor: Minor(1, 35), support_ends: Date(2027, 2, 28), etcd: Minor(3, 6), containerd: &[(1, 7, 28), (2, 1, 5)] },
    Release { minor: Minor(1, 36), support_ends: Date(2027, 6, 28), etcd: Minor(3, 6), containerd: &[(2, 2, 0)] },
    Release { minor: Minor(1, 37), support_ends: Date(2027, 10, 28), etcd: Minor(3, 7), containerd: &[(2, 3, 0)] },
    Release { minor: Minor(1, 38), support_ends: Date(2028, 2, 28), etcd: Minor(3, 7), containerd: &[(2, 3, 0)] },
];

/// What every member must run before the first one is upgraded to the next minor release of etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EtcdUpgrade {
    pub to: Minor,
    /// From an older version, the upgrade can damage the cluster.
    pub required: Version,
    /// The version that etcd's upgrade guide names, and that quorate takes older members through.
    pub through: Version,
}

#[rustfmt::skip]
const ETCD: [EtcdUpgrade; 2] = [
    // Before 3.5.26, removed members can reappear in 3.6.
    EtcdUpgrade { to: Minor(3, 6), required: (3, 5, 26), through: (3, 5, 32) },
    EtcdUpgrade { to: Minor(3, 7), required: (3, 6, 11), through: (3, 6, 11) },
];

/// From this release on, the kubelet refuses cgroup v1 by default.
pub const CGROUP_V2_ONLY: Minor = Minor(1, 35);
/// From this release on, kubeadm sets kube-proxy's mode to iptables if it is empty, because the default is going to change.
pub const PROXY_MODE_PINNED: Minor = Minor(1, 37);
/// From this release on, the kubelet and kubeadm are announced to need a CRI call that containerd 1 lacks.
pub const CONTAINERD_2_ONLY: Minor = Minor(1, 39);
/// The releases of Debian whose own containerd is version 1.
const WITH_CONTAINERD_1: [&str; 2] = ["debian-12", "debian-13"];
/// The Debian revision of the packages that quorate makes of containerd's and runc's own releases.
pub const PINNED_REVISION: &str = "-quorate1";
/// From these patch releases on, and in all later minor releases, `kubeadm init` calls the local API server instead of the endpoint.
const LOCAL_INIT: [Version; 4] = [(1, 33, 12), (1, 34, 8), (1, 35, 5), (1, 36, 1)];
/// The first containerd that has version 1 of the CRI.
pub const OLDEST_CONTAINERD: Version = (1, 6, 0);
/// The kubeadm of every release in the table refuses an older external etcd.
pub const OLDEST_EXTERNAL_ETCD: Version = (3, 5, 11);
/// The latest patch releases of kubeadm refuse an older external etcd.
pub const RECOMMENDED_EXTERNAL_ETCD: Version = (3, 5, 24);

/// The minor releases of Kubernetes in the table, oldest first.
pub fn known_minors() -> impl DoubleEndedIterator<Item = Minor> {
    KUBERNETES.iter().map(|it| it.minor)
}

/// The last day on which Kubernetes supports `minor`, if the table has it.
pub fn support_ends(minor: Minor) -> Option<Date> {
    let release = KUBERNETES.iter().find(|it| it.minor == minor);
    release.map(|it| it.support_ends)
}

/// Whether the support of `minor` had ended by `today`. A release that is newer than the table counts as supported.
pub fn support_has_ended(minor: Minor, today: Date) -> bool {
    support_ends(minor).map_or(minor < KUBERNETES[0].minor, |last| last < today)
}

/// The minor release of etcd that kubeadm installs with `kubernetes`, if the table has it.
pub fn default_etcd(kubernetes: Minor) -> Option<Minor> {
    let release = KUBERNETES.iter().find(|it| it.minor == kubernetes);
    release.map(|it| it.etcd)
}

/// The rule for an upgrade of etcd from the minor release before `to`.
pub fn etcd_upgrade(to: Minor) -> Option<EtcdUpgrade> {
    ETCD.into_iter().find(|it| it.to == to)
}

/// The rule for the upgrade of etcd that comes with the upgrade to `kubernetes`, if its etcd is a new minor release.
pub fn etcd_upgrade_with(kubernetes: Minor) -> Option<EtcdUpgrade> {
    let before = default_etcd(Minor(kubernetes.0, kubernetes.1.checked_sub(1)?))?;
    etcd_upgrade(default_etcd(kubernetes).filter(|it| *it != before)?)
}

impl EtcdUpgrade {
    /// Whether a member that runs this version must go through the patch release.
    pub fn applies_to(&self, running: Version) -> bool {
        Minor::of(running).next() == self.to && running < self.required
    }

    /// The tag of the image of [`Self::through`], in the form that kubeadm uses.
    pub fn tag(&self) -> String {
        format!("{}-0", dotted(self.through))
    }
}

/// The oldest containerd that is recommended for `kubernetes` and newer than `installed`. `None` if `installed` is recommended.
pub fn containerd_needed(kubernetes: Minor, installed: Version) -> Option<Version> {
    let release = KUBERNETES.iter().rfind(|it| it.minor <= kubernetes)?;
    let mut branches = release.containerd.iter().copied();
    let oldest = branches.find(|it| Minor::of(*it) >= Minor::of(installed))?;
    (installed < oldest).then_some(oldest)
}

/// Whether the kubelet of `kubernetes` runs on this containerd at all.
pub fn accepts_containerd(kubernetes: Minor, containerd: Version) -> bool {
    containerd >= OLDEST_CONTAINERD && (containerd.0 >= 2 || kubernetes < CONTAINERD_2_ONLY)
}

/// Whether a system such as `debian-13` has only containerd 1, although none of its branches is recommended for `kubernetes`.
pub fn lacks_containerd(system: &str, kubernetes: Minor) -> bool {
    let last_of_version_1 = (1, 7, u32::MAX);
    WITH_CONTAINERD_1.contains(&system)
        && containerd_needed(kubernetes, last_of_version_1).is_some()
}

/// Whether `kubeadm init` of this version calls the local API server.
pub fn init_calls_local_api_server(kubeadm: Version) -> bool {
    let since = LOCAL_INIT
        .iter()
        .rfind(|it| Minor::of(**it) <= Minor::of(kubeadm));
    since.is_some_and(|it| kubeadm >= *it)
}

pub fn dotted((major, minor, patch): Version) -> String {
    format!("{major}.{minor}.{patch}")
}

/// A version, divided at the end of its numbers.
struct Parts<'a> {
    minor: Minor,
    patch: Option<u32>,
    suffix: &'a str,
}

fn parts(version: &str) -> Option<Parts<'_>> {
    fn number(text: &str) -> Option<(u32, &str)> {
        let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
        Some((text.strip_suffix(rest)?.parse().ok()?, rest))
    }
    let (major, rest) = number(version.strip_prefix('v').unwrap_or(version))?;
    let (minor, rest) = number(rest.strip_prefix('.')?)?;
    let patch = rest.strip_prefix('.').and_then(number);
    Some(Parts {
        minor: Minor(major, minor),
        patch: patch.map(|it| it.0),
        suffix: patch.map_or(rest, |it| it.1),
    })
}

/// Parses the version of a program or a package, such as `v1.33.13`, `1.6.20~ds1` or `1:3.5.21-1`. A missing patch number is 0.
pub fn parse_version(version: &str) -> Option<Version> {
    let version = version.trim();
    let epoch = version
        .split_once(':')
        .filter(|it| it.0.parse::<u32>().is_ok());
    let Parts { minor, patch, .. } = parts(epoch.map_or(version, |it| it.1))?;
    Some((minor.0, minor.1, patch.unwrap_or(0)))
}

/// Parses a version that a user has written, such as `1.33` or `v1.33.13`, into its minor release and patch number. Nothing may follow.
pub fn parse_exact(version: &str) -> Option<(Minor, Option<u32>)> {
    let parts = parts(version).filter(|it| it.suffix.is_empty())?;
    Some((parts.minor, parts.patch))
}

/// The first word of a program's output that is a version.
pub fn version_in(output: &str) -> Option<&str> {
    output.split_whitespace().find(|word| parts(word).is_some())
}

impl Minor {
    pub const fn of(version: Version) -> Self {
        Self(version.0, version.1)
    }

    /// The minor release of `1.35`, `v1.35.2` and the like.
    pub fn parse(version: &str) -> Option<Self> {
        parse_version(version).map(Self::of)
    }

    pub const fn next(self) -> Self {
        Self(self.0, self.1.saturating_add(1))
    }
}

impl fmt::Display for Minor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

impl Date {
    /// The day in UTC at a Unix time.
    pub fn at(seconds: u64) -> Self {
        let mut year = 1970;
        let mut month = 1;
        let mut days = seconds / 86_400;
        loop {
            let length = match month {
                2 => 28 + u64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)),
                4 | 6 | 9 | 11 => 30,
                _ => 31,
            };
            if days < length || year == u16::MAX {
                return Self(year, month, days.min(30) as u8 + 1);
            }
            days -= length;
            (year, month) = (year + u16::from(month / 12), month % 12 + 1);
        }
    }
}

impl fmt::Display for Date {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:02}-{:02}", self.0, self.1, self.2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_component_versions() {
        assert_eq!(parse_version("v1.33.13\n"), Some((1, 33, 13)));
        assert_eq!(parse_version("1.6.20~ds1"), Some((1, 6, 20)));
        assert_eq!(parse_version("v2.1.0-rc.1"), Some((2, 1, 0)));
        assert_eq!(parse_version("unknown"), None);
        assert_eq!(Minor::parse("1.37"), Some(Minor(1, 37)));
        assert_eq!(parse_version("1:3.5.21-1"), Some((3, 5, 21)));
    }

    #[test]
    fn a_users_version_has_only_numbers() {
        assert_eq!(parse_exact("v1.33.13"), Some((Minor(1, 33), Some(13))));
        assert_eq!(parse_exact("1.33"), Some((Minor(1, 33), None)));
        for wrong in [
            "1",
            "1.33.",
            "1.+33.0",
            "1.33.0-rc.1",
            "1.33.0.1",
            "vv1.33.0",
            " 1.33",
        ] {
            assert_eq!(parse_exact(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn finds_the_version_in_a_programs_output() {
        for (output, version) in [
            ("Kubernetes v1.33.13\n", "v1.33.13"),
            (
                "Client Version: v1.33.13\nKustomize Version: v5.6.0",
                "v1.33.13",
            ),
            (
                "containerd github.com/containerd/containerd/v2 v2.0.5 fb4c",
                "v2.0.5",
            ),
            (
                "containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1",
                "1.6.20~ds1",
            ),
            ("etcd Version: 3.5.30\nGo Version: go1.24\n", "3.5.30"),
            (
                "HAProxy version 2.6.12-1+deb12u2 2025/04/22",
                "2.6.12-1+deb12u2",
            ),
        ] {
            assert_eq!(version_in(output), Some(version));
        }
        assert_eq!(version_in("no version here 12\n"), None);
    }

    #[test]
    fn the_table_has_no_gap_and_a_rule_for_each_new_etcd() {
        for (old, new) in KUBERNETES.iter().zip(&KUBERNETES[1..]) {
            assert_eq!(old.minor.next(), new.minor);
            assert!(old.support_ends < new.support_ends && new.containerd.is_sorted());
            if old.etcd != new.etcd {
                let rule = etcd_upgrade(new.etcd).expect("a rule");
                assert_eq!(Minor::of(rule.through), old.etcd);
                assert!(rule.required <= rule.through);
            }
        }
    }

    #[test]
    fn support_includes_its_last_day() {
        let midnight = 1_782_691_200;
        assert_eq!(Date::at(midnight).to_string(), "2026-06-29");
        assert_eq!(Date::at(1_835_395_200), Date(2028, 2, 29));
        assert!(!support_has_ended(Minor(1, 33), Date::at(midnight - 1)));
        assert!(support_has_ended(Minor(1, 33), Date::at(midnight)));
        assert!(support_has_ended(Minor(1, 30), Date::at(midnight)));
        assert!(!support_has_ended(Minor(1, 99), Date(2040, 1, 1)));
    }

    #[test]
    fn containerd_is_compared_with_its_own_branch() {
        for (kubernetes, installed, needed) in [
            (33, (1, 6, 20), Some((1, 6, 36))),
            (33, (1, 6, 38), None),
            (34, (1, 7, 24), Some((1, 7, 28))),
            (35, (1, 6, 39), Some((1, 7, 28))),
            (35, (2, 0, 7), Some((2, 1, 5))),
            (35, (2, 2, 1), None),
            (36, (1, 7, 30), Some((2, 2, 0))),
            (36, (2, 2, 1), None),
            (37, (2, 2, 1), Some((2, 3, 0))),
            (99, (2, 1, 9), Some((2, 3, 0))),
            (99, (3, 0, 0), None),
        ] {
            assert_eq!(containerd_needed(Minor(1, kubernetes), installed), needed);
        }
    }

    #[test]
    fn debians_containerd_is_too_old_from_1_36_and_refused_from_1_39() {
        let minors = [35, 36, 38, 39].map(|minor| Minor(1, minor));
        let lacks = |system| minors.map(|minor| lacks_containerd(system, minor));
        assert_eq!(lacks("debian-13"), [false, true, true, true]);
        assert_eq!(lacks("ubuntu-26.04"), [false; 4]);
        let accepts = |version| minors.map(|minor| accepts_containerd(minor, version));
        assert_eq!(accepts((1, 6, 20)), [true, true, true, false]);
        assert_eq!(accepts((2, 0, 0)), [true; 4]);
    }

    #[test]
    fn only_a_release_with_a_new_etcd_has_a_patch_release_to_go_through() {
        let tag = |minor| etcd_upgrade_with(Minor(1, minor)).map(|it| it.tag());
        assert_eq!(tag(34).as_deref(), Some("3.5.32-0"));
        assert_eq!(tag(37).as_deref(), Some("3.6.11-0"));
        assert!([0, 33, 35, 38, 99].into_iter().all(|it| tag(it).is_none()));
    }
}
