//! Kills the agent with its orders, and the coordinator, in each step of a backup and of a restore.

use super::site::{self, DATA, ensure_intact, exec, host_of, says, start_pgbench, start_writer};
use crate::support::backups::Offsite;
use crate::support::fleets::{FORM, SOON, sh};
use crate::support::nodes::kill;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::field;
use quorate_tests::product::writer::Writer;
use std::fs;
use std::time::{Duration, Instant};

#[derive(Clone, Copy, Debug)]
enum Victim {
    Agent,
    Coordinator,
}

/// Waits until the host's journal has an order with this text that it did not have `before`.
fn await_order(host: &Host, text: &str, before: &[String]) -> Result<()> {
    let deadline = Instant::now() + 2 * SOON;
    while orders(host, text)
        .iter()
        .all(|order| before.contains(order))
    {
        ensure!(Instant::now() < deadline, "{host} got no order with {text}");
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

/// The order that only asks how far an import has got is left out, so that the kill hits the transfer.
fn orders(host: &Host, text: &str) -> Vec<String> {
    let files = fs::read_dir(host.disk().join("var/lib/quorate-agent/orders"));
    let paths = files
        .into_iter()
        .flatten()
        .flatten()
        .map(|file| file.path());
    let has_text = |path: &std::path::PathBuf| {
        let order = fs::read_to_string(path).unwrap_or_default();
        let order = order.replace([' ', '\n'], "");
        order.contains(text) && !order.contains(r#""only_asks":true"#)
    };
    paths
        .filter(has_text)
        .map(|path| path.display().to_string())
        .collect()
}

/// Runs the command, and kills the victim once the host has the order. Returns when the cluster is idle again.
fn crash(fleet: &Fleet, words: &str, host: &Host, order: &str, victim: Victim) -> Result<()> {
    let offsite = Offsite::of(fleet)?;
    let before = orders(host, order);
    let output = std::thread::scope(|scope| {
        let command = scope.spawn(|| offsite.quorate(fleet, words));
        await_order(host, order, &before)?;
        match victim {
            Victim::Agent => sh(
                host,
                "pkill -KILL -f '^/usr/bin/quorate-agent (run|execute)'",
            )
            .map(drop),
            Victim::Coordinator => kill(&fleet.coordinator, "quorate-coordinator.service"),
        }?;
        command.join().ok().context("the command has panicked")?
    })?;
    println!(
        "{victim:?} killed at {order}: exit code {}, {}",
        output.status,
        output.stderr.trim()
    );
    fleet.wait_coordinator()?;
    fleet.wait_none_lost()?;
    eventually(FORM, "the operation to end", || {
        Ok((fleet.newest()?["state"] != "running").then_some(()))
    })
}

pub fn in_a_backup(fleet: &Fleet) -> Result<()> {
    let host = host_of(fleet, DATA)?;
    let n1 = fleet.node("n1")?;
    let container = || field(n1, "pod/db-0", ".status.containerStatuses[0].containerID");
    let before = container()?;
    let directories = site::directories(host)?;
    let writer = start_writer(fleet)?;
    let _load = start_pgbench(fleet)?;
    let backup = format!("volume backup {DATA}");
    for victim in [Victim::Agent, Victim::Coordinator] {
        crash(fleet, &backup, host, "SendBackup", victim)?;
        writer.await_write(SOON)?;
    }

    the_agent_stays_dead_in_the_pause(fleet, host, &writer)?;
    says(fleet, &backup, 0, &[DATA])?;
    eventually(SOON, "the backups to leave no directory", || {
        let left = site::directories(host)?;
        ensure!(left == directories, "{left:?}");
        Ok(Some(()))
    })?;
    println!(
        "the longest gap between two writes was {:.1?}",
        writer.longest_gap()
    );
    ensure!(container()? == before, "the database has restarted");
    ensure_intact(fleet, &writer.rows())
}

fn the_agent_stays_dead_in_the_pause(fleet: &Fleet, host: &Host, writer: &Writer) -> Result<()> {
    let script =
        "until grep -qsx FROZEN /sys/fs/cgroup/freezer/kubepods*/*/*/*/freezer.state; do :; done
        pkill -KILL -f '^/usr/bin/quorate-agent (run|execute)'; systemctl stop quorate-agent";
    let mut killer = host.spawn(["sh", "-c", script])?;
    site::soon_says(fleet, "volume list", 0, &[])?;
    let mut backup = fleet
        .coordinator
        .spawn(["quorate", "volume", "backup", DATA])?;
    killer.wait(SOON)?;
    let resumed = writer.await_write(Duration::from_secs(15));
    sh(host, "systemctl start quorate-agent")?;
    backup.wait(FORM)?;
    resumed
}

/// The database has the data of the backup or its newer data, and never a part of either.
pub fn in_a_restore(fleet: &Fleet) -> Result<()> {
    let rows = site::back_up_under_writes(fleet)?;
    let host = host_of(fleet, DATA)?;
    let n1 = fleet.node("n1")?;
    let words = Offsite::reading(&format!("volume restore {DATA} --yes --timeout 3m"));
    for (host, order) in [
        (host, "ReceiveVolume"),
        (n1, r#""hold":[{"#),
        (n1, r#""release":[{"#),
    ] {
        for victim in [Victim::Agent, Victim::Coordinator] {
            crash(fleet, &words, host, order, victim)?;
            ensure_intact(fleet, &rows)?;
        }
    }
    exec(fleet, "db-0", "psql -c 'DELETE FROM rows'")?;
    site::restore(fleet, "")?;
    ensure_intact(fleet, &rows)
}
