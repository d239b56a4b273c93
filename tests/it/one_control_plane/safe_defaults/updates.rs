//! The data before, during and after an update.

use crate::support::expect::ensure_says;
use crate::support::fleets::FORM;
use crate::support::wiki::{CLAIM, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::runner::Steps;
use quorate_tests::{kit, steps};
use serde_json::Value;
use std::fs;

/// The only file of the large image.
const PAYLOAD: &str = "payload-of-the-update";
const PAYLOAD_BYTES: usize = 64 << 20;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        a_failed_copy_stops_an_update,
        an_update_is_backed_up_and_copies_last
    ])
}

fn helm_revisions(wiki: &Wiki) -> Result<String> {
    wiki.kubectl(&["get", "secrets", "-l=owner=helm", "-o=name"])
}

/// The directory that takes the copy is read-only, which the review cannot foresee. A backup needs it too.
fn a_failed_copy_stops_an_update(wiki: &Wiki) -> Result<()> {
    let release = wiki.next_release();
    let file = wiki.build(&release)?;
    let revisions = helm_revisions(wiki)?;
    let listed = wiki.json("volume list")?;
    let mut volumes = listed["volumes"].as_array().into_iter().flatten();
    let volume = volumes.find(|it| it["claim"] == CLAIM && it["state"] == "bound");
    let path = volume.and_then(|it| it["path"].as_str());
    let (parent, _) = path
        .and_then(|it| it.rsplit_once('/'))
        .context("no volume")?;
    wiki.sh(&format!(
        "mount --bind {parent} {parent}; mount -o remount,bind,ro {parent}"
    ))?;
    let updates = || {
        let lacking = format!("{CLAIM} has no local copy");
        let stopped = wiki.types(&format!("./{file} --yes --accept-no-backup"))?;
        ensure_says(&stopped, 1, &[&lacking, "--accept-no-copy"])?;
        ensure!(helm_revisions(wiki)? == revisions, "Helm has run");
        wiki.await_ready()?;
        let accepted = "application apply --yes --accept-no-backup --accept-no-copy";
        wiki.says(accepted, 0, &[&lacking, &release.version])
    };
    let updated = updates();
    wiki.sh(&format!("umount --lazy {parent}"))?;
    updated
}

fn an_update_is_backed_up_and_copies_last(wiki: &Wiki) -> Result<()> {
    let bucket = wiki.turn_on_backups()?.host.ip();
    let release = wiki.next_release();
    let file = wiki.build(&release.with_file("artifacts/large.tar", large_image()?))?;

    wiki.sh(&format!("ip route add unreachable {bucket}"))?;
    let stopped = wiki.types(&format!("./{file} --yes"));
    wiki.sh(&format!("ip route delete unreachable {bucket}"))?;
    ensure_says(&stopped?, 1, &["--accept-no-backup"])?;
    let artifacts = wiki.quorate("artifacts list")?;
    ensure!(!artifacts.contains("large"), "{artifacts}");

    wiki.says("application apply --yes", 0, &["is ready."])?;
    let status = wiki.json("application status")?;
    done_step(&status, "Send a backup")?;
    let copied_ms = started_ms(done_step(&status, "Keep a local copy")?)?;
    let updated_ms = started_ms(done_step(&status, "Update the application")?)?;
    let find = format!("find /var/lib/containerd -name {PAYLOAD} -exec stat -c %Z {{}} + | sort");
    let unpacked = wiki.sh(&find)?;
    let unpacked = unpacked.lines().next().context("it is not unpacked")?;
    let unpacked_ms = unpacked.parse::<i64>()? * 1_000;
    ensure!(
        unpacked_ms <= copied_ms,
        "the image was unpacked at {unpacked_ms}, after the copy at {copied_ms}"
    );
    eventually(FORM, "the backup after the update", || {
        let newest_ms = wiki.json("application status")?["backups"]["newest_unix_ms"].as_i64();
        Ok((newest_ms > Some(updated_ms)).then_some(()))
    })
}

/// An archive that takes longer to import than the copy takes to begin.
fn large_image() -> Result<Vec<u8>> {
    let layer = tempfile::tempdir()?;
    fs::write(layer.path().join(PAYLOAD), vec![1; PAYLOAD_BYTES])?;
    let archive = tempfile::NamedTempFile::new()?;
    let name = "docker.io/library/large:lab";
    kit::image::pack(name, &[layer.path()], &["none"], archive.path())?;
    Ok(fs::read(archive.path())?)
}

/// The step of the last change whose description begins with these words. It must be done.
fn done_step<'a>(status: &'a Value, words: &str) -> Result<&'a Value> {
    let mut steps = status["steps"].as_array().into_iter().flatten();
    let begins = |text: &str| text.starts_with(words);
    let step = steps.find(|step| step["description"].as_str().is_some_and(begins));
    step.filter(|step| step["state"] == "done")
        .with_context(|| format!("{words:?} is not done in {}", status["steps"]))
}

fn started_ms(step: &Value) -> Result<i64> {
    let started_ms = step["started_unix_ms"].as_i64().filter(|it| *it > 0);
    started_ms.with_context(|| format!("{step} has no operation"))
}
