//! The release's files decode into today's types without loss, and their digests are still current.

use crate::release::{Backup, Release, contains, json, name, program, round_trip, run};
use anyhow::{Context as _, Result, bail, ensure};
use quorate::auth::{CertificateRecord, NodeRecord, TokenRecord, UserRecord};
use quorate::cli::Context;
use quorate::engine::state::desired;
use quorate::engine::state::records::{
    ClusterRecord, FindingsRecord, MembershipLockRecord, OperationRecord, OrderRecord,
};
use quorate::store::{AuditRecord, Key};
use quorate_agent::daemon::status::Status;
use quorate_agent::isolation::record::Policy;
use quorate_agent::paths::Paths;
use quorate_agent::state::fence::Fence;
use quorate_agent::state::journal;
use quorate_agent::state::journal::Journal;
use quorate_agent::state::markers;
use quorate_proto::v1::{ArtifactRef, ConfigureLoadBalancer, SnapshotInfo};
use serde_json::{Value, from_value, json, to_value};
use std::fs;

const AGENT: &str = "var/lib/quorate-agent";

/// Checks the record's value against its type, and its key against the one under which today's code looks for it.
fn check_record(key: &str, old: &Value) -> Result<()> {
    let (today, decoded) = match key.split('/').collect::<Vec<_>>()[..] {
        ["artifact", id] => (Key::artifact(id), round_trip::<ArtifactRef>(old)),
        ["audit", id] => (Key::audit(id.parse()?), round_trip::<AuditRecord>(old)),
        ["certificate", id] => (Key::certificate(id), round_trip::<CertificateRecord>(old)),
        ["cluster", id] => (Key::cluster(id), round_trip::<ClusterRecord>(old)),
        ["finding", of, id] => (Key::finding(of, id), round_trip::<FindingsRecord>(old)),
        ["meta", id] => (Key::meta(id), Ok(())),
        ["node", id] => (Key::node(id), round_trip::<NodeRecord>(old)),
        ["node-name", id] => (Key::node_name(id), round_trip::<String>(old)),
        ["operation", id] => (Key::operation(id), round_trip::<OperationRecord>(old)),
        ["order", of, id] => (Key::order(of, id), round_trip::<OrderRecord>(old)),
        ["slot", id] => (
            Key::membership_lock(id),
            round_trip::<MembershipLockRecord>(old),
        ),
        ["token", id] => (Key::token(id), round_trip::<TokenRecord>(old)),
        ["user", id] => (Key::user(id), round_trip::<UserRecord>(old)),
        _ => bail!("unknown kind of record"),
    };
    ensure!(today.as_str() == key, "the key became {today}");
    decoded
}

#[test]
fn records_keep_their_keys_and_fields() -> Result<()> {
    let release = Release::unpack()?;
    for path in release.list("backups")? {
        for (key, old) in Backup::read(&path)?.records {
            check_record(&key, &old).with_context(|| format!("{key} in {}", name(&path)))?;
        }
    }
    Ok(())
}

/// The store rebuilds a database that it cannot read from the exports, so each of the two is also read alone.
#[test]
fn the_state_directory_is_read() -> Result<()> {
    for removed in [None, Some("db"), Some("exports")] {
        let release = Release::unpack()?;
        let state = release.path("coordinator/var/lib/quorate");
        if let Some(part) = removed {
            fs::remove_dir_all(state.join("store").join(part))?;
        }
        let config = release.path("coordinator/etc/quorate/coordinator.yaml");
        let text = fs::read_to_string(&config)?;
        let state = state.display().to_string();
        fs::write(&config, text.replace("/var/lib/quorate", &state))?;
        let (mut backup, file) = (program("quorate")?, release.path("today"));
        backup.args(["backup", "--offline", "--config"]);
        run(backup.arg(config).arg(&file))?;

        let mut old = Backup::read(&release.path("backups/final"))?;
        let new = Backup::read(&file)?;
        ensure!(old.records == new.records, "without {removed:?}");
        old.header["place"]["config"]["state_dir"] = state.into();
        contains(&old.header["place"], &new.header["place"])?;
    }
    Ok(())
}

