//! Removes, reinstalls and disturbs nodes.

use crate::support::expect::{all_ready, says_stopped};
use crate::support::fleets::{FORM, SOON};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::{Fleet, etcd, kubernetes};
use serde_json::Value;
use std::time::Duration;

/// Allows for draining connections on two cores. Replacing a control plane takes longest.
const REMOVAL: Duration = Duration::from_secs(540);
/// A requested leadership transfer takes milliseconds.
const LEADS: Duration = Duration::from_secs(20);
/// A silent member counts as down after six seconds, and the other members report their view a little later.
pub const NOTICED: Duration = Duration::from_secs(120);

pub fn node_command(fleet: &Fleet, words: &[&str]) -> Result<Output> {
    let command = [&["node"], words, &["--yes", "--progress", "plain"]].concat();
    fleet.succeeds(&command, REMOVAL)
}

/// Starts a `node` command, and returns the operation's ID.
pub fn begin_node_command(fleet: &Fleet, words: &[&str]) -> Result<String> {
    let command = [&["node"], words, &["--yes", "--no-wait"]].concat();
    Ok(fleet.quorate(&command)?.trim().to_owned())
}

/// Waits until joins by token have ended, and exactly these nodes are Ready.
pub fn wait_joined(fleet: &Fleet, timeout: Duration, names: &[&str]) -> Result<()> {
    fleet.during_operation(timeout, "the machines to join", || {
        let joined = kubernetes::nodes(fleet.node(names[0])?)?.len() == names.len();
        Ok(joined && fleet.newest()?["state"] == "done")
    })?;
    all_ready(fleet, names)
}

/// Waits for the last step, which revokes the node's certificate. A machine that enrolled earlier would be revoked
/// instead.
pub fn wait_removed(fleet: &Fleet, name: &str) -> Result<()> {
    eventually(REMOVAL, &format!("{name} to be removed"), || {
        let nodes = fleet.json(&["nodes"])?;
        let nodes = nodes["nodes"].as_array().context("no nodes")?;
        let stays = nodes
            .iter()
            .any(|it| it["name"] == name && it["revoked"] != true);
        Ok((!stays).then_some(()))
    })
}

/// Checks in the agents' log lines that the leader transferred leadership while `others` members paused their clients.
pub fn ensure_leadership_transfer(output: &Output, others: usize) -> Result<()> {
    let printed = output.printed();
    let held = printed.matches("paused etcd clients for").count();
    ensure!(
        printed.contains("transferred etcd leadership to") && held == others,
        "{held} of {others} paused their clients: {printed}"
    );
    Ok(())
}

/// The name of the leader, according to etcd.
pub fn etcd_leader(host: &Host) -> Result<String> {
    let status = etcd::etcdctl(
        host,
        None,
        &["endpoint", "status", "--cluster", "-w", "json"],
    )?;
    let status: serde_json::Value = serde_json::from_str(&status).context("endpoint status")?;
    let leads = status[0]["Status"]["leader"].as_u64();
    let members = etcd::members(host)?;
    let leader = members.into_iter().find(|it| Some(it.id) == leads);
    Ok(leader.context("no leader")?.name)
}

/// Makes this member etcd's leader.
pub fn make_etcd_leader(fleet: &Fleet, name: &str) -> Result<()> {
    let host = fleet.node(name)?;
    let now = etcd_leader(host)?;
    if now == name {
        return Ok(());
    }
    let members = etcd::members(host)?;
    let target = members.iter().find(|member| member.name == name);
    let id = format!("{:x}", target.context("the node is not an etcd member")?.id);
    etcd::etcdctl(fleet.node(&now)?, None, &["move-leader", &id])?;
    eventually(LEADS, &format!("{name} to lead"), || {
        Ok((etcd_leader(host)? == name).then_some(()))
    })
}

/// Replaces each host by a fresh machine with the same name.
pub fn reinstall(fleet: &mut Fleet, names: &[&str]) -> Result<()> {
    for name in names {
        fleet.node(name)?.down()?;
        fleet.nodes.retain(|host| host.name() != *name);
    }
    fleet.add(names)
}

pub fn kill(host: &Host, unit: &str) -> Result<()> {
    host.ok(["systemctl", "kill", "--signal", "KILL", unit])
        .map(drop)
}

pub fn kill_agents(fleet: &Fleet) -> Result<()> {
    let mut run = fleet.nodes.iter().filter(|it| it.running());
    run.try_for_each(|host| kill(host, "quorate-agent.service"))
}

pub fn run_drill(fleet: &Fleet, words: &[&str]) -> Result<Value> {
    let command = [&["drill"], words, &["--yes", "-o", "json"]].concat();
    let mut output = fleet.quorate_output(&command, FORM)?;
    // This is kind to a busy machine, where one missed probe makes quorate refuse the drill.
    if output
        .printed()
        .contains("a drill requires a healthy cluster")
    {
        println!("trying once more after: {}", output.printed());
        fleet.wait_health("prod", "healthy", SOON)?;
        output = fleet.quorate_output(&command, FORM)?;
    }
    let shown: Value = serde_json::from_str(&output.or_fail("the drill")?)?;
    ensure!(shown["lost"] == 0, "{shown}");
    fleet.wait_health("prod", "healthy", FORM)?;
    Ok(shown)
}

/// Kills the etcd leader's control plane for 20 seconds. The gap for clients is shorter only if other members take over.
pub fn drill_control_plane(fleet: &Fleet) -> Result<()> {
    let shown = run_drill(fleet, &["control-plane", "--for", "20s"])?;
    println!("a control plane was killed: {shown}");
    // The observer may notice the outage late.
    ensure!(shown["away_ms"].as_u64() >= Some(16_000), "{shown}");
    ensure!(shown["longest_gap_ms"].as_u64() <= Some(15_000), "{shown}");
    Ok(())
}

pub fn stop_cluster(fleet: &Fleet) -> Result<()> {
    let plan = fleet.quorate(&["cluster", "stop", "prod", "--dry-run"])?;
    ensure!(plan.contains("an etcd snapshot is saved"), "{plan}");
    fleet.succeeds(&["cluster", "stop", "prod", "--yes"], FORM)?;
    let list = fleet.json(&["snapshot", "list"])?;
    let saved = list["snapshots"].as_array().map_or(0, Vec::len);
    ensure!(saved >= 2, "no snapshot was taken before the stop: {list}");
    let refused = fleet.quorate_output(&["node", "remove", "n3", "--yes"], SOON)?;
    ensure!(
        refused.status == 5 && refused.stderr.contains("the cluster is stopped (since"),
        "{refused:?}"
    );
    says_stopped(fleet)
}
