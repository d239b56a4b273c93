//! Removes and replaces Kubernetes nodes while clients read, write and watch through the load balancer.

use crate::support::clusters::behind_load_balancers;
use crate::support::expect::{
    all_ready, ensure_nodes, ensure_says, ensure_voters, says_nothing_to_do, wait_status_has,
};
use crate::support::fleets::{FORM, MEMBERS, SOON, api_on, without_node};
use crate::support::nodes::{
    NOTICED, begin_node_command, ensure_leadership_transfer, kill, kill_agents, make_etcd_leader,
    node_command, reinstall, wait_removed,
};
use crate::support::traffic::{ANSWERED, finish_without_failures, start_load};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, each, eventually};
use quorate_tests::product::load::{Load, RATE};
use quorate_tests::product::{Fleet, etcd, kubernetes};
use quorate_tests::{runner::Steps, steps};
use serde_json::json;
use std::time::{Duration, Instant};

/// The storage check passes while this file exists.
const STORAGE_OK: &str = "/run/storage-ok";

pub fn control_planes_and_workers_are_removed_and_replaced() -> Steps<Fleet> {
    Steps::on(behind_load_balancers)
        .prepare(steps![remove_workers])
        .each(steps![remove_the_leader_and_join_it_again])
        .chain(steps![replace_a_dead_control_plane, reinstall_in_place])
        .with_checkpoints()
}

fn load(fleet: &Fleet) -> Result<Load> {
    Ok(start_load(fleet, "n2", &api_on(fleet, "lb1")?)?.1)
}

fn remove_workers(fleet: &Fleet) -> Result<()> {
    let load = load(fleet)?;
    node_command(fleet, &["remove", "w1"])?;
    removed_without_its_kubelet(fleet, "w2")?;
    finish_without_failures(load)?;
    // A file without the nodes changes nothing.
    let text = without_node(&without_node(&fleet.applied()?, "w1"), "w2");
    says_nothing_to_do(&fleet.apply(&text, FORM)?)?;
    ensure_nodes(fleet, &MEMBERS)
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
    node_command(fleet, &["remove", name]).map(drop)
}

/// n1 has bootstrapped the cluster. It keeps serving while the storage check fails.
fn remove_the_leader_and_join_it_again(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let whole = fleet.applied()?;
    let check = format!("storage: {{check: {{command: [/usr/bin/test, -e, {STORAGE_OK}]}}}}\n");
    fleet.apply(&format!("{whole}{check}"), FORM)?;
    make_etcd_leader(fleet, "n1")?;
    let load = load(fleet)?;
    let begun = fleet.quorate(&["node", "remove", "n1", "--yes", "--no-wait"])?;
    let why = "the storage check refuses to take n1 down: the command exited with code 1";
    wait_status_has(fleet, ANSWERED, "waiting_on", why)?;
    ensure_voters(n1, &MEMBERS)?;
    // The leadership transfer takes only milliseconds. A still higher rate would starve all hosts, which share two cores.
    load.at_rate(RATE);
    each(&fleet.nodes, |it| it.write(STORAGE_OK, "", 0o644))?;
    let watched = fleet.quorate_output(&["operation", "watch", begun.trim(), "--verbose"], FORM)?;
    load.at_rate(20);
    ensure_says(&watched, 0, &[])?;
    ensure_leadership_transfer(&watched, 2)?;
    ensure_nodes(fleet, &["n2", "n3"])?;

    fleet.enroll_again(n1)?;
    fleet.apply(&whole, FORM)?;
    finish_without_failures(load)?;
    ensure_voters(n1, &MEMBERS)
}

/// Until the load balancer has noticed the power loss, requests to that host may fail.
fn replace_a_dead_control_plane(fleet: &mut Fleet) -> Result<()> {
    fleet.node("n3")?.power_cut()?;
    fleet.add(&["n4"])?;
    eventually(NOTICED, "n3 to be detected as down", || {
        fleet
            .quorate(&["node", "remove", "n3", "--dead", "--dry-run"])
            .map(Some)
    })?;
    let load = load(fleet)?;
    let address = fleet.node("n4")?.ip().to_string();
    replaced_despite_crashes(fleet, &["n3", "n4", "--address", &address, "--dead"])?;
    finish_without_failures(load)?;
    ensure_voters(fleet.node("n1")?, &["n1", "n2", "n4"])?;
    all_ready(fleet, &["n1", "n2", "n4"])
}

/// The coordinator and all agents are killed while the replacement is a learner. The operation finishes without
/// intervention.
fn replaced_despite_crashes(fleet: &Fleet, words: &[&str]) -> Result<()> {
    let operation = begin_node_command(fleet, &[&["replace"], words].concat())?;
    let n1 = fleet.node("n1")?;
    eventually(FORM, "the replacement to be a learner", || {
        let members = etcd::members(n1)?;
        Ok(members.iter().any(|it| it.learner).then_some(()))
    })?;
    kill(&fleet.coordinator, "quorate-coordinator.service")?;
    kill_agents(fleet)?;
    fleet.wait_coordinator()?;
    fleet.wait_operation(&operation, FORM)
}

/// A fresh machine gets the name and the address of a running control plane.
fn reinstall_in_place(fleet: &mut Fleet) -> Result<()> {
    let load = load(fleet)?;
    let address = fleet.node("n1")?.ip();
    let begun = fleet.quorate(&["node", "replace", "n1", "--yes", "--no-wait"])?;
    wait_removed(fleet, "n1")?;
    reinstall(fleet, &["n1"])?;
    ensure!(fleet.node("n1")?.ip() == address, "it has another address");
    dies_as_a_learner(fleet, fleet.node("n1")?)?;
    fleet.wait_operation(begun.trim(), FORM)?;
    finish_without_failures(load)?;
    ensure_voters(fleet.node("n2")?, &["n1", "n2", "n4"])?;
    all_ready(fleet, &["n1", "n2", "n4"])
}

/// The joining machine loses power and boots again. With plain kubeadm, its learner would block every later join.
fn dies_as_a_learner(fleet: &Fleet, host: &Host) -> Result<()> {
    let n2 = fleet.node("n2")?;
    let manifest = host.disk().join("etc/kubernetes/manifests/etcd.yaml");
    let deadline = Instant::now() + FORM;
    // The kubelet starts etcd about a second after this file appears, and only a started learner can be promoted.
    while !manifest.exists() {
        ensure!(
            Instant::now() < deadline,
            "{host} did not begin to join:\n{}",
            fleet.journals()
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    host.power_cut()?;
    let died = Instant::now();
    let learners = || anyhow::Ok(etcd::members(n2)?.iter().filter(|it| it.learner).count());
    ensure!(
        learners()? == 1,
        "{host} is no learner: {:?}",
        etcd::members(n2)
    );
    eventually(SOON, "the dead learner to be removed", || {
        Ok((learners()? == 0).then_some(()))
    })?;
    println!("the dead learner was removed after {:.0?}", died.elapsed());
    host.boot()
}
