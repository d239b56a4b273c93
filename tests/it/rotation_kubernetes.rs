//! Endpoint rotation with Kubernetes: kubelets, kube-proxy, kubeconfigs, and nodes that join afterwards.

use crate::certificates;
use crate::formation::ensure_voters;
use crate::kubernetes::{FORM, all_ready, fleet};
use crate::rotation::{ANSWERED, SOME, move_clients, names, rotate};
use crate::rotation_faults::{Fixture, survives_faults};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::load::{Access, Load, Target, ensure_no_failures, serves_as};
use quorate_tests::product::{Fleet, by_hand, endpoint, kubernetes};
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

const CLUSTER: &str = "prod";
const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];
const BALANCERS: [&str; 2] = ["lb1", "lb2"];
/// Time for a kubelet and kube-proxy to reconnect after being reconfigured.
const RECONNECT: Duration = Duration::from_secs(60);
const JOIN: Duration = Duration::from_secs(180);
const JOIN_LINE: [&str; 4] = ["kubeadm", "token", "create", "--print-join-command"];

#[test]
#[ignore = "runs in tests/run full"]
fn a_control_plane_moves_behind_load_balancers() -> Result<()> {
    let fleet = fleet(&["n1", "n2", "n3", "w1", "w2", "lb1", "lb2"])?;
    let (n1, w1) = (fleet.node("n1")?, fleet.node("w1")?);
    let target = |name: &str| anyhow::Ok(Target::ip(fleet.node(name)?, 6443));
    let (own, lb1, lb2) = (target("n1")?, target("lb1")?, target("lb2")?);
    let file = |endpoint: &Target, workers: &[&str], balancers: &[&str]| {
        kubernetes::file_at(
            &fleet,
            CLUSTER,
            Some(&endpoint.to_string()),
            &MEMBERS,
            workers,
            balancers,
        )
    };
    fleet.apply(&file(&own, &["w1"], &[])?, FORM)?;
    all_ready(&fleet, &["n1", "n2", "n3", "w1"])?;
    let handed_out = n1.ok(JOIN_LINE)?;
    let access = Access::kubernetes(n1)?;
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(&own))?;
    // With more handshakes or requests, two cores do not answer all of them in time, whether the endpoint moves or not.
    load.handshake_every(10.try_into()?);
    fleet.apply(&file(&own, &["w1"], &BALANCERS)?, FORM)?;

    for (from, to) in [(&own, &lb1), (&lb1, &lb2)] {
        println!("{from} -> {to}");
        let operation = endpoint::begin(&fleet, CLUSTER, to, endpoint::HELD)?;
        move_clients(&fleet, &load, from, to)?;
        for node in ["w1", "n2", "n3"] {
            moved(fleet.node(node)?, from, to, node == "w1")?;
        }
        endpoint::change(&fleet, CLUSTER, &["drop"])?;
        endpoint::finish(&fleet, &operation)?;
        endpoint::wait_converged(&fleet, CLUSTER, to)?;
        names(&fleet, &access, to, from)?;
        serves_default_service_name(&fleet, &access)?;
        let kubelet = w1.read_text("/etc/kubernetes/kubelet.conf")?;
        ensure!(
            kubelet.contains(&format!("server: https://{to}")),
            "w1's kubelet.conf"
        );
        load.answered(SOME, ANSWERED)?;
        println!("{from} -> {to}: {}", load.counts());
        ensure_no_failures(&load.counts(), SOME)?;
    }
    let counts = load.finish()?;
    println!("{counts}");
    ensure_no_failures(&counts, SOME)?;
    ensure_voters(n1, &MEMBERS)?;

    // Renewal also works for the certificates that kubeadm created.
    let before = certificates::serials(&fleet, CLUSTER)?;
    certificates::change(&fleet, &["renew"])?;
    certificates::ensure_all_renewed(&before, &certificates::serials(&fleet, CLUSTER)?)?;
    all_ready(&fleet, &["n1", "n2", "n3", "w1"])?;

    // Nodes that join now get the new endpoint, both from quorate and from kubeadm.
    fleet.apply(&file(&lb2, &["w1", "w2"], &BALANCERS)?, FORM)?;
    let reissued = handed_out.replace(&own.to_string(), &lb2.to_string());
    join_by_hand(&fleet, &lb2, &reissued)?;
    all_ready(&fleet, &["n1", "n2", "n3", "w1", "w2", "w3"])?;
    approved(n1, &["n1", "n2", "n3", "w1", "w2"])?;
    // quorate does not manage w3, so later rotations would not update it.
    kubernetes::kubectl(n1, &["delete", "node", "w3"])?;
    stale_reference_is_repaired(&fleet, &lb1, &lb2)?;
    from_name_to_name(&fleet, &access, &lb2)
}

