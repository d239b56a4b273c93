//! A fresh host installs and upgrades quorate from what `packaging/release` writes, with the commands of docs/install.md.

use crate::support::expect::ensure_says;
use crate::support::fleets::{SOON, sh};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::apt_source::{Signer, serve_folder};
use quorate_tests::product::packages::{packages, root};
use std::fs;
use std::path::Path;
use std::process::Command;

const MANUAL: &str = include_str!("../../../docs/install.md");
/// The later release is today's under another version.
const REPACK: &str = "mkdir later; for name in agent coordinator; do
    dpkg-deb --raw-extract site/quorate-$name*.deb $name
    sed -i 's/^Version: .*/Version: 9.0.0/' $name/DEBIAN/control
    dpkg-deb -Znone --build $name later
done";

pub fn apt_installs_and_upgrades_a_release() -> Result<()> {
    let lab = Lab::open()?;
    let host = lab.host("fresh")?;
    let signer = Signer::new()?;
    let site = lab.storage().join("site");
    let later = lab.storage().join("later");
    let built = packages()?.agent.parent().context("no folder")?;
    release(&signer, built, &site)?;
    let url = serve_folder(&lab, site.clone())?;
    let install = commands("From an apt repository")?;
    sh(
        &host,
        &format!(">/etc/apt/sources.list; URL={url}; {install}"),
    )?;
    host.ok([
        "quorate",
        "init",
        "--advertise",
        &format!("{}:7443", host.ip()),
    ])?;
    sh(&host, "quorate artifacts add ./quorate-agent_*.deb")?;

    sh(&host, &format!("cd {}; {REPACK}", Lab::STORAGE))?;
    is_refused(release(&Signer::new()?, &later, &site), "do not trust")?;
    is_refused(release(&signer, &later, &lab.storage()), "other files")?;
    release(&signer, &later, &site)?;
    let upgrade = "apt-get update; apt-get upgrade --yes; apt-cache policy quorate-coordinator";
    let kept = format!("{} 500", env!("CARGO_PKG_VERSION"));
    ensure_says(
        &host.run(["sh", "-ec", upgrade])?,
        0,
        &["Installed: 9.0.0", &kept],
    )?;
    eventually(SOON, "the upgraded coordinator", || {
        sh(&host, "quorate artifacts list | grep quorate-agent").map(Some)
    })?;

    for list in ["quorate_9.0.0.cdx.json", "quorate_9.0.0.licenses.txt"] {
        let text = fs::read_to_string(site.join(list))?;
        ensure!(
            text.contains("rustls") && !text.contains("proptest"),
            "{list}"
        );
    }
    let mut verify = Command::new("sh");
    verify
        .args(["-ec", commands("Verify a download")?])
        .current_dir(&site);
    ensure!(verify.output()?.status.success());
    fs::write(site.join("quorate-agent_9.0.0_amd64.deb"), "altered")?;
    ensure!(!verify.output()?.status.success());
    is_refused(release(&signer, &later, &site), "raise the version")
}

/// The first block of commands under a heading of the manual.
fn commands(heading: &str) -> Result<&'static str> {
    let (_, section) = MANUAL.split_once(heading).context("no such heading")?;
    let block = section.split("```").nth(1).context("no commands")?;
    Ok(block.trim_start_matches("sh\n"))
}

fn release(signer: &Signer, packages: &Path, site: &Path) -> Result<()> {
    let output = Command::new(root().join("packaging/release"))
        .env("GNUPGHOME", signer.home.path())
        .args(["--key", "quorate lab", "--packages"])
        .args([packages, Path::new("--out"), site])
        .output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{errors}");
    Ok(())
}

fn is_refused(outcome: Result<()>, cause: &str) -> Result<()> {
    let error = outcome.err().context("it was not refused")?;
    ensure!(error.to_string().contains(cause), "{error}");
    Ok(())
}
