//! A Kubernetes cluster whose etcd runs on nodes of its own.

use crate::support::certificates::change_certificates;
use crate::support::expect::{
    all_ready, ensure_apply_fails, ensure_voters, findings, says_nothing_to_do, system_field,
};
use crate::support::fleets::{CLUSTER, FORM, SOON, api_on, edit};
use crate::support::nodes::begin_node_command;
use crate::support::recovery::restore_new_snapshot;
use crate::support::traffic::{finish_without_failures, start_load};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use quorate_tests::{runner::Steps, steps};

const HOSTS: [&str; 8] = ["e1", "e2", "e3", "e4", "n1", "n2", "n3", "lb"];
const FIRST: [&str; 3] = ["e1", "e2", "e3"];
const LATER: [&str; 3] = ["e2", "e3", "e4"];
const MANIFESTS: &str = "/etc/kubernetes/manifests";

pub fn a_cluster_with_external_etcd_through_its_life() -> Steps<Fleet> {
    Steps::on(enrolled_hosts)
        .prepare(steps![form])
        .each(steps![rebuild_member])
        .prepare(steps![replace_etcd_node, replace_control_plane])
        .each(steps![renew, restore_snapshot])
        .with_checkpoints()
}

fn enrolled_hosts() -> Result<Fleet> {
    let fleet = kubernetes::fleet(Lab::open()?, &HOSTS)?;
    fleet.add_artifacts(&fleet.lab.debs(&["etcd-server", "etcd-client"])?)?;
    Ok(fleet)
}

/// Exactly the nodes in `etcd` vote, and the API servers and kubeadm-config list exactly them.
fn ensure_topology(fleet: &Fleet, etcd: &[&str], control_planes: &[&str]) -> Result<()> {
    ensure_voters(fleet.node("e2")?, etcd)?;
    let url = |name: &&str| anyhow::Ok(format!("https://{}:2379", fleet.node(name)?.ip()));
    let mut urls = etcd.iter().map(url).collect::<Result<Vec<_>>>()?;
    urls.sort();
    for name in control_planes {
        let host = fleet.node(name)?;
        let manifest = host.ok(["cat", &format!("{MANIFESTS}/kube-apiserver.yaml")])?;
        let flag = format!("--etcd-servers={}\n", urls.join(","));
        ensure!(manifest.contains(&flag), "{name} lacks {flag}{manifest}");
        let pods = host.ok(["ls", MANIFESTS])?;
        ensure!(!pods.contains("etcd"), "{name} runs {pods}");
    }
    let read = || system_field(fleet.node("n2")?, "configmap/kubeadm-config", ".data").map(Some);
    let config = eventually(SOON, "kubeadm-config", read)?;
    for name in ["e1", "e2", "e3", "e4"] {
        let listed = config.contains(&url(&name)?);
        ensure!(listed == etcd.contains(&name), "{name}: {config}");
    }
    all_ready(fleet, control_planes)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

fn form(fleet: &Fleet) -> Result<()> {
    let mut text = kubernetes::file(fleet, CLUSTER, &["n1", "n2"], &[], Some("lb"))?
        .replace("[control-plane]", "[control-plane, worker]");
    for name in FIRST {
        let address = fleet.node(name)?.ip();
        text += &format!("  - {{name: {name}, address: {address}, roles: [etcd]}}\n");
    }
    // Debian 12 has etcd 3.4.
    ensure_apply_fails(fleet, &text, &["too old for Kubernetes"])?;
    let text = text.replacen("UniqueMac", "UniqueMac, ExternalEtcdVersion", 1);
    fleet.apply(&text, FORM)?;
    ensure_topology(fleet, &FIRST, &["n1", "n2"])?;
    let findings = findings(fleet)?;
    ensure!(findings.iter().any(|it| it["name"] == "ApiServer"));
    // Nothing listens behind the frontend `web`.
    let mut fatal = findings.iter().filter(|it| it["severity"] == "fatal");
    let unexpected = fatal.find(|it| it["name"] != "Backends-web");
    ensure!(unexpected.is_none(), "{unexpected:?}");
    says_nothing_to_do(&fleet.apply(&text, FORM)?)
}

/// Like an upgrade, the change of containerd passes the etcd nodes by.
fn rebuild_member(fleet: &Fleet) -> Result<()> {
    fleet.write_file("empty.toml", "version = 2\n")?;
    let drop_in = "containerd: {dropIns: {empty: empty.toml}, ";
    fleet.apply(&edit(&fleet.applied()?, "containerd: {", drop_in)?, FORM)?;
    fleet.succeeds(&["repair", "--rebuild-member", "e3", "--yes"], FORM)?;
    let kept = "/var/lib/etcd/quorate/quorate-discarded/snap/db";
    fleet.node("e3")?.ok(["test", "-s", kept])?;
    ensure_topology(fleet, &FIRST, &["n1", "n2"])
}

/// Replaces a node while a client writes through the load balancer. The load is light, because eight hosts share two cores.
fn replace(fleet: &Fleet, old: &str, new: &str) -> Result<()> {
    let (_, load) = start_load(fleet, "n2", &api_on(fleet, "lb")?)?;
    let address = fleet.node(new)?.ip().to_string();
    let operation = begin_node_command(fleet, &["replace", old, new, "--address", &address])?;
    fleet.wait_operation(&operation, FORM)?;
    finish_without_failures(load)
}

fn replace_etcd_node(fleet: &Fleet) -> Result<()> {
    replace(fleet, "e1", "e4")?;
    ensure_topology(fleet, &LATER, &["n1", "n2"])
}

fn replace_control_plane(fleet: &Fleet) -> Result<()> {
    replace(fleet, "n1", "n3")?;
    ensure_topology(fleet, &LATER, &["n2", "n3"])
}

fn renew(fleet: &Fleet) -> Result<()> {
    let files = [
        ("e2", "/etc/quorate/etcd/pki/server.crt"),
        ("n2", "/etc/kubernetes/pki/apiserver-etcd-client.crt"),
    ];
    let read = |(name, file): (&str, &str)| fleet.node(name)?.ok(["cat", file]);
    let before = files.into_iter().map(read).collect::<Result<Vec<_>>>()?;
    change_certificates(fleet, &["renew"])?;
    for (file, before) in files.into_iter().zip(before) {
        ensure!(read(file)? != before, "{file:?} was not renewed");
    }
    ensure_topology(fleet, &LATER, &["n2", "n3"])
}

fn restore_snapshot(fleet: &Fleet) -> Result<()> {
    restore_new_snapshot(fleet, "n2", &LATER)?;
    ensure_topology(fleet, &LATER, &["n2", "n3"])
}
