//! The operations on the vendor's application and on its volume.

use super::diary::CLAIM;
use super::operator::{CONTEXT, Operator};
use crate::support::fleets::SOON;
use crate::support::production::application::{
    BACKUP_KEY, BACKUPS, INSTALLER, Quality, build, stored,
};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::by_name;

pub fn change_a_setting(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    let banner = operator.unique_name();
    let file = operator
        .cluster
        .fleet
        .write_file("values.yaml", &format!("banner: {banner}\n"))?;
    operator
        .cluster
        .may_restart(&["/shop-"], "it gets the setting");
    operator.confirm(&format!("application apply --discard --values {file}"))?;
    ensure_shop_has(operator, "banner", &banner)
}

pub fn update(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    let (version, line) = next_release(operator, Quality::Works)?;
    operator.run_until(&line, |exit, _| exit == 0)?;
    ensure_shop_has(operator, "version", &version)
}

/// The diary gets an entry after the update's copy, which stands for the damage of a migration.
pub fn fail_an_update_and_revert(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    let before = shop_labels(operator, "version")?.pop().unwrap_or_default();
    let (_, line) = next_release(operator, Quality::Crashes)?;
    let has_crashed = |exit, printed: &str| exit == 1 && printed.contains("pod default/shop-");
    let output = operator.run_until(&line, has_crashed)?;
    // While a machine is down, a failed version may stay until the user goes back.
    if !operator.has_struck || output.contains(&format!("{before} is running")) {
        ensure_shop_has(operator, "version", &before)?;
    }
    operator.confirm("application apply --discard")?;
    ensure_shop_has(operator, "version", &before)?;
    let lacks_copy = |line: &str| line.contains(CLAIM) && line.contains("no local copy");
    if operator.has_struck && output.lines().any(lacks_copy) {
        operator.missed = Some("the fault has left the update without a copy".to_owned());
        return Ok(());
    }
    undo_an_entry(operator, "application revert-data")
}

pub fn back_up_and_restore(operator: &mut Operator<'_>, _: &Host) -> Result<()> {
    operator.run(&format!("volume backup {CLAIM}"))?;
    undo_an_entry(operator, &restore_command())
}

pub fn restore_command() -> String {
    let location = stored(BACKUPS);
    let key = stored(BACKUP_KEY);
    format!("volume restore {CLAIM} --from {location} --identity {key}")
}

/// Writes an entry, which the command has to remove.
fn undo_an_entry(operator: &mut Operator<'_>, command: &str) -> Result<()> {
    let entry = format!("after the copy of {}", operator.unique_name());
    operator.diary.clone().write(operator.cluster, &entry)?;
    operator
        .cluster
        .may_restart(&["/diary-"], "it gets other data");
    operator.confirm(command)
}

/// Builds a later version. Returns it, and the line that installs it from the operator's machine.
fn next_release(operator: &Operator<'_>, quality: Quality) -> Result<(String, String)> {
    let fleet = &operator.cluster.fleet;
    let version = format!("1.{}.0", jiff::Timestamp::now().as_second());
    build(&fleet.lab, &fleet.coordinator, &version, quality)?;
    operator.cluster.may_restart(&["/shop-"], "it is updated");
    // The ledger's shared volume gets no copy, and a fault may keep the backup from succeeding.
    let flags = "--yes --accept-no-copy --accept-no-backup";
    let line = format!("{} --context {CONTEXT} {flags}", stored(INSTALLER));
    Ok((version, line))
}

/// The distinct values of this label among the shop's pods.
fn shop_labels(operator: &Operator<'_>, label: &str) -> Result<Vec<String>> {
    let pods = ["pods", "--selector=app=shop"];
    let template = format!("{{.metadata.labels.{label}}}");
    let mut values =
        Vec::from_iter(by_name(operator.cluster.alive()?, &pods, &template)?.into_values());
    values.dedup();
    Ok(values)
}

fn ensure_shop_has(operator: &Operator<'_>, label: &str, value: &str) -> Result<()> {
    eventually(
        2 * SOON,
        &format!("the shop's {label} to be {value}"),
        || {
            let found = shop_labels(operator, label)?;
            ensure!(found == [value], "it is {found:?}");
            Ok(Some(()))
        },
    )
}
