//! Removes and replaces Kubernetes nodes while clients read, write and watch through the load balancer.

use crate::formation::ensure_voters;
use crate::kubernetes::{FORM, all_ready, fleet};
use crate::quorum_lost::{NOTICED, reinstalled};
use crate::removal::{done, ensure_leadership_transfer, leader, none_failed, wait_removed};
use crate::rotation::{ANSWERED, SOME};
use crate::rotation_faults::{kill, kill_agents};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::load::{Access, DENSE, Load, RATE, Target};
use quorate_tests::product::{Fleet, etcd, kubernetes};
use serde_json::json;
use std::time::Duration;

const CLUSTER: &str = "prod";
const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
/// A requested leadership transfer takes milliseconds.
const LEADS: Duration = Duration::from_secs(20);

#[test]
#[ignore = "runs in tests/run full"]
fn control_planes_and_a_worker_are_removed_and_replaced() -> Result<()> {
    let mut fleet = fleet(&["n1", "n2", "n3", "w1", "lb"])?;
    let whole = kubernetes::file(&fleet, CLUSTER, &MEMBERS, &["w1"], Some("lb"))?;
    fleet.apply(&whole, FORM)?;
    all_ready(&fleet, &["n1", "n2", "n3", "w1"])?;
    let access = Access::kubernetes(fleet.node("n2")?)?.writing();
    let balancer = Target::ip(fleet.node("lb")?, 6443);
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(&balancer))?;
    load.answered(SOME, ANSWERED)?;

    // Make the bootstrap node the etcd leader too.
    lead(&fleet, "n1")?;
    // With more handshakes, two cores send less than half of the requests needed to hit the leadership transfer.
    load.handshake_every(10.try_into()?);
    load.at_rate(DENSE);
    let output = done(&fleet, &["remove", "n1", "--verbose"])?;
    load.at_rate(RATE);
    ensure_leadership_transfer(&output, 2)?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.counts()).context("removing the first control plane")?;
    ensure_voters(fleet.node("n2")?, &["n2", "n3"])?;
    listed(&fleet, &["n2", "n3", "w1"])?;

    fleet.enroll_again(fleet.node("n1")?)?;
    fleet.apply(&whole, FORM)?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.counts()).context("rejoining")?;
    ensure_voters(fleet.node("n2")?, &MEMBERS)?;
    all_ready(&fleet, &["n1", "n2", "n3", "w1"])?;

    done(&fleet, &["remove", "w1"])?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?).context("removing a worker")?;
    listed(&fleet, &MEMBERS)?;

    // The load is stopped: until the load balancer's health checks detect the power loss, requests to that host may
    // fail.
    fleet.node("n3")?.power_cut()?;
    fleet.add(&["n4"])?;
    eventually(NOTICED, "n3 to be detected as down", || {
        let words = ["node", "remove", "n3", "--dead", "--dry-run"];
        let output = fleet.quorate_output(&words, NOTICED)?;
        ensure!(output.success(), "{}", output.stdout);
        Ok(Some(()))
    })?;
    let load = Load::start(&fleet.lab, access, std::slice::from_ref(&balancer))?;
    let address = fleet.node("n4")?.ip().to_string();
    replaced_despite_crashes(&fleet, &["n3", "n4", "--address", &address, "--dead"])?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?).context("a dead control plane was replaced")?;
    ensure_voters(fleet.node("n1")?, &["n1", "n2", "n4"])?;
    all_ready(&fleet, &["n1", "n2", "n4"])
}

