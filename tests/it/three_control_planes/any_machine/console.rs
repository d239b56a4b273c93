//! The web console follows a cluster, in a real browser.

use super::support_bundle;
use crate::support::expect::sign_in;
use crate::support::fleets::{CLUSTER, FORM, create_user};
use crate::support::production::{LEASE_HOLDERS, Production, WITHDRAWAL};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::browser::Browser;
use quorate_tests::product::kubernetes::kubectl;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(90);

/// The cluster gains a worker, loses a machine, its quorum and its coordinators, and then returns to what it was.
pub fn follows_a_cluster(cluster: &mut Production) -> Result<()> {
    // The leader is on a machine that stays, because other steps test the loss of a leader.
    eventually(SOON, "n1 to lead the coordinators", || {
        let leader = cluster.leader()?;
        if leader.name() != "n1" {
            leader.ok(["systemctl", "restart", "quorate-coordinator"])?;
        }
        Ok((leader.name() == "n1").then_some(()))
    })?;
    cluster.healthy()?;
    cluster.fleet.nodes.push(cluster.fleet.lab.host("w1")?);
    follow(cluster)?;
    coordinators(cluster, "start")?;
    support_bundle::undo(&cluster.fleet)?;
    cluster.node("n3")?.boot()?;
    cluster.healthy()?;
    cluster.remove_worker("w1")
}

/// The console is at the virtual IP, so it answers for as long as one of those that are left runs.
fn coordinators(cluster: &Production, verb: &str) -> Result<()> {
    for name in ["n1", "n2"] {
        let host = cluster.node(name)?;
        host.ok(["systemctl", verb, "quorate-coordinator"])?;
    }
    Ok(())
}

fn follow(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    fleet.add_agent_package()?;
    let browser = &Browser::start(&fleet.lab)?;
    sign_in(fleet, browser, &[], "admin")?;
    browser.click(CLUSTER)?;
    browser.shows(".drawing", "etcd leader", SOON)?;
    browser.shows("#backups", "Newest", SOON)?;
    add_worker(fleet, browser, fleet.node("w1")?).context("adding a node")?;
    downloads(fleet, browser).context("downloads")?;

    browser.screenshot("cluster")?;
    cluster.may_restart(&["n3"], "it is lost");
    cluster.may_fail_visits(WITHDRAWAL, "n3 is lost");
    fleet.node("n3")?.power_cut()?;
    browser.shows(".drawing [href='/nodes/n3']", "not connected", SOON)?;
    browser.shows("#health", "degraded", SOON)?;
    // Until the session of n3 has timed out, its agent is still asked. The page repeats its checks only after a minute.
    eventually(SOON, "the checks to name the agent of n3", || {
        let shown = browser.shows("#checks", "n3", SOON)?;
        let texts = ["cannot reach the agent of n3", "n3 did not answer check"];
        ensure!(texts.iter().any(|text| shown.contains(text)), "{shown}");
        Ok(Some(()))
    })?;
    browser.screenshot("cluster-degraded")?;

    viewer_is_refused(fleet, browser).context("as a viewer")?;
    cluster.may_restart(&["/etcd-", "kube-apiserver"], "etcd loses its quorum");
    cluster.may_restart(&LEASE_HOLDERS, "their API server is away");
    support_bundle::without_the_api(fleet).context("the support bundle")?;
    browser.shows(".drawing [href='/nodes/w1']", "unknown", SOON)?;
    browser.screenshot("cluster-down")?;
    coordinators(cluster, "stop")?;
    let shown = browser.shows("body", "No connection", SOON)?;
    ensure!(
        !shown.contains("etcd"),
        "the last state is still shown: {shown}"
    );
    browser.screenshot("offline")?;
    browser.ensure_no_errors()
}

fn add_worker(fleet: &Fleet, browser: &Browser, host: &Host) -> Result<()> {
    browser.click("Add node")?;
    browser.click("Worker")?;
    browser.fill("zone", "a")?;
    browser.screenshot("add-node")?;
    browser.click("Create the line")?;
    browser.click("Copy")?;
    browser.shows("[data-copy]", "Copied", SOON)?;
    let line = browser.clipboard()?;
    browser.shows("#joins", "waiting for a machine", SOON)?;
    browser.screenshot("add-node-line")?;
    host.ok(["sh", "-c", &line])?;
    browser.shows("#joins", host.name(), SOON)?;
    browser.shows("#joins .state.good", "ready", FORM)?;
    kubectl(
        fleet.node("n1")?,
        &[
            "wait",
            "--for=condition=Ready",
            "--timeout=5s",
            "node",
            host.name(),
        ],
    )?;
    browser.click("Nodes")?;
    // Each coordinator has a second agent for its etcd member.
    browser.shows("[role=status]", "7 connected", SOON)?;
    browser.fill("name", "W")?;
    browser.shows("[role=status]", "1 connected", SOON)?;
    browser.click(host.name())?;
    browser.click("kubelet")?;
    browser.shows("#log", "Started kubelet", SOON)?;
    browser.screenshot("node")?;
    browser.click(CLUSTER)
}

fn downloads(fleet: &Fleet, browser: &Browser) -> Result<()> {
    let n1 = fleet.node("n1")?;
    browser.click("Kubeconfig")?;
    n1.write(
        "/root/downloaded.conf",
        browser.downloaded(".kubeconfig")?,
        0o600,
    )?;
    n1.ok([
        "kubectl",
        "--kubeconfig=/root/downloaded.conf",
        "get",
        "nodes",
    ])?;
    browser.click("Support bundle")?;
    n1.write(
        "/root/downloaded.tar.gz",
        browser.downloaded(".tar.gz")?,
        0o600,
    )?;
    let pods = n1.ok([
        "tar",
        "-xOf",
        "/root/downloaded.tar.gz",
        "support-bundle/nodes/n2/kubernetes/pods.txt",
    ])?;
    ensure!(pods.contains("kube-apiserver-n3"), "{pods}");
    Ok(())
}

fn viewer_is_refused(fleet: &Fleet, browser: &Browser) -> Result<()> {
    let context = create_user(fleet, "vera", "viewer")?;
    sign_in(fleet, browser, &["--context", &context], "viewer")?;
    let operation = fleet.newest_operation()?;
    browser.open("/actions/drain?node=w1")?;
    browser.shows("#confirm", "may see the plan, but not start it", SOON)?;
    browser.script("document.getElementById('confirm').requestSubmit()", "")?;
    browser.shows("main", "our role does not allow this", SOON)?;
    browser.screenshot("refused")?;
    ensure!(
        fleet.newest_operation()? == operation,
        "an operation has started"
    );
    browser.open(&format!("/clusters/{CLUSTER}"))
}
