//! The releases' files decode into today's types without loss.

use crate::coordinator::Coordinator;
use crate::outputs::STARTUP;
use crate::release::{
    Backup, Release, V0_1, V0_2, V0_3, contains, each, json, name, program, round_trip, run,
};
use anyhow::{Context as _, Result, bail, ensure};
use quorate_access::auth::{CertificateRecord, JoinRecord, NodeRecord, TokenRecord, UserRecord};
use quorate_agent::daemon::status::Status;
use quorate_agent::isolation::record::Policy;
use quorate_agent::kubeadm::baseline;
use quorate_agent::paths::Paths;
use quorate_agent::state::fence::Fence;
use quorate_agent::state::journal;
use quorate_agent::state::journal::Journal;
use quorate_agent::state::rollback::{Part, Rollback};
use quorate_agent::state::{markers, written_files};
use quorate_daemon::application::change::Change;
use quorate_daemon::application::record::{Draft, change_key, draft_key, ready_key};
use quorate_installer::deployment::Deployment;
use quorate_proto::v1::{ArtifactRef, SnapshotInfo};
use quorate_setup::context_file::ContextFile;
use quorate_setup::coordinators::local::Local;
use quorate_setup::coordinators::record::Record as Coordinators;
use quorate_state::history::History;
use quorate_state::records::{
    ClusterRecord, FindingsRecord, MembershipLockRecord, OperationRecord, OrderRecord,
};
use quorate_store::{AuditRecord, Key};
use quorate_tests::lab::eventually;
use serde_json::{Value, from_value, json, to_value};
use std::collections::BTreeMap;
use std::fs;

/// Checks the record's value against its type, and its key against the one under which today's code looks for it.
fn check_record(key: &str, old: &Value) -> Result<()> {
    let (today, decoded) = match key.split('/').collect::<Vec<_>>()[..] {
        ["artifact", id] => (Key::artifact(id), round_trip::<ArtifactRef>(old)),
        ["audit", id] => (Key::audit(id.parse()?), round_trip::<AuditRecord>(old)),
        ["certificate", id] => (Key::certificate(id), round_trip::<CertificateRecord>(old)),
        ["cluster", id] => (Key::cluster(id), round_trip::<ClusterRecord>(&kept(old))),
        ["finding", of, id] => (Key::finding(of, id), round_trip::<FindingsRecord>(old)),
        ["history", id] => (Key::history(id), round_trip::<History>(old)),
        ["join", id] => (Key::join(id), round_trip::<JoinRecord>(old)),
        ["meta", "application-change"] => (change_key(), round_trip::<Change>(old)),
        ["meta", "application-cluster"] => (Key::application_cluster(), round_trip::<String>(old)),
        ["meta", "application-draft"] => (draft_key(), round_trip::<Draft>(old)),
        ["meta", "application-ready"] => (ready_key(), round_trip::<Deployment>(old)),
        ["meta", "coordinators"] => (Key::meta("coordinators"), round_trip::<Coordinators>(old)),
        ["meta", id] => (Key::meta(id), Ok(())),
        ["node", id] => (Key::node(id), round_trip::<NodeRecord>(old)),
        ["node-name", id] => (Key::node_name(id), round_trip::<String>(old)),
        ["operation", id] => (Key::operation(id), round_trip::<OperationRecord>(old)),
        ["order", of, id] => (Key::order(of, id), round_trip::<OrderRecord>(old)),
        ["slot", id] => (
            Key::membership_lock(id),
            round_trip::<MembershipLockRecord>(old),
        ),
        ["source", id] => (Key::source(id), round_trip::<String>(old)),
        ["source", id, "attachments"] => (
            Key::source_attachments(id),
            round_trip::<BTreeMap<String, String>>(old),
        ),
        ["source", id, "author"] => (Key::source_author(id), round_trip::<String>(old)),
        ["token", id] => (Key::token(id), round_trip::<TokenRecord>(old)),
        ["user", id] => (Key::user(id), round_trip::<UserRecord>(old)),
        _ => bail!("unknown kind of record"),
    };
    ensure!(today.as_str() == key, "the key became {today}");
    decoded
}

