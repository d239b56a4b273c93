//! No single object keeps a new pod of Traefik from serving, and that pod takes the place of no other.

use super::entrances::under_visits;
use super::vendor::IMAGE;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::{apply, field, kubectl};
use serde_json::json;
use std::time::{Duration, Instant};

/// How long the startup probe waits.
const PATIENCE: Duration = Duration::from_secs(60);

fn rollout(node: &Host, verb: &[&str]) -> Result<String> {
    let arguments = [&["rollout"], verb, &["deployment/traefik", "-n=traefik"]];
    kubectl(node, &arguments.concat())
}

fn await_rollout(node: &Host) -> Result<()> {
    eventually(2 * PATIENCE, "Traefik's new pod", || {
        rollout(node, &["status", "--timeout=5s"]).map(|_| Some(()))
    })
}

/// Returns how long the new pod took to become ready.
fn replace_pod(node: &Host) -> Result<Duration> {
    let begun = Instant::now();
    rollout(node, &["restart"])?;
    await_rollout(node)?;
    Ok(begun.elapsed())
}

fn millicores(quantity: &str) -> Result<u32> {
    match quantity.strip_suffix('m') {
        Some(millicores) => Ok(millicores.parse()?),
        None => Ok(quantity.parse::<u32>()? * 1000),
    }
}

/// Starts the pod `filler`, which requests all the CPU that is left on the cluster's only node.
fn fill(node: &Host) -> Result<()> {
    let pods = ["get", "pods", "-A", "--field-selector=status.phase=Running"];
    let requests = "-o=jsonpath={.items[*].spec.containers[*].resources.requests.cpu}";
    let requests = kubectl(node, &[&pods[..], &[requests]].concat())?;
    let requested = requests.split_whitespace().map(millicores);
    let requested = requested.sum::<Result<u32>>()?;
    let allocatable = millicores(&field(node, "node/n1", ".status.allocatable.cpu")?)?;
    let filler = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "filler", "namespace": "default"},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [{
                "name": "filler",
                "image": IMAGE,
                "command": ["sleep", "600"],
                "resources": {"requests": {"cpu": format!("{}m", allocatable - requested)}},
            }],
        },
    });
    apply(node, &filler.to_string())?;
    kubectl(node, &["wait", "pod/filler", "--for=condition=Ready"]).map(drop)
}

pub fn a_new_pod_preempts_nothing(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    fill(n1)?;
    under_visits(&fleet.lab, n1.ip(), || {
        rollout(n1, &["restart"])?;
        let refused = eventually(PATIENCE, "the scheduler's refusal to preempt", || {
            let events = kubectl(n1, &["get", "events", "-n=traefik"])?;
            Ok(events.contains("preemptionPolicy=Never").then_some(()))
        });
        // This fails if the pod has been preempted.
        kubectl(n1, &["delete", "pod/filler"])?;
        refused?;
        await_rollout(n1)
    })
}

/// With a number as the port, Traefik could list no Middleware, and would not load its default certificate.
pub fn a_mistyped_object_is_refused(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let redirect = |port| {
        let middleware = json!({
            "apiVersion": "traefik.io/v1alpha1",
            "kind": "Middleware",
            "metadata": {"name": "redirect", "namespace": "wiki"},
            "spec": {"redirectScheme": {"scheme": "https", "port": port}, "ofALaterRelease": true},
        });
        apply(n1, &middleware.to_string())
    };
    let refusal = redirect(json!(443)).err().context("it was accepted")?;
    let refusal = format!("{refusal:#}");
    ensure!(refusal.contains("spec.redirectScheme.port"), "{refusal}");
    redirect(json!("443"))?;
    kubectl(n1, &["delete", "middleware/redirect", "-n=wiki"]).map(drop)
}

pub fn a_broken_probe_only_delays_a_new_pod(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let route = |path: &str| {
        let patch =
            json!([{"op": "replace", "path": "/spec/rules/0/http/paths/0/path", "value": path}]);
        let patch = format!("--patch={patch}");
        kubectl(
            n1,
            &[
                "patch",
                "ingress/started",
                "-n=traefik",
                "--type=json",
                &patch,
            ],
        )
    };
    under_visits(&fleet.lab, n1.ip(), || {
        route("/elsewhere")?;
        let held = replace_pod(n1);
        route("/started")?;
        let held = held?;
        ensure!(held >= PATIENCE, "the pod was ready after {held:.0?}");
        let usual = replace_pod(n1)?;
        ensure!(usual < PATIENCE / 2, "the next took {usual:.0?}");
        Ok(())
    })
}
