//! Removes whatever an earlier run left: processes, mounts, cgroups, networks, disks.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use nix::mount::{MntFlags, umount2};

use super::cgroups::Cgroups;
use super::layout::Layout;
use super::network;
use super::processes::{Process, init_of, supervisors_below};
use super::wait::eventually;

/// Removes all of the lab's hosts. Caches (base root, packages) are kept.
pub(super) fn sweep(layout: &Layout) -> Result<()> {
    let hosts = layout.hosts_dir();
    let mut cgroups = Vec::new();
    for entry in fs::read_dir(&hosts).into_iter().flatten() {
        cgroups.push(Cgroups::listed(&entry?.path().join("cgroups"))?);
    }
    for supervisor in supervisors_below(&hosts) {
        stop(supervisor, &cgroups)?;
    }
    network::remove_all(layout)?;
    for host in cgroups {
        kill_leftovers(&host)?;
        host.remove()?;
    }
    remove_dir(&hosts)?;
    remove_dir(&layout.storage())?;
    remove_dir(&layout.storage_layers())?;
    match fs::remove_file(layout.record_file()) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Kills a host and waits until its supervisor is gone too.
pub(super) fn stop(supervisor: Process, cgroups: &[Cgroups]) -> Result<()> {
    let init = init_of(supervisor);
    if let Some(init) = init {
        // Killing PID 1 makes the kernel kill every process in its namespace.
        init.kill()?;
    } else {
        supervisor.kill()?;
    }
    let gone = || {
        cgroups.iter().for_each(Cgroups::thaw_all);
        Ok((!supervisor.alive() && init.is_none_or(|init| !init.alive())).then_some(()))
    };
    let what = "the killed host's supervisor to end";
    if eventually(Duration::from_secs(5), what, gone).is_err() {
        supervisor.kill()?;
        eventually(Duration::from_secs(30), what, gone)?;
    }
    Ok(())
}

/// Kills the processes left in a dead host's cgroups, which are commands that were just entering it.
pub(super) fn kill_leftovers(cgroups: &Cgroups) -> Result<()> {
    for pid in cgroups.processes() {
        if let Some(process) = Process::of(pid) {
            process.kill()?;
        }
    }
    cgroups.thaw_all();
    Ok(())
}

/// Unmounts everything below a folder, then removes it.
pub(super) fn remove_dir(dir: &Path) -> Result<()> {
    for mount in mounts_below(dir)?.iter().rev() {
        umount2(mount, MntFlags::MNT_DETACH)
            .with_context(|| format!("cannot unmount {}", mount.display()))?;
    }
    if let Some(left) = mounts_below(dir)?.first() {
        // Removing now could reach into whatever is mounted there.
        bail!("still mounted: {}", left.display());
    }
    if !dir.exists() {
        return Ok(());
    }
    fs::remove_dir_all(dir).with_context(|| format!("cannot remove {}", dir.display()))
}

pub(super) fn mounts_below(dir: &Path) -> Result<Vec<PathBuf>> {
    let mounts = fs::read_to_string("/proc/self/mountinfo")?;
    let points = mounts.lines().filter_map(|line| line.split(' ').nth(4));
    let points = points.map(|point| PathBuf::from(point.replace("\\040", " ")));
    Ok(points.filter(|point| point.starts_with(dir)).collect())
}
