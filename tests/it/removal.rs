//! Removes and replaces etcd members while clients send requests through the load balancer.

use crate::formation::{FORM, balanced, ensure_voters, fleet_alone, hosts};
use crate::quorum_lost::{NOTICED, reinstalled};
use crate::rotation::{ANSWERED, CLUSTER, SOME, balancer};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::load::{Access, Counts, DENSE, Load, RATE, Target};
use quorate_tests::product::{Fleet, etcd, file};
use std::time::Duration;

/// Allows for draining connections on two cores. Replacing a control plane takes longest.
const REMOVAL: Duration = Duration::from_secs(540);

fn node(fleet: &Fleet, words: &[&str]) -> Result<Output> {
    let mut command = vec!["node"];
    command.extend(words);
    command.extend(["--yes", "--progress", "plain"]);
    fleet.quorate_output(&command, REMOVAL)
}

pub fn done(fleet: &Fleet, words: &[&str]) -> Result<Output> {
    let output = node(fleet, words)?;
    ensure!(
        output.success(),
        "node {words:?} ended with {}:\n{}{}\n{}",
        output.status,
        output.stdout,
        output.stderr,
        fleet.journals()
    );
    Ok(output)
}

/// Checks that no request failed. Watches may end, because each is tied to one member.
pub fn none_failed(counts: &Counts) -> Result<()> {
    println!("{counts}");
    ensure!(counts.failed == 0, "requests failed: {counts}");
    ensure!(counts.ok >= SOME, "too few requests: {counts}");
    Ok(())
}

/// The storage check passes while this file exists.
const STORAGE_OK: &str = "/run/storage-ok";

pub fn text(fleet: &Fleet, members: &[&str]) -> Result<String> {
    let (members, lb) = (hosts(fleet, members)?, fleet.node("lb1")?);
    let check = format!("storage: {{check: {{command: [/usr/bin/test, -e, {STORAGE_OK}]}}}}\n");
    Ok(file::etcd(CLUSTER, &members, Some(lb)) + &check)
}

/// The member keeps serving while the storage check fails, and is removed once it passes.
fn removed_once_storage_is_healthy(fleet: &Fleet, goes: &str, all: &[&str]) -> Result<Output> {
    let begun = fleet.quorate(&["node", "remove", goes, "--yes", "--no-wait"])?;
    let why =
        format!("the storage check refuses to take {goes} down: the command exited with code 1");
    eventually(ANSWERED, "the storage check to block the removal", || {
        let status = fleet.status(CLUSTER)?;
        let waits = status["waiting_on"].to_string();
        Ok(waits.contains(&why).then_some(()))
    })?;
    ensure_voters(fleet.node(goes)?, all)?;
    for member in all {
        fleet.node(member)?.write(STORAGE_OK, "", 0o644)?;
    }
    let watched =
        fleet.quorate_output(&["operation", "watch", begun.trim(), "--verbose"], REMOVAL)?;
    ensure!(watched.success(), "{watched:?}\n{}", fleet.journals());
    Ok(watched)
}

/// The cluster file without this node.
fn without(text: &str, node: &str) -> String {
    let named = format!("{{name: {node},");
    let lines = text.lines().filter(|line| !line.contains(&named));
    lines.map(|line| format!("{line}\n")).collect()
}

/// Checks in the agents' log lines that the leader transferred leadership while `others` members paused their clients.
pub fn ensure_leadership_transfer(output: &Output, others: usize) -> Result<()> {
    let printed = format!("{}{}", output.stdout, output.stderr);
    let held = printed.matches("paused etcd clients for").count();
    ensure!(
        printed.contains("transferred etcd leadership to") && held == others,
        "{held} of {others} paused their clients: {printed}"
    );
    Ok(())
}

