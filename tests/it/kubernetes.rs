//! Forming Kubernetes clusters, including when machines die during formation.

use crate::formation::{ensure_voters, says_nothing_to_do};
use crate::{drill, power, secrets};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::load::{Access, serves_as};
use quorate_tests::product::{Fleet, etcd, kubernetes};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Allows for real control planes on two cores.
pub const FORM: Duration = Duration::from_secs(540);

pub fn fleet(nodes: &[&str]) -> Result<Fleet> {
    kubernetes::fleet(Lab::open()?, nodes)
}

pub fn all_ready(fleet: &Fleet, names: &[&str]) -> Result<()> {
    eventually(Duration::from_secs(120), "all nodes to be Ready", || {
        let nodes = kubernetes::nodes(fleet.node(names[0])?)?;
        let mut ready: Vec<String> = nodes.into_iter().filter(|n| n.1).map(|n| n.0).collect();
        ready.sort();
        if ready == names {
            Ok(Some(()))
        } else {
            bail!("Ready: {ready:?}")
        }
    })
}

/// The user's kubeadm documents take effect on every control plane, including those that joined.
fn user_settings_are_applied(fleet: &Fleet, members: &[&str]) -> Result<()> {
    let access = Access::kubernetes(fleet.node(members[0])?)?;
    for member in members {
        let member = fleet.node(member)?;
        let manifest = member.read_text("/etc/kubernetes/manifests/kube-apiserver.yaml")?;
        ensure!(
            manifest.contains("--audit-log-maxage=7"),
            "{member}: {manifest}"
        );
        let at = SocketAddr::from((member.ip(), 6443));
        ensure!(
            serves_as(&fleet.lab, &access, at, "api.user.example")?,
            "the certificate of {member} lacks the user's SAN"
        );
        let images = member.ok(["ctr", "--namespace", "k8s.io", "images", "ls"])?;
        let pause = images.lines().find(|line| line.contains("/pause:"));
        ensure!(
            pause.is_some_and(|line| line.contains("io.cri-containerd.pinned=pinned")),
            "{member}: the pause image is not pinned against garbage collection: {images}"
        );
        let kubelet = member.read_text("/var/lib/kubelet/config.yaml")?;
        ensure!(
            kubelet.contains("imageGCHighThresholdPercent: 100"),
            "{member}: {kubelet}"
        );
    }
    Ok(())
}

/// The kubelet must not start etcd on an empty data directory.
fn etcd_needs_its_data(fleet: &Fleet, members: &[&str]) -> Result<()> {
    for member in members {
        let member = fleet.node(member)?;
        let manifest = member.read_text("/etc/kubernetes/manifests/etcd.yaml")?;
        ensure!(
            manifest.contains("path: /var/lib/etcd/member"),
            "{member}: {manifest}"
        );
    }
    Ok(())
}

