//! The rotation of the coordinators' CA with standbys.

use crate::support::coordinators::{answers, settled};
use crate::support::fleets::SOON;
use crate::support::production::Production;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};

const CA: &str = "/var/lib/quorate/ca/ca.crt";

fn service(host: &Host, verb: &str) -> Result<()> {
    host.ok(["systemctl", verb, "quorate-coordinator"])
        .map(drop)
}

/// Only the coordinators' processes are lost, so no visit may fail.
pub fn rotates_with_standbys(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let old = cluster.node("n1")?.read_text(CA)?;
    let rotated = rotate_and_lose_leaders(cluster);
    fleet
        .nodes
        .iter()
        .try_for_each(|host| service(host, "start"))?;
    rotated?;
    settled(fleet, 3)?;
    // By now the store has a new key, which the next leader needs.
    service(cluster.leader()?, "restart")?;
    let new = cluster.leader()?.read_text(CA)?;
    ensure!(new != old);
    eventually(SOON, "every machine to have only the new CA", || {
        for host in &fleet.nodes {
            ensure!(host.read_text(CA)? == new, "the coordinator on {host}");
            ensure!(
                host.read_text("/var/lib/quorate-agent/identity/ca.pem")? == new,
                "the agent on {host}"
            );
            host.ok(["quorate", "coordinator", "list"])?;
        }
        Ok(Some(()))
    })?;
    ensure!(
        cluster
            .quorate(&["operation", "list"])?
            .contains("coordinator-rotate-ca")
    );
    fleet.wait_none_lost()
}

fn rotate_and_lose_leaders(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let first = cluster.leader()?;
    let rotate = |flags: &str, exit, says: &str| {
        let words = format!("rotate-ca --yes --timeout=1m{flags}");
        answers(fleet, &words, exit, says)
    };
    let away = fleet
        .nodes
        .iter()
        .rfind(|host| host.name() != first.name())
        .context("no standby")?;
    service(away, "stop")?;
    // As on a machine on which the command line has never run.
    away.ok(["rm", "-rf", "/root/.cache/quorate"])?;
    rotate("", 0, "both trusted")?;
    service(first, "stop")?;
    let second = cluster.leader()?;
    service(first, "start")?;
    fleet.wait_none_lost()?;
    rotate(" --complete", 0, "the dropped CA still opens")?;
    rotate("", 5, "has not reported since the last rotation")?;

    // The standby that has missed all of it is the only one left to lead.
    service(first, "stop")?;
    service(second, "stop")?;
    service(away, "start")?;
    ensure!(cluster.leader()?.name() == away.name());
    Ok(())
}
