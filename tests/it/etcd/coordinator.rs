//! Moving the coordinator to another machine, and etcd snapshots.

use crate::support::expect::ensure_voters;
use crate::support::fleets::{FORM, SOON, etcd_fleet, etcd_fleet_on, hosts};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::{Fleet, etcd, file, packages};
use std::time::{Duration, Instant};

const BACKUP: &str = "/root/coordinator.backup";
/// The second coordinator's host.
const OTHER: &str = "n4";

/// The coordinator is restored on another machine while the old one keeps running. Redirected nodes obey the new one,
/// the old one steps down automatically and permanently, and the new one manages the cluster.
pub fn a_coordinator_moves_while_the_old_one_runs() -> Result<()> {
    let fleet = etcd_fleet(&["n1", "n2", "n3", OTHER])?;
    let members = ["n1", "n2", "n3"];
    let text = file::etcd("prod", &hosts(&fleet, &members)?, None);
    fleet.apply(&text, FORM)?;
    etcd::put(fleet.node("n1")?, None, "before", "the move")?;

    let old = &fleet.coordinator;
    let backup = fleet.quorate_output(&["backup", BACKUP], SOON)?;
    ensure!(
        backup.success() && backup.stderr.contains("PRIVATE KEY"),
        "{backup:?}"
    );
    let mode = old.ok(["stat", "-c", "%a", BACKUP])?;
    ensure!(mode.trim() == "600", "its mode is {mode}");
    let new = fleet.node(OTHER)?;
    new.install_debs(&[&packages::packages()?.coordinator])?;
    damaged_is_refused(old, new)?;
    new.copy_from(old, BACKUP)?;
    let advertise = format!("{}:7443", new.ip());
    new.ok(["quorate", "restore", BACKUP, "--advertise", &advertise])?;

    // Redirect one node by hand. It informs the old coordinator, which disconnects the others; redirect them too.
    redirect(fleet.node("n1")?, &advertise)?;
    eventually(SOON, "the old coordinator to step down", || {
        let status = fleet.quorate_output(&["status"], SOON)?;
        let printed = status.printed();
        Ok(printed.contains("SUPERSEDED").then_some(()))
    })?;
    let refused = fleet.quorate_output(&["token", "create"], SOON)?;
    ensure!(
        refused.status == 5 && refused.stderr.contains("superseded"),
        "a change on the old coordinator: {refused:?}"
    );
    old.ok(["systemctl", "restart", "quorate-coordinator"])?;
    for node in ["n2", "n3"] {
        redirect(fleet.node(node)?, &advertise)?;
    }
    eventually(
        SOON,
        "all members to connect to the new coordinator",
        || {
            let connected = connected(new)?;
            Ok(members
                .iter()
                .all(|member| connected.iter().any(|name| name == member))
                .then_some(()))
        },
    )?;
    let refused = fleet.quorate_output(&["token", "create"], SOON)?;
    ensure!(refused.status == 5, "after a restart: {refused:?}");
    ensure!(
        connected(old)?.is_empty(),
        "nodes reconnected to the old coordinator"
    );

    // The new coordinator knows the cluster and accepts its file.
    apply_on_new_coordinator(&fleet, new, &text)?;
    ensure!(etcd::get(fleet.node("n3")?, None, "before")? == "the move");
    Ok(())
}

fn damaged_is_refused(old: &Host, new: &Host) -> Result<()> {
    let whole = old.read(BACKUP)?;
    new.write(BACKUP, &whole[..whole.len() - 100], 0o600)?;
    let refused = new.run(["quorate", "restore", BACKUP])?;
    ensure!(
        refused.status == 1 && refused.stderr.contains("corrupt or truncated"),
        "a truncated backup: {refused:?}"
    );
    let config = new.run(["test", "-e", "/etc/quorate/coordinator.yaml"])?;
    ensure!(!config.success(), "it left a configuration behind");
    Ok(())
}

fn redirect(node: &Host, address: &str) -> Result<()> {
    node.ok(["quorate-agent", "coordinator", address]).map(drop)
}

fn connected(coordinator: &Host) -> Result<Vec<String>> {
    let text = coordinator.ok(["quorate", "nodes", "-o", "json"])?;
    let nodes: serde_json::Value = serde_json::from_str(&text).context("nodes")?;
    let all = nodes["nodes"].as_array().context("no nodes")?;
    Ok(all
        .iter()
        .filter(|node| node["connected"] == true)
        .filter_map(|node| node["name"].as_str().map(str::to_owned))
        .collect())
}

/// Applying the same file on the new coordinator succeeds and keeps the members.
fn apply_on_new_coordinator(fleet: &Fleet, new: &Host, text: &str) -> Result<()> {
    new.write("/root/cluster.yaml", text, 0o644)?;
    let apply = ["quorate", "apply", "-f", "/root/cluster.yaml", "--yes"];
    let again = new.run_within(FORM, apply)?;
    fleet.ensure_success("apply on the new coordinator", &again)?;
    ensure_voters(fleet.node("n1")?, &["n1", "n2", "n3"])
}