#[test]
#[ignore = "runs in tests/run full"]
fn three_control_planes_a_worker_and_a_load_balancer() -> Result<()> {
    let fleet = fleet(&["n1", "n2", "n3", "w1", "lb"])?;
    let text = kubernetes::file(&fleet, "prod", &["n1", "n2", "n3"], &["w1"], Some("lb"))?;
    let start = Instant::now();
    fleet.apply(&text, FORM)?;
    println!("formed in {:.1} s", start.elapsed().as_secs_f64());
    ensure_voters(fleet.node("n1")?, &["n1", "n2", "n3"])?;
    all_ready(&fleet, &["n1", "n2", "n3", "w1"])?;

    let nodes = kubernetes::nodes(fleet.node("n2")?)?;
    let labels = |name: &str| {
        nodes
            .iter()
            .find(|n| n.0 == name)
            .map(|n| n.2.clone())
            .unwrap_or_default()
    };
    ensure!(
        labels("n2")["topology.kubernetes.io/zone"] == "b",
        "{}",
        labels("n2")
    );
    ensure!(labels("w1")["tier"] == "app", "{}", labels("w1"));
    let taints = ["get", "node", "w1", "-o", "jsonpath={.spec.taints[*].key}"];
    let taints = kubernetes::kubectl(fleet.node("n2")?, &taints)?;
    ensure!(taints.contains("tier"), "{taints}");
    user_settings_are_applied(&fleet, &["n1", "n2", "n3"])?;
    etcd_needs_its_data(&fleet, &["n1", "n2", "n3"])?;
    secrets::ensure_no_leaks(&fleet)?;

    // Create a user's kubeconfig and use it through the load balancer.
    fleet.quorate(&["kubeconfig", "prod", "-f", "/root/kubeconfig"])?;
    let kubeconfig = fleet.coordinator.read("/root/kubeconfig")?;
    let server = format!("https://{}:6443", fleet.node("lb")?.ip());
    ensure!(
        String::from_utf8_lossy(&kubeconfig).contains(&server),
        "the kubeconfig names another server"
    );
    fleet
        .node("w1")?
        .write("/root/kubeconfig", &kubeconfig, 0o600)?;
    let list = fleet.node("w1")?.ok([
        "kubectl",
        "--kubeconfig",
        "/root/kubeconfig",
        "get",
        "nodes",
        "-o",
        "name",
    ])?;
    ensure!(list.lines().count() == 4, "{list}");

    let again = fleet.apply(&text, FORM)?;
    says_nothing_to_do(&again)?;
    let operations = fleet.json(&["operation", "list"])?;
    ensure!(
        operations["operations"][0]["rejected_etcd_calls"] == 0,
        "{operations}"
    );
    orphaned_node_object_is_deleted(&fleet, &text)?;
    drill::of_kubernetes(&fleet)?;
    stops_starts_and_survives_a_power_cut(&fleet)
}

/// A Node object that no kubelet ever updated is deleted automatically. Nodes in the file are kept.
fn orphaned_node_object_is_deleted(fleet: &Fleet, text: &str) -> Result<()> {
    fleet.apply(&format!("{text}orphans: {{after: 60s}}\n"), FORM)?;
    let n1 = fleet.node("n1")?;
    let object = "{apiVersion: v1, kind: Node, metadata: {name: nobody}}";
    n1.write("/root/nobody.yaml", object, 0o644)?;
    kubernetes::kubectl(n1, &["create", "-f", "/root/nobody.yaml"])?;
    let mut shown = false;
    eventually(FORM, "the orphaned Node to be deleted", || {
        let orphans = fleet.status("prod")?["orphans"].to_string();
        shown |= orphans.contains("the Node nobody");
        let nodes = kubernetes::kubectl(n1, &["get", "nodes", "-o", "name"])?;
        ensure!(!nodes.contains("nobody"), "{nodes} {orphans}");
        Ok(Some(()))
    })?;
    ensure!(shown, "it was not listed as an orphan first");
    all_ready(fleet, &["n1", "n2", "n3", "w1"])
}

/// Data survives both an orderly stop and a power cut of all machines.
fn stops_starts_and_survives_a_power_cut(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let put = ["create", "configmap", "kept", "--from-literal=is=here"];
    kubernetes::kubectl(n1, &put)?;
    let kept = || {
        let get = ["get", "configmap", "kept", "-o", "jsonpath={.data.is}"];
        let value = kubernetes::kubectl(fleet.node("n2")?, &get)?;
        ensure!(value == "here", "it is {value:?}");
        Ok(Some(()))
    };
    let stop = ["cluster", "stop", "prod", "--yes", "--progress", "plain"];
    let stopped = fleet.quorate_output(&stop, FORM)?;
    ensure!(stopped.success(), "{stopped:?}\n{}", fleet.journals());
    power::says_stopped(fleet)?;
    for node in ["n1", "n2", "n3", "w1"] {
        let node = fleet.node(node)?;
        let runs = node.run(["pidof", "kubelet", "etcd", "kube-apiserver", "kube-proxy"])?;
        ensure!(!runs.success(), "{node}: {runs:?}");
        let enabled = node.run(["systemctl", "is-enabled", "kubelet"])?;
        ensure!(enabled.stdout.trim() == "disabled", "{node}: {enabled:?}");
    }
    let start = ["cluster", "start", "prod", "--yes", "--progress", "plain"];
    let started = fleet.quorate_output(&start, FORM)?;
    ensure!(started.success(), "{started:?}\n{}", fleet.journals());
    all_ready(fleet, &["n1", "n2", "n3", "w1"])?;
    eventually(power::SOON, "the ConfigMap to be readable", kept)?;

    power::cut_all(fleet)?;
    power::boot(fleet, &["w1", "n3", "lb", "n1", "co", "n2"])?;
    eventually(FORM, "prod to be healthy", || {
        let status = fleet.status("prod")?;
        let (health, waits) = (&status["health"], &status["waiting_on"]);
        ensure!(health == "healthy", "{health} {waits}");
        Ok(Some(()))
    })?;
    all_ready(fleet, &["n1", "n2", "n3", "w1"])?;
    eventually(power::SOON, "the ConfigMap to be readable", kept)
}

