//! Backups and restores that meet a limit: a pause that is too short, etcd's disk, and an API server that does not answer.

use super::site::{self, DATA, ensure_intact, exec, says, soon_says, start_writer};
use crate::support::backups::Offsite;
use crate::support::fleets::{FORM, SOON, edit, sh};
use anyhow::{Result, ensure};
use quorate_tests::kit::BUSYBOX;
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::{self, field, kubectl};

/// Changes when a pod or a container is replaced.
fn containers(fleet: &Fleet) -> Result<String> {
    let columns = "custom-columns=:metadata.uid,:status.containerStatuses[*].containerID";
    kubectl(fleet.node("n1")?, &["get", "pods", "-o", columns])
}

/// Each pass has to read a file whose time keeps changing. A fast machine reads this one in half a second, so the node's orders run
/// only a fifth of the time. Signals see to that, because not every lab has control groups that limit CPU time.
pub fn a_pause_that_cannot_fit_fails_the_backup(fleet: &Fleet) -> Result<()> {
    let text = fleet.applied()?;
    let before = containers(fleet)?;
    fleet.apply(
        &edit(&text, "backups: {", "backups: {volumes: {maxPause: 1s}, ")?,
        FORM,
    )?;
    let busy = "dd if=/dev/zero of=/data/busy bs=1M count=4096
        (while touch -c /data/busy && [ -e /data/busy ]; do sleep 0.1; done) >/dev/null 2>&1 &";
    exec(fleet, "db-0", busy)?;
    let w1 = fleet.node("w1")?;
    let signal =
        |name| format!("systemctl kill --kill-who=main --signal={name} 'quorate-order-*' || true");
    let (stop, resume) = (signal("STOP"), signal("CONT"));
    let brake = format!("while true; do {stop}; sleep 0.4; {resume}; sleep 0.1; done");
    w1.ok(["systemd-run", "--unit=brake", "sh", "-c", &brake])?;
    let writer = start_writer(fleet)?;
    let failed = says(
        fleet,
        &format!("volume backup {DATA}"),
        1,
        &["needs a longer pause", "raise backups.volumes.maxPause"],
    );
    sh(w1, &format!("systemctl stop brake; {resume}"))?;
    exec(fleet, "db-0", "rm /data/busy")?;
    fleet.apply(&text, FORM)?;
    failed?;
    println!("writes paused for {:.1?}", writer.longest_gap());
    says(fleet, &format!("volume backup {DATA}"), 0, &["paused"])?;
    ensure!(containers(fleet)? == before, "a pod has restarted");
    ensure_intact(fleet, &writer.rows())
}

pub fn a_volume_threatens_etcds_disk(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let objects = include_str!("beside_etcd.yaml").replace("BUSYBOX", BUSYBOX);
    kubernetes::apply(n1, &objects)?;
    let warning = ["default/huge may grow by", "also has etcd's data"];
    soon_says(fleet, "status", 0, &warning)?;
    let metrics = sh(
        &fleet.coordinator,
        "curl -sSf http://127.0.0.1:7446/metrics",
    )?;
    for parts in [
        ["quorate_volume_problem", "default/huge", "volume-disk-low"],
        ["quorate_volume_used_bytes", DATA, "w1"],
        ["quorate_volume_backup_timestamp_seconds", DATA, "w1"],
    ] {
        let is_meant = |line: &&str| parts.iter().all(|part| line.contains(part));
        let line = metrics.lines().find(is_meant);
        ensure!(
            line.is_some_and(|it| !it.ends_with(" 0")),
            "{parts:?}: {metrics}"
        );
    }
    kubectl(n1, &["delete", "pod/huge", "pvc/huge", "--wait=false"]).map(drop)
}

/// The database returns to an older backup on another node. Meanwhile etcd stops for longer than its clients wait.
pub fn a_restore_outlasts_a_stalled_etcd(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let offsite = Offsite::of(fleet)?;
    let rows = site::back_up_under_writes(fleet)?;
    let older = site::volume(fleet, DATA)?["newest_backup"]["id"].take();
    let older = older.as_str().unwrap_or_default();
    exec(fleet, "db-0", "psql -c 'DELETE FROM rows'")?;
    says(fleet, &format!("volume backup {DATA}"), 0, &[])?;

    kubectl(n1, &["label", "node", "w2", "database=yes"])?;
    let stall = "until kubectl get pv -l quorate.dev/hold -o name | grep -q .; do :; done
        pkill -STOP -x etcd; sleep 40; pkill -CONT -x etcd";
    let mut stall = n1.spawn(["sh", "-c", stall])?;
    let words = format!("volume restore {DATA} --backup {older} --node w2 --yes --progress plain");
    offsite.with_backup(fleet, &words, 0, &[])?;
    stall.wait(SOON)?;
    ensure_intact(fleet, &rows)?;
    ensure!(field(n1, "pod/db-0", ".spec.nodeName")? == "w2");

    kubectl(n1, &["label", "node", "w2", "database-"])?;
    site::restore(fleet, &format!("--backup {older} --node w1"))?;
    ensure_intact(fleet, &rows)
}
