//! What the agent does differently for the etcd distribution, on one cluster through its life.

mod certificates;

use crate::support::certificates::change_certificates;
use crate::support::expect::{ensure_apply_fails, ensure_voters, says_nothing_to_do};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON, edit, etcd_fleet, hosts};
use crate::support::nodes::{
    ensure_leadership_transfer, etcd_leader, kill, node_command, stop_cluster,
};
use crate::support::recovery::{recover_with_answer, recovery_plan};
use crate::support::traffic::finish_without_failures;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::apt::Debian;
use quorate_tests::lab::{Host, apt, eventually};
use quorate_tests::product::load::{Access, Load, Target};
use quorate_tests::product::{Fleet, etcd, file};
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use std::path::Path;

const ETCD: [&str; 2] = ["etcd-server", "etcd-client"];

pub fn an_etcd_cluster_through_its_life() -> Steps<Fleet> {
    Steps::on(|| etcd_fleet(&["n1", "n2", "n3", "lb"]))
        .prepare(steps![form_from_a_corrected_file])
        .each(steps![
            certificates::change_under_load,
            rotate_the_ca,
            remove_the_leader,
        ])
        .chain(steps![upgrade, rebuild_an_upgraded_member])
        .each(steps![
            stop_and_start,
            restores_an_exported_snapshot,
            forget_and_form_again,
        ])
}

fn text(fleet: &Fleet) -> Result<String> {
    Ok(file::etcd(
        CLUSTER,
        &hosts(fleet, &MEMBERS)?,
        Some(fleet.node("lb")?),
    ))
}

fn under_load(fleet: &Fleet, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let endpoint = Target::ip(fleet.node("lb")?, 2379);
    let load = Load::start(&fleet.lab, Access::etcd(fleet, CLUSTER)?, &[endpoint])?;
    change()?;
    finish_without_failures(load)
}

/// Preflight rejects an address that no machine has.
fn form_from_a_corrected_file(fleet: &Fleet) -> Result<()> {
    let text = format!(
        "{}version: {}\n",
        text(fleet)?,
        etcd_version(&fleet.lab.debs(&ETCD)?)?
    );
    let wrong = edit(&text, &fleet.node("n2")?.ip().to_string(), "10.99.99.99")?;
    ensure_apply_fails(fleet, &wrong, &["10.99.99.99 is not on this machine"])?;
    fleet.apply(&text, FORM)?;
    etcd::put(fleet.node("n1")?, None, "kept", "yes")
}

/// Each load has the credentials that `quorate kubeconfig` issues just before.
fn rotate_the_ca(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let cas = || n1.read_text("/etc/quorate/etcd/pki/ca.crt");
    let before = cas()?;
    under_load(fleet, || {
        change_certificates(fleet, &["rotate"])?;
        change_certificates(fleet, &["rotate", "--rollback"])?;
        ensure!(cas()? == before, "the rollback has left another CA");
        change_certificates(fleet, &["rotate"])
    })?;
    n1.ok(["cp", "-a", "/etc/quorate/etcd/pki", "/root/paused"])?;
    let old_client = [
        "etcdctl",
        "--cacert=/root/paused/ca.crt",
        "--cert=/root/paused/client.crt",
        "--key=/root/paused/client.key",
        "--endpoints=https://127.0.0.1:2379",
        "get",
        "kept",
    ];
    n1.ok(old_client)?;
    under_load(fleet, || {
        change_certificates(fleet, &["rotate", "--complete"])
    })?;
    ensure!(
        !cas()?.contains(&before) && !n1.run(old_client)?.success(),
        "the old CA is still trusted"
    );
    Ok(())
}

fn remove_the_leader(fleet: &Fleet) -> Result<()> {
    let whole = fleet.applied()?;
    let goes = fleet.node(&etcd_leader(fleet.node("n1")?)?)?;
    under_load(fleet, || {
        ensure_leadership_transfer(
            &node_command(fleet, &["remove", goes.name(), "--verbose"])?,
            2,
        )?;
        let data = goes.run(["test", "-e", "/var/lib/etcd/quorate/member"])?;
        ensure!(!data.success(), "its data is still there");
        fleet.enroll_again(goes)?;
        fleet.apply(&whole, FORM).map(drop)
    })?;
    ensure_voters(goes, &MEMBERS)
}

/// Debian 12 has etcd 3.4, and Debian 13 has 3.5.
fn upgrade(fleet: &Fleet) -> Result<()> {
    let debs = apt::alone(&[Debian::Trixie], &ETCD)?;
    let new = etcd_version(&debs)?;
    fleet.add_artifacts(&debs)?;
    let text = format!("{}version: {new}\n", text(fleet)?);
    under_load(fleet, || fleet.apply(&text, FORM).map(drop))?;
    for member in hosts(fleet, &MEMBERS)? {
        let status = etcd::etcdctl(member, None, &["endpoint", "status"])?;
        ensure!(status.contains(&new), "{member}: {status}");
    }
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

fn rebuild_an_upgraded_member(fleet: &Fleet) -> Result<()> {
    let rebuild = ["repair", "--rebuild-member", "n2", "--yes"];
    under_load(fleet, || fleet.succeeds(&rebuild, FORM).map(drop))?;
    let n2 = fleet.node("n2")?;
    let kept = "/var/lib/etcd/quorate/quorate-discarded/snap/db";
    n2.ok(["test", "-s", kept])?;
    ensure_voters(n2, &MEMBERS)
}

/// The upstream version of the folder's etcd-server package.
fn etcd_version(debs: &Path) -> Result<String> {
    let version = std::fs::read_dir(debs)?.flatten().find_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let (version, _) = name.strip_prefix("etcd-server_")?.split_once('-')?;
        Some(version.to_owned())
    });
    version.with_context(|| format!("{} has no etcd-server", debs.display()))
}

