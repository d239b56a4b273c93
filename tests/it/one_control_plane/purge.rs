//! The removal of a dead worker after `purgeAfter`.

use crate::support::clusters::with_two_workers;
use crate::support::expect::{all_ready, wait_status_has};
use crate::support::failover::{
    BACK, node_detail, pod_nodes, run_on_one, running_containers, wait_self_fencing,
};
use crate::support::fleets::{CLUSTER, FORM, with_policy};
use anyhow::{Result, bail, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use quorate_tests::runner::Steps;
use quorate_tests::steps;
use std::time::{Duration, Instant};

/// Less than the shortest `purgeAfter`, so that an early removal is still noticed.
const UNWATCHED: Duration = Duration::from_secs(285);

/// The policy removes a dead worker as `quorate node remove --dead` would. It keeps a second one, because too few
/// healthy workers would remain.
///
/// No saved cluster has the policy, because its nodes have been without power for longer than `purgeAfter` when it boots.
pub fn a_worker_that_stays_dead_is_removed_automatically() -> Steps<Fleet> {
    Steps::on(with_two_workers).chain(steps![
        set_the_policy,
        a_dead_worker_is_removed,
        the_last_worker_is_kept,
        the_removed_worker_comes_back,
    ])
}

fn file(fleet: &Fleet, policy: &str) -> Result<String> {
    let text = kubernetes::file(fleet, CLUSTER, &["n1"], &["w1", "w2"], None)?;
    Ok(with_policy(&text, policy))
}

/// The worker that has no power, and the other one.
fn dead_and_alive(fleet: &Fleet) -> Result<(&'static str, &'static str)> {
    match (fleet.node("w1")?.running(), fleet.node("w2")?.running()) {
        (false, true) => Ok(("w1", "w2")),
        (true, false) => Ok(("w2", "w1")),
        _ => bail!("exactly one worker must be without power"),
    }
}

fn set_the_policy(fleet: &Fleet) -> Result<()> {
    let policy = "{policy: purge, purgeAfter: 5m, minHealthyWorkers: 1}";
    fleet.apply(&file(fleet, policy)?, FORM)?;
    all_ready(fleet, &["n1", "w1", "w2"])?;
    wait_self_fencing(fleet)
}

fn a_dead_worker_is_removed(fleet: &Fleet) -> Result<()> {
    let (goes, _) = run_on_one(fleet, ["w1", "w2"])?;
    fleet.node(goes)?.power_cut()?;
    let died = Instant::now();
    let n1 = fleet.node("n1")?;
    std::thread::sleep(UNWATCHED);
    eventually(BACK, &format!("{goes} to be removed"), || {
        let nodes = kubernetes::kubectl(n1, &["get", "nodes", "-o", "name"])?;
        ensure!(!nodes.contains(goes), "{nodes}");
        ensure!(
            node_detail(fleet, goes).is_err(),
            "the node is still in the cluster file"
        );
        Ok(Some(()))
    })?;
    let after = died.elapsed().as_secs_f64();
    println!("{goes} was removed {after:.1} s after it died");
    ensure!(after >= 300.0, "removed before purgeAfter");
    let audit = fleet.quorate(&["audit"])?;
    ensure!(audit.contains("node-remove"), "{audit}");
    Ok(())
}

fn the_last_worker_is_kept(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let (_, stays) = dead_and_alive(fleet)?;
    fleet.node(stays)?.power_cut()?;
    let why = "0 healthy workers, 1 are needed";
    wait_status_has(fleet, BACK, "waiting_on", why)?;
    let taints = kubernetes::field(n1, &format!("node/{stays}"), ".spec.taints[*].key")?;
    ensure!(!taints.contains("out-of-service"), "{taints}");
    fleet.node(stays)?.boot()?;
    all_ready(fleet, &["n1", stays])
}

/// Boots the machine of a node that was removed while dead. It still has its old kubelet.
fn the_removed_worker_comes_back(fleet: &Fleet) -> Result<()> {
    let (gone, stays) = dead_and_alive(fleet)?;
    let n1 = fleet.node("n1")?;
    let host = fleet.node(gone)?;
    let moved = || Ok(Some(pod_nodes(n1)?).filter(|nodes| nodes.iter().all(|it| it == stays)));
    eventually(BACK, &format!("the pods to run on {stays}"), moved)?;
    host.boot()?;
    eventually(BACK, &format!("{gone} to be listed as an orphan"), || {
        let orphans = fleet.status("prod")?["orphans"].to_string();
        ensure!(orphans.contains(&format!("the Node {gone}")), "{orphans}");
        // None of its old pods may run, under the old name or as a leftover container.
        for pod in ["db-0", "web"] {
            ensure!(!runs(host, pod)?, "{pod} runs on {gone} too");
        }
        Ok(Some(()))
    })?;
    ensure!(moved()?.is_some(), "the pods have moved again");
    let nodes = fleet.json(&["nodes"])?["nodes"].to_string();
    ensure!(nodes.contains(r#""revoked":true"#), "{nodes}");

    fleet.enroll_again(host)?;
    fleet.apply(&file(fleet, "{policy: fence}")?, FORM)?;
    all_ready(fleet, &["n1", "w1", "w2"])?;
    // Its Node object is new, so the labels must be set again.
    let label = kubernetes::field(n1, &format!("node/{gone}"), ".metadata.labels.tier")?;
    ensure!(label == "app", "the label of {gone} is {label:?}");
    Ok(())
}

/// Whether a pod with this name prefix has a running container on the host.
fn runs(host: &Host, pod: &str) -> Result<bool> {
    let filter = format!(r#"labels."io.kubernetes.pod.name"~=/^{pod}/"#);
    let list = ["ctr", "-n", "k8s.io", "containers", "ls", "-q", &filter];
    let containers = host.ok(list)?;
    let running = running_containers(host)?;
    let has = |id: &str| running.iter().any(|task| task.starts_with(id));
    Ok(containers.lines().any(|id| has(id.trim())))
}
