//! Measures what a backup costs: the pause of a busy database, and the time and memory beside `tar | age` to the same bucket.

use super::site::{DATA, exec, says, volume};
use crate::support::backups::Offsite;
use crate::support::fleets::{FORM, sh};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::Host;
use quorate_tests::product::Fleet;
use std::time::{Duration, Instant};

const PAUSES: usize = 3;
const PAIRS: usize = 2;
/// Prints the largest resident size, in KiB, that a process of the agent's orders or the coordinator has had until `/run/stop` exists.
const WATCH_MEMORY: &str = "rm -f /run/stop; until [ -e /run/stop ]; do sleep 0.5
    for pid in $(pgrep -f '^/usr/bin/quorate(-agent execute| serve)'); do grep -s RssAnon /proc/$pid/status; done
    done | awk '$2 > most { most = $2 } END { print most + 0 }'";

/// The scale 130 makes 2 GiB of tables and indexes, and the write-ahead log comes on top.
pub fn pause_under_pgbench(fleet: &Fleet) -> Result<()> {
    exec(
        fleet,
        "db-0",
        "pgbench --initialize --scale=130 --quiet; psql -c CHECKPOINT",
    )?;
    let pgbench = [
        "kubectl",
        "exec",
        "db-0",
        "--",
        "pgbench",
        "--client=2",
        "--time=1200",
    ];
    let mut load = fleet.node("n1")?.spawn(pgbench)?;
    for _ in 0..PAUSES {
        says(fleet, &format!("volume backup {DATA}"), 0, &["paused"])?;
    }
    ensure!(
        load.ended()?.is_none(),
        "pgbench has ended: {}",
        load.printed()?
    );
    exec(
        fleet,
        "db-0",
        "killall pgbench; sleep 1; pgbench --initialize --quiet",
    )?;
    Offsite::of(fleet)?.delete_volume_backups()
}

pub fn large_files(fleet: &Fleet) -> Result<()> {
    compare(fleet, "head -c 5G /dev/urandom | split -b 1G")
}

pub fn small_files(fleet: &Fleet) -> Result<()> {
    compare(
        fleet,
        "for folder in $(seq 200); do mkdir $folder; head -c 4000K /dev/urandom | split -a 3 -b 4K - $folder/; done",
    )
}

/// `fill` writes the files. A backup's time ends when it is listed, before the backup of the cluster that follows.
fn compare(fleet: &Fleet, fill: &str) -> Result<()> {
    let offsite = Offsite::of(fleet)?;
    let w2 = fleet.node("w2")?;
    w2.install_folder(&fleet.lab.debs(&["age"])?)?;
    long(
        w2,
        &format!("mkdir /opt/files/many; cd /opt/files/many; {fill}"),
    )?;
    let script = format!(
        "tar -c -C /opt/files . | age -r {} | {}",
        offsite.recipient,
        offsite.upload_command(w2, "backups/plain")?
    );
    for _ in 0..PAIRS {
        let began = Instant::now();
        long(w2, &script)?;
        let plain = began.elapsed();
        offsite.curl("-X DELETE", "backups/plain")?;

        let mut watchers =
            [w2, &fleet.coordinator].map(|host| host.spawn(["sh", "-c", WATCH_MEMORY]));
        let ours = back_up(fleet)?;
        let mut mebibytes = Vec::new();
        for (host, watcher) in [w2, &fleet.coordinator].into_iter().zip(&mut watchers) {
            let watcher = watcher.as_mut().ok().context("cannot watch the memory")?;
            sh(host, "touch /run/stop")?;
            watcher.wait(FORM)?;
            mebibytes.push(watcher.printed()?.trim().parse::<u64>()? / 1_024);
        }
        let ratio = ours.as_secs_f64() / plain.as_secs_f64();
        println!(
            "tar | age {plain:.1?}, quorate {ours:.1?}, ratio {ratio:.2}, MiB on the node and the coordinator {mebibytes:?}"
        );
        offsite.delete_volume_backups()?;
    }
    long(w2, "rm -r /opt/files/many")
}

fn back_up(fleet: &Fleet) -> Result<Duration> {
    let newest = || anyhow::Ok(volume(fleet, "default/files")?["newest_backup"]["id"].take());
    let before = newest()?;
    let began = Instant::now();
    let mut command = fleet
        .coordinator
        .spawn(["quorate", "volume", "backup", "files"])?;
    while newest()? == before {
        ensure!(
            command.ended()?.is_none_or(|status| status == 0),
            "{}",
            command.printed()?
        );
        ensure!(began.elapsed() < 2 * FORM, "the backup has not ended");
        std::thread::sleep(Duration::from_secs(1));
    }
    let took = began.elapsed();
    command.wait(FORM).map(|_| took)
}

fn long(host: &Host, script: &str) -> Result<()> {
    let output = host.run_within(2 * FORM, ["bash", "-eo", "pipefail", "-c", script])?;
    output.or_fail(script).map(drop)
}
