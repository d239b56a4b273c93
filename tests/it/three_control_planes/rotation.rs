//! An endpoint moves to another load balancer, and nodes join afterwards.

mod faults;
mod modes;

use crate::support::certificates::{change_certificates, ensure_san};
use crate::support::clusters::behind_load_balancers;
use crate::support::expect::all_ready;
use crate::support::fleets::{CLUSTER, FIVE_NODES, api_on, hosts};
use crate::support::rotation::{ensure_rotated, move_clients};
use crate::support::traffic::{ensure_undisturbed, start_load};
use anyhow::{Context, Result, bail, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::load::Target;
use quorate_tests::product::{Fleet, by_hand, endpoint};
use quorate_tests::{runner::Steps, steps};
use std::time::Duration;

/// Time for a kubelet and kube-proxy to reconnect after being reconfigured.
const RECONNECT: Duration = Duration::from_secs(60);
const JOIN: Duration = Duration::from_secs(180);
const JOIN_LINE: [&str; 4] = ["kubeadm", "token", "create", "--print-join-command"];

pub fn an_endpoint_moves_despite_faults_and_nodes_join_at_the_new_one() -> Steps<Fleet> {
    Steps::on(behind_load_balancers)
        .each(steps![
            faults::rolled_back_from_every_stage,
            faults::both_die_in_every_stage,
            faults::members_are_off,
        ])
        .chain(steps![move_and_join, modes::through_every_mode])
        .with_checkpoints()
}

fn move_and_join(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let from = api_on(fleet, "lb1")?;
    let to = api_on(fleet, "lb2")?;
    let handed_out = n1.ok(JOIN_LINE)?;
    let (access, load) = start_load(fleet, "n1", &from)?;
    // The soak ends by itself once nothing has connected to the old address for a while.
    let operation = endpoint::begin(fleet, CLUSTER, &to, "20s")?;
    move_clients(fleet, &load, &from, &to)?;
    for node in ["w1", "n2", "n3"] {
        moved(fleet.node(node)?, &from, &to, node == "w1")?;
    }
    endpoint::finish(fleet, &operation)?;
    ensure_rotated(fleet, &access, &load, &from, &to)?;
    ensure_san(fleet, &access, "kubernetes.default", true)?;
    load.finish()?;

    join_by_hand(
        fleet,
        &to,
        &handed_out.replace(&from.to_string(), &to.to_string()),
    )?;
    all_ready(fleet, &[&FIVE_NODES[..], &["w3"]].concat())?;
    eventually(RECONNECT, "w3 to request a serving certificate", || {
        only_listed_nodes_are_approved(fleet).map(Some)
    })?;
    // quorate does not manage w3, so later rotations would not update it.
    fleet
        .lab
        .all()
        .iter()
        .filter(|it| it.name() == "w3")
        .try_for_each(Host::down)?;
    kubectl(n1, &["delete", "node", "w3"])?;
    stale_reference_is_repaired(fleet, &from, &to)?;

    let (_, load) = start_load(fleet, "n1", &to)?;
    for (change, served) in [("--add", true), ("--drop", false)] {
        change_certificates(fleet, &["set-names", change, "more.lab"])?;
        ensure_san(fleet, &access, "more.lab", served)?;
    }
    ensure_undisturbed(load)?;
    // By now the coordinator has had the request reviewed.
    only_listed_nodes_are_approved(fleet)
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

/// The nodes in the cluster file have serving certificates, and the request of w3 is not approved. Their own requests prove
/// nothing, because Kubernetes deletes them after an hour, and the saved cluster may be older.
fn only_listed_nodes_are_approved(fleet: &Fleet) -> Result<()> {
    for host in hosts(fleet, &FIVE_NODES)? {
        host.ok([
            "test",
            "-s",
            "/var/lib/kubelet/pki/kubelet-server-current.pem",
        ])?;
    }
    let get = [
        "get",
        "csr",
        "--field-selector=spec.signerName=kubernetes.io/kubelet-serving",
        r#"--output=jsonpath={range .items[?(@.spec.username=="system:node:w3")]}{.metadata.name} {.status}{end}"#,
    ];
    let requests = kubectl(fleet.node("n1")?, &get)?;
    ensure!(
        requests.contains("csr-") && !requests.contains("Approved"),
        "the requests of w3 are {requests:?}"
    );
    Ok(())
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
    by_hand::prepare(&host, &kit::folder()?, by_hand::Role::Worker)?;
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
    host.run_within(JOIN, words)?.or_fail(&line)?;
    let kubelet = host.read_text("/etc/kubernetes/kubelet.conf");
    let kubelet = kubelet.context("w3 has no kubelet.conf")?;
    ensure!(
        kubelet.contains(&endpoint.to_string()),
        "w3 uses another endpoint"
    );
    Ok(())
}