/// Two members take snapshots, on schedule and on request, and Debian's etcdctl verifies them. Finally the
/// coordinator's machine dies.
pub fn two_members_take_valid_snapshots_and_agents_find_another_coordinator() -> Result<()> {
    let fleet = etcd_fleet_on(Lab::open()?, &["n1", "n2", "n3"], Some("n3"))?;
    let text = file::etcd("prod", &hosts(&fleet, &["n1", "n2", "n3"])?, None);
    fleet.apply(&text, FORM)?;
    etcd::put(fleet.node("n1")?, None, "saved", "yes")?;
    eventually(Duration::from_secs(120), "the first snapshots", || {
        Ok((snapshots(&fleet)?.len() == 2).then_some(()))
    })?;
    fleet.quorate(&["snapshot", "create", "--cluster", "prod"])?;
    eventually(SOON, "the members to report them", || {
        Ok((snapshots(&fleet)?.len() == 4).then_some(()))
    })?;
    for (node, file, revision) in snapshots(&fleet)? {
        let words = ["snapshot", "status", &file, "-w", "json"];
        let status = etcd::etcdctl(fleet.node(&node)?, None, &words)?;
        let status: serde_json::Value = serde_json::from_str(&status).context("status")?;
        let found = status["revision"].as_u64().context("no revision")?;
        ensure!(
            found >= revision,
            "{file} on {node}: {status}, not {revision}"
        );
    }
    let list = fleet.json(&["snapshot", "list"])?;
    let newest = &list["snapshots"][0]["snapshot"];
    let id = newest["id"].as_str().context("no id")?;
    fleet.quorate(&["snapshot", "export", id, "/root/prod.db"])?;
    let digest = fleet.coordinator.ok(["sha256sum", "/root/prod.db"])?;
    ensure!(
        list["snapshots"].as_array().is_some_and(|all| {
            all.iter().any(|line| {
                line["snapshot"]["sha256"] == digest.split(' ').next().unwrap_or_default()
            })
        }),
        "{digest} is none of {list}"
    );
    let check = fleet.quorate_output(&["check", "prod"], SOON)?;
    ensure!(!check.stdout.contains("no snapshot"), "{check:?}");
    exports_that_fail(&fleet, id)?;
    let n3 = fleet.node("n3")?;
    n3.copy_from(&fleet.coordinator, "/root/prod.db")?;
    let words = ["env", "ETCDCTL_API=3", "etcdctl", "snapshot", "status"];
    n3.ok(words.into_iter().chain(["/root/prod.db"]))?;
    agents_find_second_address(&fleet, n3)
}

/// The coordinator is restored at the agents' second address, a DNS name, and they find it without intervention.
fn agents_find_second_address(fleet: &Fleet, new: &Host) -> Result<()> {
    let old = &fleet.coordinator;
    fleet.quorate(&["backup", BACKUP])?;
    new.copy_from(old, BACKUP)?;
    old.power_cut()?;
    new.install_debs(&[&packages::packages()?.coordinator])?;
    let advertise = format!("{}:7443", new.name());
    new.ok(["quorate", "restore", BACKUP, "--advertise", &advertise])?;
    let since = Instant::now();
    eventually(SOON * 2, "all agents to find the new coordinator", || {
        let connected = connected(new)?;
        ensure!(connected.len() == 3, "{connected:?}");
        Ok(Some(()))
    })?;
    let took = since.elapsed().as_secs_f64();
    println!("all agents found the other coordinator after {took:.1} s");
    eventually(SOON, "the cluster to be healthy there", || {
        let status = new.run(["quorate", "status", "prod"])?;
        ensure!(status.success(), "{status:?}");
        Ok(Some(()))
    })
}

/// Exporting an unknown snapshot, or onto a full disk, fails and leaves no file behind.
fn exports_that_fail(fleet: &Fleet, id: &str) -> Result<()> {
    let unknown = "01JD0000000000000000000000";
    let export = ["snapshot", "export", unknown, "/root/none.db"];
    let output = fleet.quorate_output(&export, SOON)?;
    ensure!(
        !output.success() && output.stderr.contains("no such snapshot"),
        "{output:?}"
    );
    let host = &fleet.coordinator;
    host.ok(["mkdir", "/root/small"])?;
    host.ok([
        "mount",
        "-t",
        "tmpfs",
        "-o",
        "size=12k",
        "none",
        "/root/small",
    ])?;
    let output = fleet.quorate_output(&["snapshot", "export", id, "/root/small/prod.db"], SOON)?;
    ensure!(
        !output.success() && output.stderr.contains("No space left"),
        "{output:?}"
    );
    let left = host.ok(["find", "/root/none.db", "/root/small", "-type", "f"]);
    ensure!(
        left.is_err() || left.is_ok_and(|it| it.is_empty()),
        "a failed export left a file behind"
    );
    host.ok(["umount", "/root/small"]).map(drop)
}

/// The node, path and revision of each snapshot.
fn snapshots(fleet: &Fleet) -> Result<Vec<(String, String, u64)>> {
    let list = fleet.json(&["snapshot", "list", "--cluster", "prod"])?;
    let all = list["snapshots"].as_array().context("no snapshots")?;
    Ok(all
        .iter()
        .map(|line| {
            let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
            let info = &line["snapshot"];
            (
                text(&line["node"]),
                text(&info["place"]),
                info["revision"].as_u64().unwrap_or_default(),
            )
        })
        .collect())
}
