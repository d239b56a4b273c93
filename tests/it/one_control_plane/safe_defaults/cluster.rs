//! What a new cluster protects, and what is left after it is forgotten.

use crate::support::encryption::ensure_encrypted_and_audited;
use crate::support::wiki::{NAME, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use std::fs;

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        secrets_are_encrypted_and_audited,
        memory_is_reserved,
        a_broken_image_archive_is_refused,
        a_reset_deletes_what_its_plan_says,
    ])
}

fn secrets_are_encrypted_and_audited(wiki: &Wiki) -> Result<()> {
    ensure_encrypted_and_audited(wiki.machine())
}

/// A lab host sees all of the machine's memory, so only the virtual machine of `cloud_server` has a pod that fills it.
fn memory_is_reserved(wiki: &Wiki) -> Result<()> {
    let kib = |field: &str| -> Result<u64> {
        let path = format!("-o=jsonpath={{.items[0].status.{field}.memory}}");
        let text = wiki.kubectl(&["get", "nodes", &path])?;
        Ok(text.trim().trim_end_matches("Ki").parse()?)
    };
    let reserved = kib("capacity")? - kib("allocatable")?;
    ensure!(reserved >= 512 * 1024, "only {reserved} KiB are reserved");
    let score = wiki.sh("systemctl show --value --property OOMScoreAdjust quorate-coordinator")?;
    ensure!(score.trim() == "-900", "{score}");
    Ok(())
}

fn a_broken_image_archive_is_refused(wiki: &Wiki) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let whole = folder.path().join("whole.tar");
    kit::image::pack("example.com/broken:1", &[&kit::busybox()?], &["sh"], &whole)?;
    let whole = fs::read(whole)?;
    // The layer is the first entry.
    let mut entries = tar::Archive::new(&whole[..]);
    let second = entries.entries()?.nth(1).context("no second entry")??;
    let without_layer = &whole[usize::try_from(second.raw_header_position())?..];

    wiki.sh("mkdir /root/broken")?;
    for (content, cause) in [
        (without_layer, "lacks its layer"),
        (&whole[..4096], "cut short"),
    ] {
        wiki.machine()
            .write("/root/broken/image.tar", content, 0o644)?;
        for path in ["/root/broken", "/root/broken/image.tar"] {
            let added = wiki.types(&format!("quorate artifacts add {path}"))?;
            ensure!(
                added.status != 0 && added.printed().contains(cause),
                "{}",
                added.printed()
            );
        }
    }
    wiki.sh("rm -r /root/broken")?;
    let release = wiki
        .next_release()
        .with_file("artifacts/broken.tar", without_layer);
    let built = release.try_build(wiki.lab())?;
    ensure!(
        built.printed().contains("lacks its layer"),
        "{}",
        built.printed()
    );
    ensure!(!release.is_built(wiki.lab()));
    Ok(())
}

fn a_reset_deletes_what_its_plan_says(wiki: &Wiki) -> Result<()> {
    wiki.write_marker("forgotten")?;
    let volume = wiki.kubectl(&[
        "get",
        "pvc",
        "data-store-0",
        "-o=jsonpath={.spec.volumeName}",
    ])?;
    let path = "-o=jsonpath={.spec.local.path}{.spec.hostPath.path}";
    let directory = wiki.kubectl(&["get", "pv", volume.trim(), path])?;
    let directory = directory.trim();
    let (root, _) = directory.rsplit_once('/').context("no root")?;
    wiki.sh(&format!("test -e {directory}/marker"))?;

    wiki.sh("cp /etc/kubernetes/pki/quorate-encryption.json /root/keys.json")?;

    let forget = format!("cluster forget {NAME} --reset");
    wiki.says(
        &format!("{forget} --dry-run"),
        0,
        &["the volumes stay", root],
    )?;
    let promises = [
        "are deleted with their local copies",
        "settings and licence",
    ];
    wiki.says(&format!("{forget} --delete-volumes --yes"), 0, &promises)?;
    wiki.sh(&format!(
        "! test -e {directory} && ! test -e {directory}.json"
    ))?;
    wiki.sh("cmp /root/keys.json /var/lib/quorate-agent/snapshots/*/quorate-encryption.json")?;
    let status = wiki.types("quorate application status")?.printed();
    ensure!(status.contains("has no application"), "{status}");
    Ok(())
}
