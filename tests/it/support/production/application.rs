//! The production cluster as a vendor's installer forms it. Its chart has the shop, the ledger, and the StatefulSet `diary` on a local volume.

use super::firewall;
use super::form::{await_applications_and_backup, learn_coordinators, published_applications};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, edit, sh};
use crate::support::timing::timed;
use anyhow::Result;
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, each, eventually, hardening};
use quorate_tests::product::vendor::{gather_artifacts, write_cluster_file};
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};
use std::fs;

/// The saved cluster is formed again when one of these changes, or one of [`super::form::SOURCES`].
pub const SOURCES: [&str; 2] = [include_str!("application.rs"), DIARY];
const DIARY: &str = include_str!("diary.yaml");
/// These are in the lab's storage. Each build replaces the installer, because it is large.
pub const INSTALLER: &str = "shop.run";
pub const BACKUPS: &str = "backups";
pub const BACKUP_KEY: &str = "backup-key.txt";

const INSTALLER_FILE: &str = "name: NAME
version: VERSION
link: http://{host}:8080/
cluster: cluster.yaml
charts: [{chart: ./chart, name: shop, namespace: default}]
";
const BUILD: &str = r#"dpkg-deb --extract artifacts/coordinator.deb coordinator
export PATH=$PWD/coordinator/usr/bin:$PATH
[ -e ../vendor.key ] || quorate installer key -o ../vendor.key
rm -f "../$file"
quorate installer build -f installer.yaml --key ../vendor.key -o "../$file" --offline artifacts 2>&1
rm -r artifacts coordinator"#;

#[derive(Clone, Copy, PartialEq)]
pub enum Quality {
    Works,
    /// The shop's pods exit at their start.
    Crashes,
}

/// The path of a file of the lab's storage on every host.
pub fn stored(name: &str) -> String {
    format!("{}/{name}", Lab::STORAGE)
}

pub fn form() -> Result<Fleet> {
    let fleet = Fleet::of_hosts(Lab::open()?, &MEMBERS)?;
    timed("the hardening", || {
        each(&fleet.nodes, |host| hardening::harden(&fleet.lab, host))
    })?;
    build(&fleet.lab, &fleet.coordinator, "1.0.0", Quality::Works)?;
    timed("the installation", || install(&fleet))?;
    timed("high availability", || grow(&fleet))?;
    let location = stored(BACKUPS);
    fleet.coordinator.ok(["mkdir", "-m", "777", &location])?;
    let key = stored(BACKUP_KEY);
    fleet.succeeds(
        &[
            "application",
            "backups",
            &location,
            "--copied-elsewhere",
            "--key",
            &key,
            "--yes",
        ],
        FORM,
    )?;
    await_applications_and_backup(&fleet)?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    Ok(fleet)
}

fn install(fleet: &Fleet) -> Result<()> {
    let n1 = &fleet.coordinator;
    let file = stored(INSTALLER);
    firewall::save_rules(fleet, &n1.ok([&file, "--firewall", firewall::MACHINES])?)?;
    each(&fleet.nodes, firewall::turn_on)?;
    let output = n1.run_within(FORM, [hardening::AS_ROOT, &file, "--yes"])?;
    fleet.ensure_success("the installer", &output)
}

fn grow(fleet: &Fleet) -> Result<()> {
    fleet.paste(&MEMBERS[1..], &[])?;
    kubernetes::install_etcdctl(fleet)?;
    let address = virtual_ip::ADDRESS.to_string();
    let ha = |flag| ["application", "ha", "--virtual-ip", &address, flag];
    eventually(SOON, "the new machines to be checked", || {
        fleet.quorate(&ha("--dry-run")).map(Some)
    })?;
    fleet.succeeds(&ha("--yes"), FORM)?;
    learn_coordinators(fleet)
}

/// Builds the [`INSTALLER`] of this version on `host`.
pub fn build(lab: &Lab, host: &Host, version: &str, quality: Quality) -> Result<()> {
    let inside = stored("build");
    let outside = lab.storage().join("build");
    host.ok(["rm", "-rf", &inside])?;
    fs::create_dir_all(outside.join("chart/templates"))?;
    let description = INSTALLER_FILE
        .replace("NAME", CLUSTER)
        .replace("VERSION", version);
    for (name, text) in [
        ("installer.yaml", description),
        (
            "chart/Chart.yaml",
            format!("{{apiVersion: v2, name: shop, version: {version}}}\n"),
        ),
        ("chart/values.yaml", "banner: none\n".to_owned()),
        ("chart/templates/shop.yaml", shop_template(quality)?),
        ("chart/templates/diary.yaml", DIARY.to_owned()),
    ] {
        fs::write(outside.join(name), text)?;
    }
    let kubernetes = kit::folder()?;
    write_cluster_file(
        &kubernetes,
        "ingress: traefik\nstorage: {local: true}\n",
        &outside,
    )?;
    let artifacts = outside.join("artifacts");
    gather_artifacts(&kubernetes, &[kit::traefik::image()?], &artifacts)?;
    fs::copy(kit::helm("3.19")?, artifacts.join("helm"))?;
    let script = format!("cd {inside}; file={INSTALLER}; {BUILD}");
    timed("the installer's build", || {
        sh(host, &script).map(|printed| println!("{printed}"))
    })
}

/// The shop's pods say which version and setting they have. The ledger is left out of the copies, because the test reads its first path.
fn shop_template(quality: Quality) -> Result<String> {
    let text = edit(
        &published_applications()?,
        "metadata: {labels: {app: shop}}",
        r#"metadata: {labels: {app: shop, version: "{{ .Chart.Version }}", banner: "{{ .Values.banner }}"}}"#,
    )?;
    let text = edit(
        &text,
        "metadata: {labels: {app: ledger}}",
        "metadata: {labels: {app: ledger}, annotations: {backup.velero.io/backup-volumes-excludes: data}}",
    )?;
    match quality {
        Quality::Works => Ok(text),
        Quality::Crashes => edit(&text, "exec httpd", "exit 1; exec httpd"),
    }
}