/// A cluster's record without the nodes that were prepared for an update, and without their image archives. Their markers say the same.
fn kept(cluster: &Value) -> Value {
    let mut cluster = cluster.clone();
    if let Some(Value::Object(update)) = cluster.get_mut("update") {
        update.remove("prepared");
    }
    if let Some(Value::Object(in_effect)) = cluster.get_mut("in_effect") {
        in_effect.remove("images");
    }
    // A maintenance no longer upgrades agents.
    let batches = cluster.pointer_mut("/maintenance/batches");
    for batch in batches.and_then(Value::as_array_mut).into_iter().flatten() {
        for node in batch
            .as_array_mut()
            .into_iter()
            .flatten()
            .filter_map(Value::as_object_mut)
        {
            node.remove("agent_package");
        }
    }
    cluster
}

/// The migration gives a file without `every` today's default. Its own test shows that an interval which the file names stays.
fn unmigrated(record: &Value) -> Value {
    let mut record = record.clone();
    if let Some(Value::Object(volumes)) = record.pointer_mut("/spec/volume_backups") {
        volumes.remove("every_seconds");
    }
    record
}

#[test]
fn records_keep_their_keys_and_fields() -> Result<()> {
    each(|release| {
        for path in release.list("backups")? {
            let backup = Backup::read(&path)?;
            let migrated = backup.migrated()?;
            for (key, old) in &backup.records {
                let new: Value = migrated
                    .read(&from_value(json!(key))?)?
                    .context("deleted")?;
                // Only the steps of a change are stored in another form.
                if *key != change_key().as_str() {
                    contains(&unmigrated(old), &new)
                        .with_context(|| format!("the migration of {key}"))?;
                }
                check_record(key, &new).with_context(|| format!("{key} in {}", name(&path)))?;
            }
        }
        Ok(())
    })
}

/// The store rebuilds a database that it cannot read from the exports, so each of the two is also read alone.
#[test]
fn the_state_directory_is_read() -> Result<()> {
    for removed in [None, Some("db"), Some("exports")] {
        each(|release| {
            let state = release.path("coordinator/var/lib/quorate");
            if let Some(part) = removed {
                fs::remove_dir_all(state.join("store").join(part))?;
            }
            let config = release.path("coordinator/etc/quorate/coordinator.yaml");
            let text = fs::read_to_string(&config)?;
            let state = state.display().to_string();
            fs::write(&config, text.replace("/var/lib/quorate", &state))?;
            let mut backup = program("quorate")?;
            let file = release.path("today");
            backup.args(["backup", "--offline", "--config"]);
            run(backup.arg(config).arg(&file))?;

            let mut old = release.backup("final")?;
            let new = Backup::read(&file)?;
            ensure!(old.records == new.records, "without {removed:?}");
            old.header["place"]["config"]["state_dir"] = state.into();
            contains(&old.header["place"], &new.header["place"])
        })?;
    }
    Ok(())
}

#[test]
fn contexts_are_read() -> Result<()> {
    each(|release| {
        for (file, user) in [("context.yaml", "root"), ("alice.yaml", "alice")] {
            let text = fs::read_to_string(release.path("coordinator/etc/quorate").join(file))?;
            let new: ContextFile = quorate_proto::yaml::from_str(&text)?;
            ensure!(new.user() == user);
            let new = json!({
                "name": new.name, "server": new.server,
                "ca_pem": new.ca_pem, "cert_pem": new.cert_pem, "key_pem": *new.key_pem,
            });
            contains(&quorate_proto::yaml::from_str(&text)?, &new)?;
        }
        Ok(())
    })
}

