//! Recovery from quorum loss with Kubernetes: from a surviving control plane, and from a snapshot.

use crate::dead_kubernetes::with_policy;
use crate::formation::ensure_voters;
use crate::kubernetes::{FORM, all_ready, fleet};
use crate::quorum_lost::{ready, recovered, reinstalled};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use serde_json::Value;
use std::time::Duration;

const CLUSTER: &str = "prod";
/// Self-fencing must not interfere with the recovery.
const FENCE: &str = "{policy: fence}";
const SOON: Duration = Duration::from_secs(60);

fn kubectl(host: &Host, words: &[&str]) -> Result<Output> {
    let kubectl = ["kubectl", "--kubeconfig", "/etc/kubernetes/admin.conf"];
    host.run(kubectl.into_iter().chain(words.iter().copied()))
}

/// Retries kubectl, because the API server may have just restarted.
pub fn done(host: &Host, words: &[&str]) -> Result<String> {
    eventually(SOON, &format!("kubectl {words:?}"), || {
        let output = kubectl(host, words)?;
        ensure!(output.success(), "{output:?}");
        Ok(Some(output.stdout))
    })
}

pub fn holds(host: &Host, map: &str) -> Result<bool> {
    let all = done(host, &["get", "configmaps", "-o", "name"])?;
    Ok(all.lines().any(|line| line == format!("configmap/{map}")))
}

/// Takes a snapshot, and returns its ID and one of these nodes that stores it.
pub fn snapshot_on(fleet: &Fleet, nodes: &[&str]) -> Result<(String, String)> {
    let stored = || {
        let list = fleet.json(&["snapshot", "list", "--cluster", CLUSTER])?;
        let lines = list["snapshots"].as_array().context("no snapshots")?;
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let pair = |line: &Value| (text(&line["snapshot"]["id"]), text(&line["node"]));
        anyhow::Ok(lines.iter().map(pair).collect::<Vec<_>>())
    };
    let before = stored()?;
    fleet.quorate(&["snapshot", "create", "--cluster", CLUSTER])?;
    eventually(SOON, "the new snapshot to be listed", || {
        let wanted = |it: &(String, String)| !before.contains(it) && nodes.contains(&it.1.as_str());
        Ok(stored()?.into_iter().find(wanted))
    })
}

#[test]
#[ignore = "runs in tests/run full"]
fn control_planes_are_recovered_from_a_survivor_and_from_a_snapshot() -> Result<()> {
    let mut fleet = fleet(&["n1", "n2", "n3"])?;
    let text = kubernetes::file(&fleet, CLUSTER, &["n1", "n2", "n3"], &[], None)?;
    fleet.apply(&with_policy(&text, FENCE), FORM)?;
    done(fleet.node("n1")?, &["create", "configmap", "kept"])?;
    for name in ["n2", "n3"] {
        fleet.node(name)?.power_cut()?;
    }
    ready(&fleet, &["--without", "n2,n3"])?;
    let printed = recovered(&fleet, "--without n2,n3")?;
    let n1 = fleet.node("n1")?;
    ensure_voters(n1, &["n1"])?;
    ensure!(holds(n1, "kept")?, "the data was lost");
    // The output has the command that the operator still has to run.
    let command = "kubectl delete node n2 n3";
    ensure!(printed.contains(command), "{printed}");
    done(n1, &["delete", "node", "n2", "n3", "--ignore-not-found"])?;

    reinstalled(&mut fleet, &["n2"])?;
    let text = kubernetes::file(&fleet, CLUSTER, &["n1", "n2"], &[], None)?;
    fleet.apply(&with_policy(&text, FENCE), FORM)?;
    let n1 = fleet.node("n1")?;
    ensure_voters(n1, &["n1", "n2"])?;
    all_ready(&fleet, &["n1", "n2"])?;
    let labelled = done(
        n1,
        &[
            "get",
            "nodes",
            "-l",
            "topology.kubernetes.io/zone",
            "-o",
            "name",
        ],
    )?;
    ensure!(labelled.contains("node/n2"), "with a zone: {labelled}");

    let (id, _) = snapshot_on(&fleet, &["n1"])?;
    done(n1, &["create", "configmap", "late"])?;
    let words = format!("--snapshot {id} --from-member n1");
    let plan = ready(&fleet, &["--snapshot", &id, "--from-member", "n1"])?;
    ensure!(plan.contains("has quorum"), "{plan}");
    // The recovery must stop n2's etcd even without a kubelet.
    fleet.node("n2")?.ok(["systemctl", "stop", "kubelet"])?;
    recovered(&fleet, &words)?;
    ensure_voters(n1, &["n1", "n2"])?;
    ensure!(holds(n1, "kept")?, "the snapshot holds it");
    ensure!(!holds(n1, "late")?, "it was written after the snapshot");
    all_ready(&fleet, &["n1", "n2"])
}
