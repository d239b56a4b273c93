//! The root file system every host starts from, made once by debootstrap.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::debian::{Debian, mirror};
use super::{cache, machine};

/// Excludes everything that quorate must install itself.
const PACKAGES: &[&str] = &[
    "systemd",
    "systemd-sysv",
    "dbus",
    "iproute2",
    "iptables",
    "nftables",
    "kmod",
    "procps",
    "ca-certificates",
    "bash",
    "openssl",
    "curl",
    "iputils-ping",
];

/// Units that are useless here: logins on a console that is a pipe, and timers that would contact Debian's mirror.
const MASKED_UNITS: &[&str] = &[
    "console-getty.service",
    "getty.target",
    "apt-daily.timer",
    "apt-daily-upgrade.timer",
    "dpkg-db-backup.timer",
    "e2scrub_all.timer",
    "fstrim.timer",
    "systemd-timesyncd.service",
    "systemd-networkd-wait-online.service",
];

/// Hosts share the machine's kernel, so these sysctls, which are not namespaced, would change the machine.
const MASKED_SYSCTLS: &[&str] = &["50-pid-max.conf", "99-protect-links.conf"];

/// dpkg's syncs would cost a second per host. They are not needed, because a simulated power cut loses no writes.
const DPKG: &str = "force-unsafe-io\n";

/// Sets up the mounts that a virtual machine has and a container lacks, before any other service.
const MOUNTS_UNIT: &str = r#"[Unit]
Description=Writable cgroups and shared mounts, as on a virtual machine
DefaultDependencies=no
After=local-fs.target
Before=sysinit.target shutdown.target
Conflicts=shutdown.target

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/local/sbin/lab-mounts

[Install]
WantedBy=sysinit.target
"#;

const MOUNTS_SCRIPT: &str = r#"#!/bin/sh
set -eu
# Kubelet and containerd make cgroups of their own beside systemd's. Only this mount changes: the file
# systems are the machine's.
for dir in /sys/fs/cgroup /sys/fs/cgroup/*; do
    if [ ! -L "$dir" ] && mountpoint -q "$dir"; then mount -o remount,bind,rw "$dir"; fi
done
# systemd does this on a machine of its own but not in a container; mount propagation of pods needs it.
mount --make-rshared /
"#;

/// The base root file system of a release, from the cache if possible.
pub(super) fn prepare(release: Debian) -> Result<PathBuf> {
    cache::folder("base", &key(release), |root| {
        install(release, root, &[])?;
        adapt_to_container(root)
    })
}

/// Everything that the root file system depends on.
pub(super) fn key(release: Debian) -> Vec<&'static str> {
    let texts = [release.codename(), DPKG, MOUNTS_UNIT, MOUNTS_SCRIPT];
    [&texts, PACKAGES, MASKED_UNITS, MASKED_SYSCTLS].concat()
}

/// Installs what containers and virtual machines have in common, and `more` packages.
pub(super) fn install(release: Debian, root: &Path, more: &[&str]) -> Result<()> {
    let include = format!("--include={}", [PACKAGES, more].concat().join(","));
    let suite = release.codename();
    let target = root.to_string_lossy();
    let arguments = ["--variant=minbase", &include, suite, &target, &mirror()?];
    machine::run("debootstrap", arguments)?;
    let etc = root.join("etc");
    for unit in MASKED_UNITS {
        mask(&etc.join("systemd/system"), unit)?;
    }
    fs::write(etc.join("dpkg/dpkg.cfg.d/lab"), DPKG)?;
    // Each host writes its own versions. debootstrap's describe the machine that it ran on.
    for file in ["machine-id", "hostname", "resolv.conf", "hosts"] {
        let path = etc.join(file);
        if path.symlink_metadata().is_ok() {
            fs::remove_file(path)?;
        }
    }
    for folder in ["var/cache/apt/archives", "var/lib/apt/lists"] {
        let folder = root.join(folder);
        fs::remove_dir_all(&folder)?;
        fs::create_dir_all(&folder)?;
    }
    Ok(())
}

fn adapt_to_container(root: &Path) -> Result<()> {
    let etc = root.join("etc");
    for file in MASKED_SYSCTLS {
        mask(&etc.join("sysctl.d"), file)?;
    }
    let script = root.join("usr/local/sbin/lab-mounts");
    fs::write(&script, MOUNTS_SCRIPT)?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    let unit = "etc/systemd/system/lab-mounts.service";
    fs::write(root.join(unit), MOUNTS_UNIT)?;
    let wants = etc.join("systemd/system/sysinit.target.wants");
    fs::create_dir_all(&wants)?;
    symlink(format!("/{unit}"), wants.join("lab-mounts.service"))?;
    Ok(())
}

fn mask(folder: &Path, name: &str) -> Result<()> {
    fs::create_dir_all(folder)?;
    let path = folder.join(name);
    if path.symlink_metadata().is_ok() {
        fs::remove_file(&path)?;
    }
    symlink("/dev/null", &path).with_context(|| format!("cannot mask {}", path.display()))
}