fn stale_reference_is_repaired(fleet: &Fleet, old: &Target, now: &Target) -> Result<()> {
    const FILE: &str = "/etc/kubernetes/kubelet.conf";
    let w1 = fleet.node("w1")?;
    let right = w1.read_text(FILE)?;
    w1.write(
        FILE,
        right.replace(&now.to_string(), &old.to_string()),
        0o600,
    )?;
    eventually(RECONNECT, "the stale kubeconfig to be detected", || {
        Ok(endpoint::is_converged(&endpoint::show(fleet, CLUSTER)?, now).err())
    })?;
    endpoint::change(fleet, CLUSTER, &["repair"])?;
    ensure!(w1.read_text(FILE)? == right, "w1's kubelet.conf");
    Ok(())
}

fn from_name_to_name(fleet: &Fleet, access: &Access, from: &Target) -> Result<()> {
    let one = Target::name("one.lab", 7443, fleet.node("lb1")?);
    let two = Target::name("two.lab", 8443, fleet.node("lb2")?);
    let load = Load::start(&fleet.lab, access.clone(), std::slice::from_ref(from))?;
    for (from, to) in [(from, &one), (&one, &two)] {
        fleet.lab.alias(&to.host, &[to.at])?;
        rotate(fleet, access, &load, from, to)?;
    }
    let at = SocketAddr::from((fleet.node("n3")?.ip(), access.port()));
    for (change, served) in [("--add", true), ("--drop", false)] {
        certificates::change(fleet, &["set-names", change, "more.lab"])?;
        ensure!(
            serves_as(&fleet.lab, access, at, "more.lab")? == served,
            "{change}"
        );
    }
    ensure_no_failures(&load.finish()?, SOME)
}

/// The cases of [`crate::rotation_faults`] with Kubernetes, and a rotation to a DNS name with another port.
#[test]
#[ignore = "runs in tests/run full"]
fn a_kubernetes_rotation_survives_faults() -> Result<()> {
    let fleet = fleet(&["n1", "n2", "n3", "w1", "lb1", "lb2"])?;
    let target = |name: &str| anyhow::Ok(Target::ip(fleet.node(name)?, 6443));
    let (one, two) = (target("lb1")?, target("lb2")?);
    let at = Some(one.to_string());
    let file = kubernetes::file_at(
        &fleet,
        CLUSTER,
        at.as_deref(),
        &MEMBERS,
        &["w1"],
        &BALANCERS,
    )?;
    fleet.apply(&file, FORM)?;
    let all = ["n1", "n2", "n3", "w1"];
    all_ready(&fleet, &all)?;
    let access = Access::kubernetes(fleet.node("n1")?)?;
    let fixture = Fixture {
        access,
        one,
        two,
        fleet,
    };
    survives_faults(&fixture)?;

    let fleet = &fixture.fleet;
    let name = Target::name("api.lab", 7443, fleet.node("lb2")?);
    fleet.lab.alias(&name.host, &[name.at])?;
    let load = Load::start(
        &fleet.lab,
        fixture.access.clone(),
        std::slice::from_ref(&fixture.one),
    )?;
    rotate(fleet, &fixture.access, &load, &fixture.one, &name)?;
    ensure_no_failures(&load.finish()?, SOME)?;
    all_ready(fleet, &all)
}