#[test]
fn agents_read_their_journal_and_markers() -> Result<()> {
    each(|release| {
        for root in release.list("agents")?.iter().filter(|it| it.is_dir()) {
            let paths = Paths::under(root);
            let state = release.agent(&name(root));
            for file in release.list(state.join("orders"))? {
                let entry = to_value(journal::read(&paths, &name(&file))?)?;
                contains(&json(&file)?, &entry).with_context(|| file.display().to_string())?;
            }
            let markers = to_value(markers::load(&paths)?)?;
            contains(&json(&state.join("marks.json"))?, &markers)?;
            let opened = Journal::open(&paths)?;
            ensure!(opened.problems.is_empty(), "{:?}", opened.problems);
            round_trip::<Fence>(&json(&state.join("fence.json"))?)?;
        }
        Ok(())
    })
}

#[test]
fn agents_read_their_identity_and_snapshots() -> Result<()> {
    each(|release| {
        let paths = Paths::under(release.path("agents/n1"));
        let mut old = json(&release.path("agents/n1-status.json"))?;
        let mut new = Status::gather(&paths)?.context("not enrolled")?;
        // The daemon does not run, and the certificate expires.
        new.link = from_value(old["link"].clone())?;
        old["certificate_expired"] = new.certificate_expired.into();
        old["version"] = new.version.clone().into();
        contains(&old, &to_value(new)?)?;

        let holder = if release.commit == V0_3 { "n2" } else { "n1" };
        let paths = Paths::under(release.path("agents").join(holder));
        for cluster in release.list(paths.snapshots())? {
            for file in release.list(cluster)? {
                round_trip::<SnapshotInfo>(&json(&file)?)?;
            }
        }
        Ok(())
    })
}

#[test]
fn agents_read_their_isolation_terms() -> Result<()> {
    for (commit, node) in [(V0_1, "w1"), (V0_3, "n1")] {
        let release = Release::unpack(commit)?;
        let mut policy = json(&release.agent(node).join("isolation.json"))?;
        // No release since 0.4.0 acts on it.
        policy.as_object_mut().context("no object")?.remove("armed");
        round_trip::<Policy>(&policy).context(commit)?;
    }
    Ok(())
}

#[test]
fn a_standby_reads_how_to_reach_its_etcd() -> Result<()> {
    round_trip::<Local>(&json(&Release::unpack(V0_3)?.path("coordinators.json"))?)
}

#[test]
fn agents_read_their_baseline_written_files_and_interrupted_update() -> Result<()> {
    let release = Release::unpack(V0_2)?;
    for node in ["n1", "w1", "n1-adopted"] {
        let paths = Paths::under(release.path("agents").join(node));
        let old = |file| json(&release.agent(node).join(file));
        ensure!(old("kubeadm-baseline.json")? == to_value(baseline::load(&paths)?)?);
        ensure!(old("files.json")? == to_value(written_files::load(&paths)?)?);
    }
    let old = release.agent("n1-updating");
    let old = json(&old.join("rollback/control-plane/record.json"))?;
    let paths = Paths::under(release.path("agents/n1-updating"));
    let update = Rollback::open(&paths, Part::ControlPlane)?;
    contains(&old, &to_value(update.record)?)
}

#[test]
fn a_bundle_is_added() -> Result<()> {
    let coordinator = Coordinator::on_state(Release::unpack(V0_2)?)?;
    eventually(STARTUP, "the upload", || {
        run(&mut coordinator.command("artifacts add ../bundle.tar")?).map(Some)
    })?;
    // The release had added the same bundle before it wrote this backup.
    let records = coordinator.release.backup("etcd")?.records;
    let (_, list) = coordinator.json("artifacts list")?;
    for package in ["etcd-client", "etcd-server"] {
        let is_it = |it: &&Value| it["package"] == package;
        let mut old = records.values().find(is_it).context(package)?.clone();
        old["kind"] = "deb".into();
        let mut listed = list["artifacts"].as_array().into_iter().flatten();
        contains(&old, listed.find(is_it).context(package)?)?;
    }
    Ok(())
}
