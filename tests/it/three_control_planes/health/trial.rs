//! What only a new pod shows: the faults of a worker that has no pods, and those of admission.

use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON, edit, without_node};
use crate::support::production::Production;
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use std::time::Instant;

const STALE_BRIDGE: &str = "ip link add cni0 type bridge; ip address flush dev cni0 && ip address add 10.42.0.1/24 dev cni0";
/// Its Service does not exist.
const DEAD_WEBHOOK: &str = "apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: dead}
webhooks:
  - name: dead.lab.example
    admissionReviewVersions: [v1]
    sideEffects: None
    clientConfig: {service: {namespace: default, name: gone}}
    rules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
";

/// Leaves w1 in the cluster.
pub fn faults_of_a_new_worker_are_named(cluster: &mut Production) -> Result<()> {
    // An attached lab may still have the machine of a refused attempt.
    if cluster.node("w1").is_err() {
        cluster.fleet.add(&["w1"])?;
    }
    let w1 = cluster.node("w1")?.clone();
    let nodes = format!(
        "\nnodes:\n  - {{name: w1, address: {}, roles: [worker]}}\n",
        w1.ip()
    );
    let text = edit(
        &without_node(&cluster.fleet.applied()?, "w1"),
        "\nnodes:\n",
        &nodes,
    )?;
    w1.ok(["sh", "-c", STALE_BRIDGE])?;
    let refused = cluster.fleet.try_apply(&text, FORM)?;
    println!("{}", refused.printed());
    w1.ok(["ip", "link", "delete", "cni0"])?;
    ensure!(
        !refused.success() && refused.printed().contains("ip link delete cni0"),
        "preflight has not named the bridge"
    );
    cluster.fleet.apply(&text, FORM)?;
    cluster.healthy()?;

    w1.ok(["sh", "-c", STALE_BRIDGE])?;
    let found = named(
        cluster,
        &[
            "a new pod does not start on w1",
            "FailedCreatePodSandBox",
            "cni0",
        ],
    );
    let status = cluster.status();
    w1.ok(["ip", "link", "delete", "cni0"])?;
    found?;
    ensure!(
        status?["health"] != "healthy",
        "status disagrees with check"
    );

    w1.ok([
        "sh",
        "-c",
        "iptables -P FORWARD DROP && iptables -I INPUT -p tcp --dport 10250 -j REJECT",
    ])?;
    let found = named(
        cluster,
        &[
            "between w1 and n1, n2, n3",
            "FORWARD",
            "the logs of pods on w1",
        ],
    );
    w1.ok([
        "sh",
        "-c",
        "iptables -P FORWARD ACCEPT && iptables -D INPUT -p tcp --dport 10250 -j REJECT",
    ])?;
    found?;

    cluster.apply_manifest(DEAD_WEBHOOK)?;
    let found = named(
        cluster,
        &["new pods or Jobs are not admitted", "dead.lab.example"],
    );
    cluster.kubectl(&["delete", "validatingwebhookconfiguration", "dead"])?;
    found?;
    a_strict_cluster_passes(cluster)
}

fn a_strict_cluster_passes(cluster: &Production) -> Result<()> {
    let kubectl = |line: &str| cluster.kubectl(&Vec::from_iter(line.split(' ')));
    kubectl("cordon w1")?;
    kubectl("create quota none --hard=pods=0")?;
    kubectl("label namespace kube-public pod-security.kubernetes.io/enforce=restricted")?;
    let begun = Instant::now();
    let checked = cluster.json(&["check"]);
    println!("a check without faults took {:?}", begun.elapsed());
    kubectl("label namespace kube-public pod-security.kubernetes.io/enforce-")?;
    kubectl("delete quota none")?;
    kubectl("uncordon w1")?;
    let checked = checked?.to_string();
    for (text, count) in [
        ("admitted in kube-public", 1),
        ("no fault on 4 nodes", 3),
        ("log was read", 4),
    ] {
        ensure!(checked.matches(text).count() == count, "{text}: {checked}");
    }
    eventually(SOON, "the trials to leave nothing", || {
        let left = kubectl("get jobs,pods -A -l quorate.dev/check -o name")?;
        Ok(left.trim().is_empty().then_some(()))
    })
}

fn named(cluster: &Production, texts: &[&str]) -> Result<()> {
    let begun = Instant::now();
    let checked = cluster.quorate_output(&["check"], SOON)?;
    println!("after {:?}: {}", begun.elapsed(), checked.printed());
    ensure_says(&checked, 3, texts)
}
