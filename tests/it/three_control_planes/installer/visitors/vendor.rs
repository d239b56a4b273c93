//! Builds the wiki's installer, in the storage that all hosts share.

use crate::support::fleets::{sh, with_lab_settings};
use crate::support::timing::timed;
use anyhow::{Context, Result};
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::product::packages::root;
use quorate_tests::product::vendor::gather_artifacts;
use std::fs;
use std::path::{Path, PathBuf};

const FILE: &str = "wiki-1.0.0.run";
const OWN_SOURCE: &str = "tests/it/three_control_planes/installer/visitors/wiki";
pub const IMAGE: &str = "docker.io/library/busybox:lab";
const BUILD: &str = r#"dpkg-deb --extract artifacts/coordinator.deb coordinator
export PATH=$PWD/coordinator/usr/bin:$PATH
[ -e ../vendor.key ] || quorate installer key -o ../vendor.key
quorate installer build -f installer.yaml --key ../vendor.key -o "../$file" --offline artifacts 2>&1
rm -r artifacts coordinator"#;

/// Returns the file's name. A kept lab keeps the file.
pub fn installer(lab: &Lab) -> Result<&'static str> {
    if !lab.storage().join(FILE).exists() {
        timed(FILE, || build(lab))?;
    }
    Ok(FILE)
}

fn build(lab: &Lab) -> Result<()> {
    let host = lab.all().pop().context("no host")?;
    let inside = format!("{}/build", Lab::STORAGE);
    let outside = lab.storage().join("build");
    let source =
        std::env::var_os("QUORATE_WIKI").map_or_else(|| root().join(OWN_SOURCE), PathBuf::from);
    host.ok(["rm", "-rf", &inside])?;
    host.push_dir(&source, &inside)?;
    let kubernetes = kit::folder()?;
    let cluster = format!(
        "version: {}\ningress: traefik\nkubernetes:\n  addons: [cni.yaml]\n",
        kit::version(&kubernetes)?
    );
    fs::write(outside.join("cluster.yaml"), with_lab_settings(&cluster)?)?;
    fs::write(outside.join("cni.yaml"), kit::POD_NETWORK)?;
    let artifacts = outside.join("artifacts");
    gather_artifacts(&kubernetes, &[kit::traefik::image()?], &artifacts)?;
    fs::copy(kit::helm("3.19")?, artifacts.join("helm"))?;
    pack_image(&artifacts.join("wiki.tar"))?;
    println!(
        "{}",
        sh(&host, &format!("cd {inside}; file={FILE}; {BUILD}"))?
    );
    Ok(())
}

/// Upstream's busybox has a /tmp, and the lab's has none.
fn pack_image(archive: &Path) -> Result<()> {
    let top = tempfile::tempdir()?;
    fs::create_dir(top.path().join("tmp"))?;
    kit::image::pack(IMAGE, &[&kit::busybox()?, top.path()], &["sh"], archive)
}
