//! Recovery from permanent quorum loss with the etcd distribution. The operator must type a confirmation.

use crate::formation::{FORM, ensure_voters, fleet, hosts};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::{Fleet, etcd, file};
use std::time::Duration;

const CLUSTER: &str = "prod";
const THREE: [&str; 3] = ["n1", "n2", "n3"];
/// The exit code of a command that would cost the cluster its quorum.
const QUORUM: i32 = 7;
/// A silent member counts as down after six seconds, and the other members report their view a little later.
pub const NOTICED: Duration = Duration::from_secs(120);
const SOON: Duration = Duration::from_secs(60);
/// Stopping, copying, forcing a new cluster and rejoining take minutes with real control planes.
const RECOVER: Duration = Duration::from_secs(540);

/// Runs `quorate recover` in a terminal and types `answer` at the prompt.
pub fn recover_with_answer(fleet: &Fleet, words: &str, answer: &str) -> Result<Output> {
    let command = format!("quorate recover --cluster {CLUSTER} {words} --progress plain");
    let script = format!("echo {answer} | script --quiet --return --command '{command}' /dev/null");
    let line = ["env", "TERM=xterm", "sh", "-c", script.as_str()];
    fleet.coordinator.run_within(RECOVER, line)
}

pub fn recovered(fleet: &Fleet, words: &str) -> Result<String> {
    let output = recover_with_answer(fleet, words, CLUSTER)?;
    ensure!(
        output.success(),
        "recover ended with {}:\n{}{}\n{}",
        output.status,
        output.stdout,
        output.stderr,
        fleet.journals()
    );
    Ok(output.stdout)
}

/// Waits until a dry run of the recovery succeeds, which needs the dead nodes to be detected. Returns its output.
pub fn ready(fleet: &Fleet, words: &[&str]) -> Result<String> {
    let mut command = vec!["recover", "--cluster", CLUSTER, "--dry-run"];
    command.extend(words);
    eventually(NOTICED, "the recovery not to be refused", || {
        let output = fleet.quorate_output(&command, SOON)?;
        ensure!(output.success(), "{}{}", output.stdout, output.stderr);
        Ok(Some(output.stdout))
    })
}

/// Replaces each host by a fresh machine with the same name.
pub fn reinstalled(fleet: &mut Fleet, names: &[&str]) -> Result<()> {
    for name in names {
        fleet.node(name)?.down()?;
        fleet.nodes.retain(|host| host.name() != *name);
    }
    fleet.add(names)
}

/// Waits until the removed member's etcd has exited, so that it cannot accept writes.
fn wait_etcd_exited(host: &Host) -> Result<()> {
    eventually(SOON, &format!("the old etcd on {host} to exit"), || {
        let state = host.run(["systemctl", "is-active", "etcd.service"])?;
        Ok((state.stdout.trim() == "inactive").then_some(()))
    })
}

/// The removal is refused at all times, both before and after the dead members are detected.
fn no_member_is_removed(fleet: &Fleet) -> Result<()> {
    let remove = ["node", "remove", "n3", "--dead", "--yes"];
    eventually(
        NOTICED,
        "two of three members to be detected as down",
        || {
            let output = fleet.quorate_output(&remove, SOON)?;
            let printed = format!("{}{}", output.stdout, output.stderr);
            ensure!(!output.success(), "it was removed: {printed}");
            let numbers = printed.contains("1 of 3 voters respond; 2 are needed");
            Ok((output.status == QUORUM && numbers).then_some(()))
        },
    )
}

