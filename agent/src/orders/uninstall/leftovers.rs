//! Finds what stays on a machine after quorate is removed from it.

use crate::etcd::standalone::unit;
use crate::haproxy::Instance::Balancer;
use crate::host::backups::BackupKind::Rotated;
use crate::host::{files, kernel, swap};
use crate::orders::install::kubelet_unit::{FOLDER, UNIT_FILES};
use crate::orders::install::packages::apt_login;
use crate::orders::install::packages::installed::Installed;
use crate::orders::install::packages::origin::PROGRAMS;
use crate::paths::Paths;
use crate::volumes::failure::Limit;
use crate::volumes::tree::Folder;
use crate::volumes::usage;
use quorate_proto::v1::{Leftover, Problem, Uninstall};
use quorate_proto::volumes::DEFAULT_DIRECTORY;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

/// A directory that takes longer to measure is listed without a size.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(20);
/// A directory that is nested deeper counts as content.
const MAX_DEPTH: u32 = 4;

const DIRECTORIES: [(&str, &str); 8] = [
    ("/var/lib/containerd", "containerd's data"),
    ("/var/log/pods", "the logs of pods"),
    ("/var/log/quorate-audit", "the audit log of Kubernetes"),
    ("/opt/cni/bin", "network plugins"),
    ("/etc/cni/net.d", "the settings of networks"),
    ("/etc/kubernetes", "files that a reset keeps"),
    ("/var/lib/kubelet", "files that a reset keeps"),
    ("/var/lib/etcd", "files that a reset keeps"),
];

/// quorate installs these if a machine lacks them, and keeps no record of whether it did.
const PACKAGES: [&str; 18] = [
    "conntrack",
    "containerd",
    "containerd.io",
    "containernetworking-plugins",
    "cri-tools",
    "etcd-client",
    "etcd-server",
    "ethtool",
    "haproxy",
    "iptables",
    "keepalived",
    "kubeadm",
    "kubectl",
    "kubelet",
    "kubernetes-cni",
    "nftables",
    "runc",
    "socat",
];

pub async fn list(
    paths: &Paths,
    order: &Uninstall,
    is_in_use: bool,
) -> Result<Vec<Leftover>, Problem> {
    let (own_paths, roots) = (paths.clone(), order.volume_roots.clone());
    let measured = tokio::task::spawn_blocking(move || directories(&own_paths, roots));
    let mut all = measured.await.map_err(Problem::internal)??;
    if is_in_use {
        let what = "it is not this installation's, and keeps running";
        all.insert(0, note("another cluster", what));
    }
    all.extend(settings(paths));
    all.extend(packages(&Installed::read().await?));
    all.extend(firewall(paths));
    Ok(all)
}

fn note(name: impl Into<String>, what: &str) -> Leftover {
    Leftover {
        name: name.into(),
        what: what.to_owned(),
        bytes: None,
    }
}

/// The default directory may also have the volumes of earlier clusters.
fn directories(paths: &Paths, roots: Vec<String>) -> Result<Vec<Leftover>, Problem> {
    let inside = |folder: &str| -> Result<Vec<String>, Problem> {
        let names = files::entries(&paths.at(folder))?;
        Ok(Vec::from_iter(
            names.iter().map(|name| format!("{folder}/{name}")),
        ))
    };
    let volumes = BTreeSet::from_iter(roots.into_iter().chain(inside(DEFAULT_DIRECTORY)?));
    let volumes = volumes
        .into_iter()
        .map(|path| (path, "the data of volumes"));
    let snapshots = inside(&paths.on_host(&paths.snapshots()))?.into_iter();
    let snapshots = snapshots.map(|path| (path, "etcd snapshots, and the keys to their Secrets"));
    let others = DIRECTORIES.map(|(path, what)| (path.to_owned(), what));
    let mut all = Vec::from_iter(volumes.chain(snapshots));
    all.retain(|(path, _)| files::readable_entries(&paths.at(path)).next().is_some());
    all.extend(
        others
            .into_iter()
            .filter(|(path, _)| has_files(&paths.at(path), MAX_DEPTH)),
    );
    let measured = all.into_iter().map(|(path, what)| Leftover {
        bytes: size(&paths.at(&path)),
        ..note(path, what)
    });
    Ok(measured.collect())
}

/// A reset leaves empty directories, which are not worth a line.
fn has_files(folder: &Path, depth: u32) -> bool {
    files::readable_entries(folder).any(|entry| {
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        !is_folder || depth == 0 || has_files(&entry.path(), depth - 1)
    })
}

fn size(folder: &Path) -> Option<u64> {
    let limit = Limit::default().until(Instant::now() + MEASURE_TIMEOUT);
    let top = Folder::top(&folder.canonicalize().ok()?).ok()?;
    usage::of(&top, &limit).ok()
}

fn settings(paths: &Paths) -> Vec<Leftover> {
    let kept = "it was edited, or quorate has not written it";
    let written = [
        kernel::MODULES_FILE,
        kernel::SYSCTL_FILE,
        swap::UNITS_DROPIN,
    ];
    let mut all = Vec::from_iter(
        UNIT_FILES
            .into_iter()
            .chain(written)
            .map(|path| note(path, kept)),
    );
    all.extend(PROGRAMS.map(|name| note(format!("{FOLDER}/{name}"), kept)));
    all.push(note(apt_login::SOURCES, "the apt source of Kubernetes"));
    let what = "the original of /etc/fstab, which no longer turns swap on";
    all.push(note("/etc/fstab.quorate-backup", what));
    let what = "it keeps etcd.service from starting; delete it to run an etcd of your own";
    all.push(note(unit::DROP_IN_FILE, what));
    all.retain(|leftover| paths.at(&leftover.name).exists());
    let haproxy = Balancer.config_file();
    if Rotated
        .list(&paths.at(haproxy))
        .is_ok_and(|copies| !copies.is_empty())
    {
        all.push(note(
            format!("{haproxy}.quorate-*"),
            "earlier configurations of HAProxy",
        ));
    }
    all
}

fn packages(installed: &Installed) -> Vec<Leftover> {
    // The cluster file may have added others, which quorate holds too.
    let held = Vec::from_iter(installed.on_hold());
    let is_free = |name: &&str| installed.version(name).is_some() && !installed.held(name);
    let free = Vec::from_iter(PACKAGES.into_iter().filter(is_free));
    let groups = [
        (
            held,
            "packages, which get no updates until you run apt-mark unhold",
        ),
        (free, "packages, which other programs may use"),
    ];
    let groups = groups.into_iter().filter(|(names, _)| !names.is_empty());
    groups
        .map(|(names, what)| note(names.join(" "), what))
        .collect()
}

/// quorate only prints these rules, and a person adds them.
fn firewall(paths: &Paths) -> Option<Leftover> {
    let config = files::text_or_empty(&paths.at("/etc/ufw/ufw.conf"));
    let is_enabled = config.lines().any(|line| line.trim() == "ENABLED=yes");
    let what = "those that you have added for quorate; to list them: ufw status numbered";
    is_enabled.then(|| note("firewall rules", what))
}