#[test]
#[ignore = "runs in tests/run full"]
fn running_control_planes_are_replaced_without_failed_requests() -> Result<()> {
    let mut fleet = fleet(&["n1", "n2", "n3", "n4", "lb"])?;
    fleet.apply(
        &kubernetes::file(&fleet, CLUSTER, &MEMBERS, &[], Some("lb"))?,
        FORM,
    )?;
    all_ready(&fleet, &MEMBERS)?;
    let access = Access::kubernetes(fleet.node("n2")?)?.writing();
    let load = Load::start(&fleet.lab, access, &[Target::ip(fleet.node("lb")?, 6443)])?;
    load.handshake_every(10.try_into()?);
    load.answered(SOME, ANSWERED)?;

    // Replace the bootstrap node by a fresh machine with the same name and address.
    let address = fleet.node("n1")?.ip();
    let begun = fleet.quorate(&["node", "replace", "n1", "--yes", "--no-wait"])?;
    wait_removed(&fleet, "n1")?;
    reinstalled(&mut fleet, &["n1"])?;
    ensure!(fleet.node("n1")?.ip() == address, "it has another address");
    fleet.wait_operation(begun.trim(), FORM)?;
    ensure_voters(fleet.node("n2")?, &MEMBERS)?;
    all_ready(&fleet, &MEMBERS)?;
    none_failed(&load.counts()).context("the first control plane was reinstalled")?;

    let address = fleet.node("n4")?.ip().to_string();
    done(&fleet, &["replace", "n3", "n4", "--address", &address])?;
    load.answered(SOME, ANSWERED)?;
    none_failed(&load.finish()?).context("replacing a control plane by another machine")?;
    ensure_voters(fleet.node("n2")?, &["n1", "n2", "n4"])?;
    listed(&fleet, &["n1", "n2", "n4"])?;
    removed_without_its_kubelet(&fleet, "n4")?;
    listed(&fleet, &["n1", "n2"])
}

/// With the kubelet stopped, the termination of the node's pod is never confirmed.
fn removed_without_its_kubelet(fleet: &Fleet, name: &str) -> Result<()> {
    let other = fleet.node("n2")?;
    let image = kubernetes::sandbox_image()?;
    let there = json!({"spec": {"nodeName": name, "terminationGracePeriodSeconds": 1}}).to_string();
    kubernetes::kubectl(
        other,
        &["run", "stays", "--image", &image, "--overrides", &there],
    )?;
    fleet.node(name)?.ok(["systemctl", "stop", "kubelet"])?;
    eventually(FORM, &format!("{name} not to be Ready"), || {
        let nodes = kubernetes::nodes(other)?;
        Ok(nodes.iter().any(|it| it.0 == name && !it.1).then_some(()))
    })?;
    done(fleet, &["remove", name]).map(drop)
}

/// The coordinator and all agents are killed while the replacement is a learner. The operation finishes without
/// intervention.
fn replaced_despite_crashes(fleet: &Fleet, words: &[&str]) -> Result<()> {
    let command = ["node", "replace", "--yes", "--no-wait"];
    let command: Vec<&str> = command.iter().chain(words).copied().collect();
    let operation = fleet.quorate(&command)?;
    let n1 = fleet.node("n1")?;
    eventually(FORM, "the replacement to be a learner", || {
        let members = etcd::members(n1)?;
        Ok(members.iter().any(|it| it.learner).then_some(()))
    })?;
    kill(&fleet.coordinator, "quorate-coordinator.service")?;
    kill_agents(fleet)?;
    eventually(ANSWERED, "the coordinator to be back", || {
        fleet.quorate(&["nodes"]).map(Some)
    })?;
    fleet.wait_operation(operation.trim(), FORM)?;
    Ok(())
}

/// Makes this member etcd's leader.
pub fn lead(fleet: &Fleet, name: &str) -> Result<()> {
    let host = fleet.node(name)?;
    let now = leader(host)?;
    if now == name {
        return Ok(());
    }
    let members = etcd::members(host)?;
    let target = members.iter().find(|member| member.name == name);
    let id = format!("{:x}", target.context("the node is not an etcd member")?.id);
    etcd::etcdctl(fleet.node(&now)?, None, &["move-leader", &id])?;
    eventually(LEADS, &format!("{name} to lead"), || {
        Ok((leader(host)? == name).then_some(()))
    })
}

/// Checks that exactly these Node objects exist, ready or not.
fn listed(fleet: &Fleet, names: &[&str]) -> Result<()> {
    let nodes = kubernetes::nodes(fleet.node("n2")?)?;
    let mut listed: Vec<String> = nodes.into_iter().map(|node| node.0).collect();
    listed.sort();
    ensure!(listed == names, "Node objects: {listed:?}");
    Ok(())
}