#[test]
#[ignore = "runs in tests/run full"]
fn a_lost_quorum_is_recovered_and_members_rejoin() -> Result<()> {
    let mut fleet = fleet(&THREE)?;
    let text = file::etcd(CLUSTER, &hosts(&fleet, &THREE)?, None);
    fleet.apply(&text, FORM)?;
    etcd::put(fleet.node("n3")?, None, "kept", "yes")?;
    let refused = recover_with_answer(&fleet, "--without n2,n3", CLUSTER)?;
    ensure!(
        !refused.success(),
        "recovery was allowed despite a quorum: {refused:?}"
    );

    for name in ["n2", "n3"] {
        fleet.node(name)?.power_cut()?;
    }
    no_member_is_removed(&fleet)?;
    let plan = ready(&fleet, &["--without", "n2,n3"])?;
    ensure!(
        plan.contains("are lost"),
        "the plan does not warn of data loss: {plan}"
    );
    let mistyped = recover_with_answer(&fleet, "--without n2,n3", "prud")?;
    ensure!(
        !mistyped.success() && mistyped.stdout.contains("not confirmed"),
        "{mistyped:?}"
    );
    recovered(&fleet, "--without n2,n3")?;
    let n1 = fleet.node("n1")?;
    ensure_voters(n1, &["n1"])?;
    ensure!(etcd::get(n1, None, "kept")? == "yes", "the data was lost");
    etcd::put(n1, None, "after", "alone")?;

    // Both boot with their old data and are a majority of the old cluster, but the survivor tells them that they were
    // removed.
    for name in ["n2", "n3"] {
        fleet.node(name)?.boot()?;
    }
    for name in ["n2", "n3"] {
        wait_etcd_exited(fleet.node(name)?)?;
    }
    ensure_voters(fleet.node("n1")?, &["n1"])?;

    reinstalled(&mut fleet, &["n2", "n3"])?;
    let text = file::etcd(CLUSTER, &hosts(&fleet, &THREE)?, None);
    fleet.apply(&text, FORM)?;
    ensure_voters(fleet.node("n1")?, &THREE)?;
    for (key, value) in [("kept", "yes"), ("after", "alone")] {
        let found = etcd::get(fleet.node("n3")?, None, key)?;
        ensure!(found == value, "{key} is {found:?}");
    }
    fleet
        .wait_health(CLUSTER, "healthy", SOON)
        .context("after two joined again")?;
    restores_an_exported_snapshot(&fleet)
}

/// Restores an exported snapshot after two members and all stored snapshots are lost; the third member's data is
/// discarded. The coordinator and the source's agent are killed during the recovery.
fn restores_an_exported_snapshot(fleet: &Fleet) -> Result<()> {
    let nodes = hosts(fleet, &THREE)?;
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
    holder.write(
        "/root/prod.db",
        fleet.coordinator.read("/root/prod.db")?,
        0o600,
    )?;
    let added = holder.ok(["quorate-agent", "snapshot", "/root/prod.db"])?;
    let id = added.split(' ').nth(1).context("no id")?;
    let plan = ready(fleet, &["--snapshot", id])?;
    ensure!(
        plan.contains("restore snapshot") && plan.contains("are lost"),
        "{plan}"
    );

    recover_with_answer(fleet, &format!("--snapshot {id} --no-wait"), CLUSTER)?;
    for (host, unit) in [
        (&fleet.coordinator, "quorate-coordinator"),
        (holder, "quorate-agent"),
    ] {
        host.ok(["systemctl", "kill", "--signal", "KILL", unit])?;
    }
    eventually(SOON, "the coordinator to be back", || {
        fleet.quorate(&["nodes"]).map(Some)
    })?;
    let operations = fleet.json(&["operation", "list"])?;
    let operation = operations["operations"][0]["id"].as_str();
    let watch = ["operation", "watch", operation.context("no operation")?];
    let output = fleet.quorate_output(&watch, RECOVER)?;
    ensure!(output.success(), "{output:?}\n{}", fleet.journals());
    ensure_voters(holder, &THREE)?;
    for (key, value) in [("kept", "yes"), ("saved", "yes"), ("late", "")] {
        let found = etcd::get(nodes[0], None, key)?;
        ensure!(found == value, "{key} is {found:?}");
    }
    let aside = holder.ok(["sh", "-c", "ls -d /var/lib/etcd/quorate.before-*"])?;
    ensure!(!aside.is_empty(), "the old data directory was not kept");
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}
