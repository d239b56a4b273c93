//! Uninstalling quorate keeps the cluster, its data and its snapshots.

use anyhow::{Result, ensure};
use quorate_tests::product::{Fleet, etcd};

const STATE: &str = "/var/lib/quorate-agent";

/// Requires a cluster whose only member is n1 and that has a snapshot. No quorate service runs afterwards.
pub fn the_cluster_outlives_the_packages(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    etcd::put(n1, None, "written", "before the purge")?;
    n1.ok(["dpkg", "--purge", "quorate-agent"])?;
    // etcd also starts without the package.
    n1.ok(["systemctl", "restart", "etcd"])?;
    ensure!(etcd::get(n1, None, "written")? == "before the purge");
    let left = n1.ok(["ls", "-A", STATE])?;
    ensure!(left.trim() == "snapshots", "left in {STATE}: {left}");
    let databases = n1.ok(["find", STATE, "-name", "*.db", "-size", "+0"])?;
    ensure!(!databases.is_empty(), "the snapshots are gone");

    let coordinator = &fleet.coordinator;
    coordinator.ok(["dpkg", "--purge", "quorate-coordinator"])?;
    let left = coordinator.run(["ls", "-d", "/var/lib/quorate", "/etc/quorate"])?;
    ensure!(left.stdout.is_empty(), "left there: {}", left.stdout);
    Ok(())
}
