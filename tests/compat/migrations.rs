//! The stored state of every release is migrated to today's version, and nothing that a node has been given changes.

use crate::coordinator::{Coordinator, free_address, restore};
use crate::outputs::STARTUP;
use crate::release::{Backup, Release, V0_5, each, name, run};
use anyhow::{Result, ensure};
use quorate_state::{ClusterRecord, migrations};
use quorate_store::{Key, Kind, Prefix, Store};
use quorate_tests::lab::eventually;
use serde_json::json;

#[test]
fn the_typed_fields_render_each_clusters_documents_byte_for_byte() -> Result<()> {
    each(|release| {
        for path in release.list("backups")? {
            let backup = Backup::read(&path)?;
            let records = backup.migrated()?;
            for cluster in records.values::<ClusterRecord>(&Prefix::all(Kind::Cluster))? {
                let old = &backup.records[&format!("cluster/{}", cluster.name)];
                let old = &old["spec"]["cluster"]["kubeadm_documents"];
                let spec = cluster.spec;
                ensure!(json!(spec.cluster.kubeadm_documents) == *old);
                ensure!(json!(spec.documents.render()) == *old, "{}", name(&path));
                let has_section = old.to_string().contains("Generated from security");
                ensure!(spec.documents.security.is_some() == has_section);
            }
        }
        Ok(())
    })
}

/// Each new leader repeats the migration until all coordinators are new.
#[test]
fn a_second_migration_changes_nothing() -> Result<()> {
    each(|release| {
        for path in release.list("backups")? {
            let once = Backup::read(&path)?.migrated()?;
            let changes = migrations::migrated(&once)?.changes_since(&once);
            ensure!(changes.is_none(), "{}", name(&path));
        }
        Ok(())
    })
}

#[test]
fn a_coordinator_migrates_its_state_and_records_the_version() -> Result<()> {
    let coordinator = Coordinator::on_state(Release::unpack(V0_5)?)?;
    eventually(STARTUP, "an answer", || {
        Ok((coordinator.json("operation list")?.0 == Some(0)).then_some(()))
    })?;
    let copy = coordinator.release.path("today");
    run(coordinator.command("coordinator backup")?.arg(&copy))?;
    let records = Backup::read(&copy)?.records;
    ensure!(records["meta/version"]["number"] == migrations::VERSION);
    ensure!(records["cluster/wiki"]["spec"]["documents"]["security"].is_object());
    Ok(())
}

#[test]
fn a_restore_migrates_the_backup_before_it_rewrites_the_clusters() -> Result<()> {
    let release = Release::unpack(V0_5)?;
    restore(&release, release.path("backups/updating"), &free_address()?)?;
    let store = Store::open(&release.path("state/store"))?;
    let cluster: Option<ClusterRecord> = store.read(&Key::cluster("wiki"))?;
    ensure!(cluster.is_some_and(|it| it.spec.documents.security.is_some()));
    Ok(())
}
