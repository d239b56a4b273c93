//! Backups that fail, and a clock that is wrong. What the customer sees stays true.

use super::{await_complete_point, back_up, backups, reading, signed_in};
use crate::support::backups::{LOCATION, Offsite};
use crate::support::fleets::{SOON, sh};
use crate::support::wiki::{Wiki, release::IMAGE};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::clock;
use std::thread::sleep;
use std::time::Duration;

const DAY: i64 = 24 * 3_600;
/// Its backup command fails while `/data/ok` is missing.
const STUBBORN: &str = "
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: stubborn}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata:
  name: stubborn
  annotations: {pre.hook.backup.velero.io/command: '[\"sh\", \"-c\", \"test -e /data/ok\"]'}
spec:
  terminationGracePeriodSeconds: 0
  containers: [{name: main, image: IMAGE, command: [sleep, '9999'], volumeMounts: [{name: data, mountPath: /data}]}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: stubborn}}]
";

pub fn a_claim_without_a_backup_fails_until_it_has_one(wiki: &Wiki) -> Result<()> {
    const FAILED: &str = "the backup of default/stubborn has failed";
    let in_default =
        |words: &str| wiki.kubectl(&Vec::from_iter(format!("-n default {words}").split(' ')));
    wiki.apply(&STUBBORN.replace("IMAGE", IMAGE))?;
    in_default("wait --for=condition=Ready pod/stubborn --timeout=60s")?;
    // The first copy may have come before the pod, and so without its command.
    eventually(SOON, "the failure", || {
        Ok(wiki
            .types("quorate volume backup")?
            .printed()
            .contains(FAILED)
            .then_some(()))
    })?;
    let point = wiki.json("backups list")?["points"][0].take();
    let status = backups(wiki)?;
    let is_older = status["data_unix_ms"].as_i64() < status["newest"]["taken_unix_ms"].as_i64();
    ensure!(point["complete"] == false && is_older, "{point} {status}");
    wiki.says(&reading("backups verify"), 1, &["default/stubborn"])?;

    // The restarted coordinator cannot try again, so it shows what it has stored.
    let offsite = Offsite::of(&wiki.fleet)?;
    sh(&offsite.host, "pkill -STOP weed")?;
    let restarted = wiki.sh("systemctl restart quorate-coordinator");
    let shown = eventually(SOON, "the stored failure", || {
        let status = backups(wiki)?;
        ensure!(status["problem"].to_string().contains(FAILED), "{status}");
        Ok(Some(()))
    });
    sh(&offsite.host, "pkill -CONT weed")?;
    restarted.and(shown)?;

    in_default("exec stubborn -- touch /data/ok")?;
    wiki.says("volume backup", 0, &["default/stubborn"])?;
    await_complete_point(wiki)?;
    in_default("delete pod/stubborn pvc/stubborn").map(drop)
}

pub fn a_silent_bucket_fails_in_the_console(wiki: &Wiki) -> Result<()> {
    await_complete_point(wiki)?;
    let offsite = Offsite::of(&wiki.fleet)?;
    let browser = signed_in(wiki)?;
    browser.open("/application/backups")?;
    browser.shows("#backups .good", "Newest backup of all data", SOON)?;
    browser.shows("#restore-points", "complete", SOON)?;
    browser.screenshot("restore-points")?;

    sh(&offsite.host, "pkill -STOP weed")?;
    let seen = (|| {
        browser.click("Back up now")?;
        browser.shows("#backups", "Backing up", Duration::from_secs(10))?;
        browser.screenshot("restore-points-running")?;
        browser.shows("#backups .warn", "backups", Duration::from_secs(115))?;
        browser.screenshot("restore-points-failed")?;
        let ticks = browser.script(
            "return document.querySelectorAll('#backups .good').length",
            "",
        )?;
        ensure!(ticks == 0, "the earlier backup has kept its tick");
        Ok(())
    })();
    sh(&offsite.host, "pkill -CONT weed")?;
    seen?;
    await_complete_point(wiki)?;
    browser.shows("#backups .good", "Newest backup of all data", SOON)?;
    browser.ensure_no_errors()
}

/// The jump is longer than `keepFor` and `keepDeleted`. Go programs ignore it, so it affects only quorate.
/// The location is a directory, because a bucket refuses every request from such a clock.
pub fn a_clock_that_was_ahead_changes_nothing(wiki: &Wiki) -> Result<()> {
    let share = format!("{}/clock", Lab::STORAGE);
    wiki.sh(&format!("mkdir -m 777 {share}"))?;
    wiki.quorate(&format!(
        "application backups {share} --copied-elsewhere --yes"
    ))?;
    let outcome = the_clock_jumps(wiki, &share);
    wiki.quorate(&format!("application backups {LOCATION} --yes"))?;
    outcome.and_then(|()| await_complete_point(wiki))
}

fn the_clock_jumps(wiki: &Wiki, share: &str) -> Result<()> {
    let ids = || -> Result<Vec<String>> {
        let listed = wiki.quorate(&format!("backups list --from {share} -o name"))?;
        Ok(listed.lines().map(str::to_owned).collect())
    };
    let directories = || wiki.sh("ls /var/lib/quorate-volumes/*/ | grep json");
    back_up(wiki, "before the jump")?;
    let (points, kept) = (ids()?, directories()?);
    clock::shift_during(wiki.machine(), 20 * DAY, || {
        let command = format!("LD_PRELOAD={} quorate volume backup", clock::LIBRARY);
        eventually(SOON, "a backup", || wiki.sh(&command).map(Some))?;
        // The coordinator renews its certificate, and the agent decides about the kept data.
        sleep(Duration::from_secs(30));
        Ok(())
    })?;
    await_complete_point(wiki)?;
    back_up(wiki, "after the jump")?;

    let (later, left) = (ids()?, directories()?);
    ensure!(
        later.ends_with(&points),
        "{later:?} lacks some of {points:?}"
    );
    ensure!(kept.lines().all(|it| left.contains(it)), "{left} of {kept}");
    // An ID starts with its time.
    let is_from_the_future = |id: &String| *id > later[0];
    ensure!(later.iter().any(is_from_the_future), "{later:?}");
    let verify = reading("backups verify").replace(LOCATION, share);
    wiki.says(&verify, 0, &[&later[0]])
}
