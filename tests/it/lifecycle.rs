//! A Kubernetes cluster that quorate has formed, through its life. Each step starts from the cluster that the step before it left.

use crate::dead_kubernetes::{self, with_policy};
use crate::formation::{ensure_voters, says_nothing_to_do};
use crate::kubernetes::{FORM, all_ready};
use crate::quorum_lost::{ready, recovered};
use crate::quorum_lost_kubernetes::{done, holds, snapshot_on};
use crate::rollout;
use crate::rotation::{self, ANSWERED, CLUSTER, MEMBERS, SOME};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::apt::{self, Debian};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures};
use quorate_tests::product::{Fleet, etcd, kubernetes, workload};
use std::time::{Duration, Instant};

const HOSTS: [&str; 8] = ["n1", "n2", "n3", "n4", "w1", "w2", "lb1", "lb2"];
/// The control planes once n4 has replaced n1.
const LATER: [&str; 3] = ["n2", "n3", "n4"];
const SOON: Duration = Duration::from_secs(60);

pub type Step = (&'static str, fn(&Fleet) -> Result<()>);

const STEPS: [Step; 8] = [
    ("form", form),
    rollout::UPGRADE,
    rollout::ROLL_BACK,
    ("DNS and pod traffic", pod_traffic),
    ("rotate the endpoint under load", rotate_under_load),
    ("a dead worker", dead_worker),
    REPLACE,
    RESTORE,
];
pub const REPLACE: Step = (
    "replace the first control plane, with a dead join",
    replace_first_control_plane,
);
const RESTORE: Step = ("restore a snapshot", restore_snapshot);

#[test]
#[ignore = "runs in tests/run full"]
fn a_kubernetes_cluster_through_its_life() -> Result<()> {
    let fleet = kubernetes::fleet_of(Lab::open()?, &HOSTS, &kit::before_upgrade()?)?;
    run_steps(&fleet, &STEPS)
}

#[test]
#[ignore = "runs in tests/run full"]
fn the_same_on_debian_13_with_containerd_2() -> Result<()> {
    let fleet = Fleet::new(Lab::open_on(Debian::Trixie)?, &HOSTS)?;
    kubernetes::add_parts(&fleet, &kit::before_upgrade()?, &["bin", "images"])?;
    let mut packages = vec!["haproxy", "runc"];
    packages.extend(kit::NODE_PACKAGES.iter().filter(|it| **it != "containerd"));
    fleet.add_artifacts(&fleet.lab.debs(&packages)?)?;
    fleet.add_artifacts(&apt::alone(&[Debian::Forky], &["containerd=2.*"])?)?;
    kubernetes::install_etcdctl(&fleet)?;
    run_steps(&fleet, &STEPS)?;
    let version = fleet.node("w1")?.ok(["containerd", "--version"])?;
    ensure!(version.contains(" 2."), "{version}");
    Ok(())
}

/// Runs the steps in order, and prints how long each took.
pub fn run_steps(fleet: &Fleet, steps: &[Step]) -> Result<()> {
    for (name, step) in steps {
        let start = Instant::now();
        step(fleet).with_context(|| format!("step: {name}"))?;
        println!("{name}: {:.0} s", start.elapsed().as_secs_f64());
    }
    Ok(())
}

fn balancer(fleet: &Fleet, name: &str) -> Result<Target> {
    Ok(Target::ip(fleet.node(name)?, 6443))
}

fn form(fleet: &Fleet) -> Result<()> {
    let endpoint = balancer(fleet, "lb1")?.to_string();
    let (workers, balancers) = (["w1", "w2"], ["lb1", "lb2"]);
    let text = kubernetes::file_at(
        fleet,
        CLUSTER,
        Some(&endpoint),
        &MEMBERS,
        &workers,
        &balancers,
    )?;
    let text = kubernetes::with_version(&text, &kit::before_upgrade()?)?;
    let text = with_policy(&text, "{policy: taint}");
    fleet.apply(&text, FORM)?;
    ensure_voters(fleet.node("n1")?, &MEMBERS)?;
    all_ready(fleet, &["n1", "n2", "n3", "w1", "w2"])?;
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

pub fn pod_traffic(fleet: &Fleet) -> Result<()> {
    workload::deploy(fleet.node("n2")?)?;
    serves(fleet)
}

/// The application answers, and quorate agrees that the cluster is healthy.
fn serves(fleet: &Fleet) -> Result<()> {
    workload::answer(fleet.node("n2")?)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

fn rotate_under_load(fleet: &Fleet) -> Result<()> {
    let (from, to) = (balancer(fleet, "lb1")?, balancer(fleet, "lb2")?);
    let access = Access::kubernetes(fleet.node("n2")?)?.writing();
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(&from))?;
    // Two cores can serve this much beside three control planes.
    load.at_rate(50);
    load.handshake_every(10.try_into()?);
    load.answered(SOME, ANSWERED)?;
    rotation::rotate(fleet, &access, &load, &from, &to)?;
    ensure_no_failures(&load.finish()?, SOME)?;
    serves(fleet)
}

fn dead_worker(fleet: &Fleet) -> Result<()> {
    let dies = dead_kubernetes::run_on_one(fleet, false)?;
    fleet.node(&dies)?.power_cut()?;
    let lives = dead_kubernetes::other(&dies);
    let took = dead_kubernetes::moved(fleet, lives, Instant::now())?;
    println!("the pods of {dies} ran on {lives} after {took:.0?}");
    workload::answer(fleet.node("n2")?)?;
    fleet.node(&dies)?.boot()?;
    dead_kubernetes::wait_untainted(fleet, &dies)?;
    serves(fleet)
}

/// The new machine loses power while it is an etcd learner. With plain kubeadm, that learner would block every later join.
fn replace_first_control_plane(fleet: &Fleet) -> Result<()> {
    let (n2, n4) = (fleet.node("n2")?, fleet.node("n4")?);
    let address = n4.ip().to_string();
    let replace = ["node", "replace", "n1", "n4", "--address", &address];
    let operation = fleet.quorate(&[&replace[..], &["--yes", "--no-wait"]].concat())?;
    let manifest = n4.disk().join("etc/kubernetes/manifests/etcd.yaml");
    let deadline = Instant::now() + FORM;
    // The kubelet starts etcd about a second after this file appears, and only a started learner can be promoted.
    while !manifest.exists() {
        ensure!(
            Instant::now() < deadline,
            "n4 did not begin to join:\n{}",
            fleet.journals()
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    n4.power_cut()?;
    let died = Instant::now();
    let learners = || anyhow::Ok(etcd::members(n2)?.iter().filter(|it| it.learner).count());
    ensure!(
        learners()? == 1,
        "n4 is no learner: {:?}",
        etcd::members(n2)
    );
    eventually(SOON, "the dead learner to be removed", || {
        Ok((learners()? == 0).then_some(()))
    })?;
    println!("the dead learner was removed after {:.0?}", died.elapsed());

    n4.boot()?;
    fleet.wait_operation(operation.trim(), FORM)?;
    ensure_voters(n2, &LATER)?;
    all_ready(fleet, &["n2", "n3", "n4", "w1", "w2"])?;
    serves(fleet)
}

fn restore_snapshot(fleet: &Fleet) -> Result<()> {
    let n2 = fleet.node("n2")?;
    done(n2, &["create", "configmap", "before"])?;
    let (id, holder) = snapshot_on(fleet, &LATER)?;
    done(n2, &["create", "configmap", "after"])?;
    ready(fleet, &["--snapshot", &id, "--from-member", &holder])?;
    recovered(fleet, &format!("--snapshot {id} --from-member {holder}"))?;
    ensure_voters(n2, &LATER)?;
    ensure!(holds(n2, "before")?, "the snapshot's data is missing");
    ensure!(!holds(n2, "after")?, "a later write survived the restore");
    all_ready(fleet, &["n2", "n3", "n4", "w1", "w2"])?;
    serves(fleet)
}