/// The name of the leader, according to etcd.
pub fn leader(host: &Host) -> Result<String> {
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

#[test]
#[ignore = "runs in tests/run full"]
fn the_leader_is_removed_and_rejoins_and_a_dead_member_is_replaced() -> Result<()> {
    let mut fleet = fleet_alone(&["n1", "n2", "n3", "lb1"])?;
    let three = ["n1", "n2", "n3"];
    let whole = text(&fleet, &three)?;
    fleet.apply(&whole, FORM)?;
    let access = Access::etcd(&fleet, CLUSTER)?;
    let load = Load::start(&fleet.lab, access, &[balancer(&fleet, "lb1")?])?;
    load.answered(SOME, ANSWERED)?;

    let goes = leader(fleet.node("n2")?)?;
    let stay: Vec<&str> = three.into_iter().filter(|it| *it != goes).collect();
    println!("removing the leader, {goes}");
    // Also write to the followers directly, because a leader change loses the writes that they have forwarded.
    for member in hosts(&fleet, &stay)? {
        load.through(&Target::ip(member, 2379))?;
    }
    // The leadership transfer takes only milliseconds.
    load.at_rate(DENSE);
    let output = removed_once_storage_is_healthy(&fleet, &goes, &three)?;
    load.at_rate(RATE);
    ensure_leadership_transfer(&output, stay.len())?;
    let printed = format!("{}{}", output.stdout, output.stderr);
    ensure!(printed.contains("all requests were answered"), "{printed}");
    ensure_voters(fleet.node(stay[0])?, &stay)?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.counts()).context("removing the leader")?;
    let left = fleet.node(&goes)?;
    let data = left.run(["test", "-e", "/var/lib/etcd/member"])?;
    ensure!(!data.success(), "its data is still there");

    // A file without the node changes nothing. Once the node is enrolled again and in the file, it rejoins.
    let output = fleet.apply(&without(&whole, &goes), FORM)?;
    crate::formation::says_nothing_to_do(&output)?;
    fleet.enroll_again(left)?;
    fleet.apply(&whole, FORM)?;
    ensure_voters(fleet.node("n1")?, &three)?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.counts()).context("rejoining")?;

    // Stop the load: until the load balancer's health checks detect the power loss, requests to that host may fail.
    load.finish()?;
    fleet.stop_agent_and_cut_power(fleet.node("n3")?)?;
    fleet.add(&["n4"])?;
    eventually(NOTICED, "n3 to be detected as down", || {
        let words = ["node", "remove", "n3", "--dead", "--dry-run"];
        let output = fleet.quorate_output(&words, REMOVAL)?;
        ensure!(output.success(), "{}", output.stdout);
        Ok(Some(()))
    })?;
    balanced(&fleet, &["n1", "n2"])?;
    let load = Load::start(
        &fleet.lab,
        Access::etcd(&fleet, CLUSTER)?,
        &[balancer(&fleet, "lb1")?],
    )?;
    let address = fleet.node("n4")?.ip().to_string();
    let words = ["replace", "n3", "n4", "--address", &address, "--dead"];
    done(&fleet, &words)?;
    ensure_voters(fleet.node("n1")?, &["n1", "n2", "n4"])?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?).context("a dead member was replaced")?;
    fleet.wait_health(CLUSTER, "healthy", NOTICED)?;
    bootstrap_node_is_reinstalled(&mut fleet)
}

/// The bootstrap node is replaced by a fresh machine with the same name and address.
fn bootstrap_node_is_reinstalled(fleet: &mut Fleet) -> Result<()> {
    let before = fleet.node("n1")?.ip();
    etcd::put(fleet.node("n2")?, None, "kept", "yes")?;
    let access = Access::etcd(fleet, CLUSTER)?;
    let through = balancer(fleet, "lb1")?;
    let load = Load::start(&fleet.lab, access, std::slice::from_ref(&through))?;
    load.answered(SOME, ANSWERED)?;
    let begun = load.without_pause(&through, || {
        let begun = fleet.quorate(&["node", "replace", "n1", "--yes", "--no-wait"])?;
        wait_removed(fleet, "n1").map(|()| begun)
    })?;
    ensure_voters(fleet.node("n2")?, &["n2", "n4"])?;
    reinstalled(fleet, &["n1"])?;
    ensure!(fleet.node("n1")?.ip() == before, "it has another address");
    fleet.wait_operation(begun.trim(), REMOVAL)?;
    ensure_voters(fleet.node("n2")?, &["n1", "n2", "n4"])?;
    ensure!(etcd::get(fleet.node("n1")?, None, "kept")? == "yes");
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?).context("the first member was reinstalled")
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
