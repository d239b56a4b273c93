//! A cluster that an earlier release has formed goes on with this one. `QUORATE_RELEASED` names the folder of that release's packages.

use crate::formation::{ensure_voters, hosts, says_nothing_to_do};
use crate::kubernetes::{FORM, all_ready};
use crate::ordinary_machines::SOON;
use crate::removal::done;
use crate::rotation::CLUSTER;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Lab};
use quorate_tests::product::load::Target;
use quorate_tests::product::packages::{self, Packages, packages};
use quorate_tests::product::{Fleet, endpoint, etcd, file, kubernetes, workload};
use std::path::Path;

/// The storage check passes while this file exists.
const STORAGE_OK: &str = "/run/storage-ok";

fn released() -> Result<Packages> {
    let folder = std::env::var_os("QUORATE_RELEASED").context("QUORATE_RELEASED is not set")?;
    packages::find(Path::new(&folder))
}

/// One agent is upgraded before the coordinator and the others after it. The coordinator is upgraded in the middle of an operation.
#[test]
#[ignore = "runs in tests/run full, if QUORATE_RELEASED is set"]
fn a_cluster_of_an_earlier_release_goes_on() -> Result<()> {
    let (old, new) = (released()?, packages()?);
    let fleet = Fleet::of_release(Lab::open()?, &["n1", "n2", "w1", "w2", "lb"], old)?;
    kubernetes::add_artifacts(&fleet)?;
    kubernetes::install_etcdctl(&fleet)?;
    let file = |members, workers| kubernetes::file(&fleet, CLUSTER, members, workers, Some("lb"));
    let (n1, w1) = (fleet.node("n1")?, fleet.node("w1")?);
    fleet.apply(&file(&["n1"], &["w1"])?, FORM)?;
    workload::deploy(n1)?;
    workload::answer(n1)?;
    let processes = || {
        let of_n1 = ["etcd", "kube-apiserver", "containerd"].map(|it| n1.pid_of(it));
        let of_w1 = ["kubelet", "kube-proxy", "containerd"].map(|it| w1.pid_of(it));
        of_n1.into_iter().chain(of_w1).collect::<Result<Vec<_>>>()
    };
    let before = processes()?;

    w1.install_debs(&[&new.agent])?;
    let grown = file(&["n1", "n2"], &["w1"])?;
    let path = fleet.write_file("grown.yaml", &grown)?;
    let operation = fleet.quorate(&["apply", "-f", &path, "--yes", "--no-wait"])?;
    fleet.coordinator.install_debs(&[&new.coordinator])?;
    fleet.wait_connected("n2")?;
    let watched = fleet.quorate_output(&["operation", "watch", operation.trim()], FORM)?;
    ensure!(watched.success(), "{watched:?}\n{}", fleet.journals());
    ensure_voters(n1, &["n1", "n2"])?;
    says_nothing_to_do(&fleet.apply(&grown, FORM)?)?;

    // The coordinator upgrades the agents of the cluster. w2 is in none yet.
    fleet
        .coordinator
        .push(&new.agent, "/var/tmp/agent.deb", 0o644)?;
    fleet.quorate(&["artifacts", "add", "/var/tmp/agent.deb"])?;
    let upgraded = done(&fleet, &["upgrade-agent"])?;
    println!("{}{}", upgraded.stdout, upgraded.stderr);
    fleet.node("w2")?.install_debs(&[&new.agent])?;
    let version = |host: &Host| host.ok(["quorate-agent", "--version"]);
    for node in &fleet.nodes {
        ensure!(version(node)? == version(w1)?, "{node} has the old agent");
    }
    fleet.wait_none_lost()?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    fleet.apply(&file(&["n1", "n2"], &["w1", "w2"])?, FORM)?;
    all_ready(&fleet, &["n1", "n2", "w1", "w2"])?;
    let after = processes()?;
    ensure!(after == before, "restarted: {before:?} became {after:?}");

    // The new agent resets what the old one has set up.
    done(&fleet, &["remove", "w1"])?;
    let joined = w1.run(["test", "-e", "/etc/kubernetes/kubelet.conf"])?;
    ensure!(!joined.success(), "w1 was not reset");
    workload::answer(n1).map(drop)
}