#[test]
fn contexts_are_read() -> Result<()> {
    let release = Release::unpack()?;
    for (file, user) in [("context.yaml", "root"), ("alice.yaml", "alice")] {
        let text = fs::read_to_string(release.path("coordinator/etc/quorate").join(file))?;
        let new: Context = serde_saphyr::from_str(&text)?;
        ensure!(new.user() == user);
        let new = json!({
            "name": new.name, "server": new.server,
            "ca_pem": new.ca_pem, "cert_pem": new.cert_pem, "key_pem": *new.key_pem,
        });
        contains(&serde_saphyr::from_str(&text)?, &new)?;
    }
    Ok(())
}

#[test]
fn agents_read_their_journal_and_markers() -> Result<()> {
    let release = Release::unpack()?;
    for root in release.list("agents")?.iter().filter(|it| it.is_dir()) {
        let (paths, state) = (Paths::under(root), root.join(AGENT));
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
}

#[test]
fn agents_read_their_identity_snapshots_and_isolation_terms() -> Result<()> {
    let release = Release::unpack()?;
    let paths = Paths::under(release.path("agents/n1"));
    let mut old = json(&release.path("agents/n1-status.json"))?;
    let mut new = Status::gather(&paths)?.context("not enrolled")?;
    // The daemon does not run, and the certificate expires.
    new.link = from_value(old["link"].clone())?;
    old["certificate_expired"] = new.certificate_expired.into();
    old["version"] = new.version.clone().into();
    contains(&old, &to_value(new)?)?;

    for cluster in release.list(paths.snapshots())? {
        for file in release.list(cluster)? {
            round_trip::<SnapshotInfo>(&json(&file)?)?;
        }
    }
    let terms = release.path("agents/w1").join(AGENT).join("isolation.json");
    round_trip::<Policy>(&json(&terms)?)
}

/// If a digest changes, an upgrade repeats that step on every node of a running cluster.
#[test]
fn digests_match_the_markers() -> Result<()> {
    let release = Release::unpack()?;
    let records = Backup::read(&release.path("backups/final"))?.records;
    let mut all = json!({});
    for key in ["cluster/prod", "cluster/kube"] {
        let record: ClusterRecord = from_value(records[key].clone())?;
        let desired = desired::desired_state(&record);
        all[key] = to_value(&desired.manifests)?;
        for node in desired.nodes.iter() {
            all[&node.name.0] = json!({
                "preflight": node.markers.preflight,
                "install": node.markers.install,
                "images": node.markers.images,
                "configure": node.markers.configure,
                "once": desired::once_marker(&record, &node.name),
                "prepared": desired::prepare_marker(&record, &node.name),
            });
        }
    }
    let state = |node: &str| release.path("agents").join(node).join(AGENT);
    // The node's newest order of this kind. Order IDs sort by time.
    let order = |node: &str, kind: &str| -> Result<Value> {
        let mut files = release.list(state(node).join("orders"))?;
        files.sort();
        let entries = files.iter().rev().filter_map(|file| json(file).ok());
        let mut actions = entries.map(|mut it| it["order"]["action"][kind].take());
        actions.find(Value::is_object).context("no such order")
    };
    for node in ["n1", "lb", "n3", "w1"] {
        let markers = json(&state(node).join("marks.json"))?;
        // The kubeadm nodes never finished installing, so the digest is taken from the order.
        let install = &order(node, "Install")?["digest"];
        let old = json!({"preflight": markers["preflight"], "install": install, "images": ""});
        contains(&old, &all[node]).context(node)?;
    }
    // An etcd member has the same digest in all markers of steps that run once.
    let once = &json(&state("n1").join("marks.json"))?["finished"];
    contains(&json!({"once": once, "prepared": once}), &all["n1"])?;

    let mut balancer: ConfigureLoadBalancer = from_value(order("lb", "ConfigureLoadBalancer")?)?;
    balancer.digest.clear();
    let markers = json(&state("lb").join("marks.json"))?;
    ensure!(markers["load_balancer"] == desired::digest(&balancer).0);

    contains(&json(&release.path("kubeadm-digests.json"))?, &all)
}