fn serves_default_service_name(fleet: &Fleet, access: &Access) -> Result<()> {
    for member in MEMBERS {
        let member = fleet.node(member)?;
        let at = SocketAddr::from((member.ip(), access.port()));
        ensure!(
            serves_as(&fleet.lab, access, at, "kubernetes.default")?,
            "{member}"
        );
    }
    Ok(())
}

/// Kubelet serving CSRs are approved for the nodes in the cluster file, and for no others.
fn approved(n1: &Host, nodes: &[&str]) -> Result<()> {
    eventually(RECONNECT, "serving certificates", || {
        let text = kubernetes::kubectl(n1, &["get", "csr", "-o", "json"])?;
        let list: Value = serde_json::from_str(&text)?;
        let items = list["items"].as_array().context("no items")?;
        let issued: BTreeSet<&str> = items
            .iter()
            .filter(|one| one["spec"]["signerName"] == "kubernetes.io/kubelet-serving")
            .filter(|one| one["status"]["certificate"].is_string())
            .filter_map(|one| {
                one["spec"]["username"]
                    .as_str()?
                    .strip_prefix("system:node:")
            })
            .collect();
        ensure!(
            issued.iter().copied().eq(nodes.iter().copied()),
            "{issued:?}"
        );
        Ok(Some(()))
    })
}

/// Waits until the node's components connect only to the new address. A control plane's kubelet uses its own API
/// server.
fn moved(node: &Host, from: &Target, to: &Target, kubelet: bool) -> Result<()> {
    let mut wanted = vec!["kube-proxy"];
    wanted.extend(kubelet.then_some("kubelet"));
    eventually(RECONNECT, &format!("{node} to connect to {to}"), || {
        let now = callers(node, to)?;
        let missing = wanted.iter().find(|program| !now.contains(**program));
        if let Some(program) = missing {
            bail!("{program} is not connected: {now}");
        }
        let before = callers(node, from)?;
        let left = wanted.iter().find(|program| before.contains(**program));
        if let Some(program) = left {
            bail!("{program} is still connected to {from}: {before}");
        }
        Ok(Some(()))
    })
}

fn callers(node: &Host, target: &Target) -> Result<String> {
    let to = format!("{}:{}", target.at, target.port);
    node.ok(["ss", "-Htnp", "state", "established", "dst", &to])
}

/// Joins a fresh machine with the command that kubeadm prints.
fn join_by_hand(fleet: &Fleet, endpoint: &Target, reissued: &str) -> Result<()> {
    let host = fleet.lab.host("w3")?;
    by_hand::prepare(&host, &quorate_tests::kit::folder()?, by_hand::Role::Worker)?;
    let shown = endpoint::show(fleet, CLUSTER)?.to_string();
    ensure!(
        shown.contains(&format!("kubeadm join {endpoint}")),
        "{shown}"
    );
    // The preflight phase discovers the cluster, verifies it and reads its configuration.
    let trial = [
        "kubeadm",
        "join",
        "phase",
        "preflight",
        "--ignore-preflight-errors=SystemVerification",
    ];
    host.ok(trial.into_iter().chain(reissued.split_whitespace().skip(2)))?;
    let line = fleet.node("n1")?.ok(JOIN_LINE)?;
    ensure!(
        line.contains(&endpoint.to_string()),
        "it names another endpoint: {line}"
    );
    let mut words: Vec<&str> = line.split_whitespace().collect();
    words.push("--ignore-preflight-errors=SystemVerification");
    let joined = host.run_within(JOIN, words)?;
    ensure!(
        joined.success(),
        "{line}: {}{}",
        joined.stdout,
        joined.stderr
    );
    let kubelet = host.read_text("/etc/kubernetes/kubelet.conf");
    let kubelet = kubelet.context("w3 has no kubelet.conf")?;
    ensure!(
        kubelet.contains(&endpoint.to_string()),
        "w3 uses another endpoint"
    );
    Ok(())
}