/// With plain kubeadm, no control plane can join after one has died while joining.
#[test]
#[ignore = "runs in tests/run full"]
fn a_dead_control_plane_join_is_cleaned_up() -> Result<()> {
    let fleet = fleet(&["n1", "n2", "n3"])?;
    let one = kubernetes::file(&fleet, "prod", &["n1"], &[], None)?;
    fleet.apply(&one, FORM)?;
    let operation = begin_three(&fleet)?;
    let (n1, n2) = (fleet.node("n1")?, fleet.node("n2")?);
    let learner = eventually(FORM, "a learner", || {
        Ok(etcd::members(n1)?.into_iter().find(|m| m.learner))
    })?;
    let joiner = [n2, fleet.node("n3")?]
        .into_iter()
        .find(|n| learner.peer_url.contains(&format!("{}:", n.ip())));
    let joiner = joiner.context("the learner is neither n2 nor n3")?;
    joiner.power_cut()?;
    let died = Instant::now();
    eventually(
        Duration::from_secs(30),
        "the stale learner to be removed",
        || {
            let members = etcd::members(n1)?;
            let still = members.iter().find(|m| m.peer_url == learner.peer_url);
            ensure!(
                still.is_none_or(|m| m.learner),
                "it was promoted before the power cut: try again"
            );
            Ok(still.is_none().then_some(()))
        },
    )?;
    println!(
        "the stale learner was removed after {:.1} s",
        died.elapsed().as_secs_f64()
    );
    eventually(power::SOON, "its Node to be gone", || {
        let nodes = kubernetes::nodes(n1)?;
        Ok(nodes.iter().all(|it| it.0 != joiner.name()).then_some(()))
    })?;
    joiner.boot()?;
    three_are_formed(&fleet, &operation)
}

/// At that point etcd has a learner, but Kubernetes has none of its initial objects.
#[test]
#[ignore = "runs in tests/run full"]
fn the_bootstrap_node_loses_power_while_its_api_server_starts() -> Result<()> {
    let fleet = fleet(&["n1", "n2", "n3"])?;
    let operation = begin_three(&fleet)?;
    let n1 = fleet.node("n1")?;
    eventually(FORM, "a learner", || {
        Ok(etcd::members(n1)?.into_iter().find(|m| m.learner))
    })?;
    let markers: serde_json::Value =
        serde_json::from_slice(&n1.read("/var/lib/quorate-agent/marks.json")?)?;
    n1.power_cut()?;
    let finished = markers["finished"].as_str().unwrap_or_default();
    ensure!(
        finished.is_empty(),
        "the learner was added only after the API server was ready"
    );
    n1.boot()?;
    three_are_formed(&fleet, &operation)?;
    for object in ["configmap/kubeadm-config", "daemonset/kube-proxy"] {
        kubernetes::kubectl(n1, &["--namespace", "kube-system", "get", object])?;
    }
    Ok(())
}

/// Starts forming three control planes, and returns the operation's ID.
fn begin_three(fleet: &Fleet) -> Result<String> {
    let three = kubernetes::file(fleet, "prod", &["n1", "n2", "n3"], &[], None)?;
    let path = fleet.write_file("three.yaml", &three)?;
    fleet.quorate(&["apply", "-f", &path, "--yes", "--no-wait"])?;
    fleet.newest_operation()
}

fn three_are_formed(fleet: &Fleet, operation: &str) -> Result<()> {
    fleet.wait_operation(operation, FORM)?;
    ensure_voters(fleet.node("n1")?, &["n1", "n2", "n3"])?;
    all_ready(fleet, &["n1", "n2", "n3"])
}
