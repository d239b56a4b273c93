//! Full disks and a damaged store.

use super::outage::{Cleanup, OUTAGE};
use crate::lab::Host;
use anyhow::{Result, ensure};
use std::time::Duration;

const STATE: &str = "/var/lib/quorate";
/// Covers copying the state, the outage, and an order in flight at each end.
const SCRIPT: Duration = Duration::from_secs(240);
/// Waits for running orders, which have their own units and keep writing state while the agent is stopped. Only the
/// agent starts new ones.
const SETTLED: &str = "while systemctl list-units --no-legend --state=activating,active,deactivating 'quorate-order-*' \
    | grep -q .; do sleep 0.2; done";

pub fn full_of_coordinator(host: &Host) -> Result<()> {
    full(host, "quorate-coordinator", STATE)
}

pub fn full_of_agent(host: &Host) -> Result<()> {
    full(host, "quorate-agent", "/var/lib/quorate-agent")
}

/// Moves the service's state to a small tmpfs, and keeps that full for a while.
fn full(host: &Host, unit: &str, state: &str) -> Result<()> {
    let script = format!(
        "set -e; systemctl stop {unit}; {SETTLED}; size=$(($(du -sm {state} | cut -f1) + 24)); mkdir -p /small; \
         mount -t tmpfs -o size=${{size}}m none /small; cp -a {state}/. /small/; mount --bind /small {state}; \
         dd if=/dev/zero of={state}/fill bs=4k status=none || true; systemctl start --no-block {unit}; sleep {away}; \
         rm {state}/fill; systemctl stop {unit}; {SETTLED}; umount {state}; rm -rf {state}.new; cp -a /small {state}.new; \
         umount /small; rm -rf {state}; mv {state}.new {state}; systemctl start {unit}",
        away = OUTAGE.as_secs()
    );
    script_within(host, &script)
}

/// Corrupts a few bytes of every page, because most of the database is stale and never read. The second copy stays
/// intact.
pub fn damage_store(host: &Host) -> Result<Cleanup> {
    damage(
        host,
        "for at in $(seq 2048 4096 $size); do printf xxxx | dd of=$db bs=1 seek=$at conv=notrunc status=none; done",
    )
}

pub fn cut_store_short(host: &Host) -> Result<Cleanup> {
    damage(host, "truncate --size=4096 $db")
}

/// The coordinator must recover without intervention.
fn damage(host: &Host, how: &str) -> Result<Cleanup> {
    let script = format!(
        "set -e; systemctl kill -s KILL quorate-coordinator; systemctl stop quorate-coordinator; rm -rf {STATE}/store/db.damaged-*; \
         db={STATE}/store/db/db; size=$(stat -c %s $db); {how}; systemctl start quorate-coordinator"
    );
    script_within(host, &script)?;
    let there = host.ok(["ls", &format!("{STATE}/store")])?;
    ensure!(
        there.contains("db.damaged-"),
        "the damage was not detected: {there}"
    );
    Ok(Cleanup::new(|_| {
        Ok("restored from the second copy".to_owned())
    }))
}

fn script_within(host: &Host, script: &str) -> Result<()> {
    let output = host.run_within(SCRIPT, ["sh", "-c", script])?;
    ensure!(output.success(), "{script}: {output:?}");
    Ok(())
}