/// n3 is off when the start is requested, and boots during the operation.
fn stop_and_start(fleet: &Fleet) -> Result<()> {
    let members = hosts(fleet, &MEMBERS)?;
    stop_cluster(fleet)?;
    members[0].reboot()?;
    for member in &members {
        // An etcd process would prove nothing, because a starting agent asks the program for its version.
        let state = member.run(["systemctl", "is-active", "etcd"])?.stdout;
        ensure!(state.trim() == "inactive", "etcd on {member} is {state}");
    }
    members[2].power_cut()?;
    let begun = fleet.quorate(&["cluster", "start", CLUSTER, "--yes", "--no-wait"])?;
    eventually(SOON, "two members to serve", || {
        etcd::get(members[0], None, "kept").map(Some)
    })?;
    members[2].boot()?;
    fleet.wait_operation(begun.trim(), FORM)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// Restores an exported snapshot after two members and all stored snapshots are lost; the third member's data is
/// discarded. The coordinator and the source's agent are killed during the recovery.
fn restores_an_exported_snapshot(fleet: &Fleet) -> Result<()> {
    let nodes = hosts(fleet, &MEMBERS)?;
    etcd::put(nodes[0], None, "saved", "yes")?;
    fleet.quorate(&["snapshot", "create", "--cluster", CLUSTER])?;
    let newest = || -> Result<String> {
        let list = fleet.json(&["snapshot", "list", "--cluster", CLUSTER])?;
        let id = list["snapshots"][0]["snapshot"]["id"].as_str();
        Ok(id.context("no snapshot")?.to_owned())
    };
    let saved = eventually(SOON, "the snapshot to be reported", || newest().map(Some))?;
    fleet.quorate(&["snapshot", "export", &saved, "/root/prod.db"])?;
    etcd::put(nodes[0], None, "late", "not wanted")?;
    for node in &nodes {
        node.ok(["rm", "-rf", "/var/lib/quorate-agent/snapshots"])?;
    }
    for node in &nodes[..2] {
        node.ok(["systemctl", "stop", "etcd"])?;
        node.ok(["rm", "-rf", "/var/lib/etcd/quorate"])?;
    }
    let holder = nodes[1];
    holder.copy_from(&fleet.coordinator, "/root/prod.db")?;
    let added = holder.ok(["quorate-agent", "snapshot", "/root/prod.db"])?;
    let id = added.split(' ').nth(1).context("no id")?;
    let plan = recovery_plan(fleet, &["--snapshot", id])?;
    ensure!(
        plan.contains("restore snapshot") && plan.contains("are lost"),
        "{plan}"
    );
    refuses_a_source_without_configuration(fleet, holder, id)?;

    recover_with_answer(fleet, &format!("--snapshot {id} --no-wait"), CLUSTER)?;
    kill(&fleet.coordinator, "quorate-coordinator")?;
    kill(holder, "quorate-agent")?;
    fleet.wait_coordinator()?;
    fleet.wait_operation(&fleet.newest_operation()?, FORM)?;
    ensure_voters(holder, &MEMBERS)?;
    for (key, value) in [("kept", "yes"), ("saved", "yes"), ("late", "")] {
        let found = etcd::get(nodes[0], None, key)?;
        ensure!(found == value, "{key} is {found:?}");
    }
    let aside = holder.ok(["sh", "-c", "ls -d /var/lib/etcd/quorate.before-*"])?;
    ensure!(!aside.is_empty(), "the old data directory was not kept");
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

/// A node lacks this file between its reset and its next join.
fn refuses_a_source_without_configuration(fleet: &Fleet, holder: &Host, id: &str) -> Result<()> {
    let file = "/etc/quorate/etcd/etcd.env";
    let aside = "/root/etcd.env";
    holder.ok(["mv", file, aside])?;
    let said = recover_with_answer(fleet, &format!("--snapshot {id}"), CLUSTER)?.stdout;
    ensure!(said.contains("etcd is not configured"), "{said}");
    fleet.node("n3")?.ok(["systemctl", "is-active", "etcd"])?;
    holder.ok(["mv", aside, file]).map(drop)
}

fn forget_and_form_again(fleet: &Fleet) -> Result<()> {
    let members = hosts(fleet, &MEMBERS)?;
    forget(fleet, &members)?;
    fleet.apply(&fleet.applied()?, FORM)?;
    ensure_voters(members[0], &MEMBERS)?;
    let found = etcd::get(members[0], None, "kept")?;
    ensure!(found.is_empty(), "the new cluster holds {found:?}");
    Ok(())
}

/// Nothing of the cluster remains on the nodes or on the coordinator.
fn forget(fleet: &Fleet, members: &[&Host]) -> Result<()> {
    let command = ["cluster", "forget", "prod", "--reset", "--yes"];
    fleet.succeeds(&command, FORM)?;
    for member in members {
        let data = member.run(["test", "-e", "/var/lib/etcd/quorate/member"])?;
        ensure!(!data.success(), "{member} holds the cluster's data");
    }
    let balancer = fleet
        .node("lb")?
        .run(["systemctl", "is-active", "haproxy"])?;
    ensure!(!balancer.success(), "the load balancer is still running");
    let status = fleet.json(&["status"])?;
    ensure!(
        status["clusters"].as_array().is_none_or(Vec::is_empty),
        "{status}"
    );
    Ok(())
}
