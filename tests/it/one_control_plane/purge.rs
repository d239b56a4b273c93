//! The removal of a dead worker after `purgeAfter`.

use crate::support::expect::{all_ready, wait_status_has};
use crate::support::failover::{
    BACK, node_detail, pod_nodes, run_on_one, running_containers, wait_self_fencing,
};
use crate::support::fleets::{FORM, kubernetes_fleet, with_policy};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use std::time::{Duration, Instant};

/// Less than the shortest `purgeAfter`, so that an early removal is still noticed.
const UNWATCHED: Duration = Duration::from_secs(285);

/// The policy removes a dead worker as `quorate node remove --dead` would. It keeps a second one, because too few
/// healthy workers would remain.
#[test]
#[ignore = "runs in tests/run full"]
fn a_worker_that_stays_dead_is_removed_automatically() -> Result<()> {
    let fleet = kubernetes_fleet(&["n1", "w1", "w2"])?;
    let text = kubernetes::file(&fleet, "prod", &["n1"], &["w1", "w2"], None)?;
    let policy = "{policy: purge, purgeAfter: 5m, minHealthyWorkers: 1}";
    fleet.apply(&with_policy(&text, policy), FORM)?;
    all_ready(&fleet, &["n1", "w1", "w2"])?;
    wait_self_fencing(&fleet)?;
    let (goes, stays) = run_on_one(&fleet, ["w1", "w2"])?;
    fleet.node(goes)?.power_cut()?;
    let died = Instant::now();
    let n1 = fleet.node("n1")?;
    std::thread::sleep(UNWATCHED);
    eventually(BACK, &format!("{goes} to be removed"), || {
        let nodes = kubernetes::kubectl(n1, &["get", "nodes", "-o", "name"])?;
        ensure!(!nodes.contains(goes), "{nodes}");
        ensure!(
            node_detail(&fleet, goes).is_err(),
            "the node is still in the cluster file"
        );
        Ok(Some(()))
    })?;
    let after = died.elapsed().as_secs_f64();
    println!("{goes} was removed {after:.1} s after it died");
    ensure!(after >= 300.0, "removed before purgeAfter");
    let audit = fleet.quorate(&["audit"])?;
    ensure!(audit.contains("node-remove"), "{audit}");

    fleet.node(stays)?.power_cut()?;
    let why = "0 healthy workers, 1 are needed";
    wait_status_has(&fleet, BACK, "waiting_on", why)?;
    let taints = kubernetes::field(n1, &format!("node/{stays}"), ".spec.taints[*].key")?;
    ensure!(!taints.contains("out-of-service"), "{taints}");
    fleet.node(stays)?.boot()?;
    all_ready(&fleet, &["n1", stays])?;
    comes_back(&fleet, &text, goes, stays)
}

/// Boots the machine of a node that was removed while dead. It still has its old kubelet.
fn comes_back(fleet: &Fleet, text: &str, gone: &str, stays: &str) -> Result<()> {
    let (n1, host) = (fleet.node("n1")?, fleet.node(gone)?);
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
    fleet.apply(&with_policy(text, "{policy: fence}"), FORM)?;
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