#[test]
#[ignore = "runs in tests/run full, if QUORATE_RELEASED is set"]
fn etcd_goes_on_when_the_agents_are_upgraded_first() -> Result<()> {
    upgrade_during_operations(upgrade_agents, upgrade_coordinator)
}

#[test]
#[ignore = "runs in tests/run full, if QUORATE_RELEASED is set"]
fn etcd_goes_on_when_the_coordinator_is_upgraded_first() -> Result<()> {
    upgrade_during_operations(upgrade_coordinator, upgrade_agents)
}

type Upgrade = fn(&Fleet) -> Result<()>;

/// Runs the first upgrade during a replacement and the second during a rotation, then joins another member.
fn upgrade_during_operations(first: Upgrade, second: Upgrade) -> Result<()> {
    let lab = Lab::open_beside()?;
    let debs = lab.debs(&["etcd-server", "etcd-client", "haproxy"])?;
    let fleet = Fleet::of_release(lab, &["n1", "n2", "n3", "n4", "lb"], released()?)?;
    fleet.add_artifacts(&debs)?;
    let (n1, lb) = (fleet.node("n1")?, fleet.node("lb")?);
    let apply = |endpoint: &Target, members: &[&str]| {
        let (endpoint, members) = (endpoint.to_string(), hosts(&fleet, members)?);
        let text = file::etcd_at(CLUSTER, Some(&endpoint), &members, &[lb]);
        let check = format!("storage: {{check: {{command: [/usr/bin/test, -e, {STORAGE_OK}]}}}}\n");
        fleet.apply(&(text + &check), FORM)
    };
    let (from, to) = (Target::ip(lb, 2379), Target::ip(n1, 2379));
    apply(&from, &["n1", "n2", "n3"])?;
    etcd::put(n1, None, "written", "before")?;
    let process = n1.pid_of("etcd")?;

    // The upgrade interrupts the join of n4. The storage check keeps the operation from ending before the upgrade does.
    let replacement = fleet.quorate(&["node", "replace", "n3", "n4", "--yes", "--no-wait"])?;
    first(&fleet)?;
    for host in &fleet.nodes {
        host.write(STORAGE_OK, "", 0o644)?;
    }
    let watched = fleet.quorate_output(&["operation", "watch", replacement.trim()], FORM)?;
    ensure!(watched.success(), "{watched:?}\n{}", fleet.journals());
    says_nothing_to_do(&apply(&from, &["n1", "n2", "n4"])?)?;
    fleet.enroll_again(fleet.node("n3")?)?;

    // The rotation waits in its soak until the old endpoint is dropped.
    let rotation = endpoint::begin(&fleet, CLUSTER, &to, endpoint::HELD)?;
    endpoint::reached(&fleet, CLUSTER, "soak")?;
    second(&fleet)?;
    endpoint::change(&fleet, CLUSTER, &["drop"])?;
    endpoint::finish(&fleet, &rotation)?;
    says_nothing_to_do(&apply(&to, &["n1", "n2", "n4"])?)?;

    apply(&to, &["n1", "n2", "n4", "n3"])?;
    ensure_voters(n1, &["n1", "n2", "n3", "n4"])?;
    ensure!(etcd::get(fleet.node("n3")?, None, "written")? == "before");
    ensure!(n1.pid_of("etcd")? == process, "etcd on n1 was restarted");
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

fn upgrade_agents(fleet: &Fleet) -> Result<()> {
    for host in &fleet.nodes {
        upgrade(host, &packages()?.agent, "quorate-agent")?;
    }
    fleet.wait_none_lost()
}

fn upgrade_coordinator(fleet: &Fleet) -> Result<()> {
    let package = &packages()?.coordinator;
    upgrade(&fleet.coordinator, package, "quorate-coordinator")?;
    fleet.wait_none_lost()
}

fn upgrade(host: &Host, package: &Path, unit: &str) -> Result<()> {
    let process = || host.ok(["systemctl", "show", "--property=MainPID", unit]);
    let before = process()?;
    host.install_debs(&[package])?;
    ensure!(process()? != before, "the old {unit} still runs on {host}");
    Ok(())
}
