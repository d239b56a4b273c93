//! The web console in a real browser.

use crate::kubernetes::{FORM, all_ready};
use crate::rollout::UPGRADED;
use crate::rotation::CLUSTER;
use crate::support_bundle;
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::browser::Browser;
use quorate_tests::product::kubernetes::{self, kubectl};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(90);

fn sign_in(fleet: &Fleet, browser: &Browser, context: &[&str], role: &str) -> Result<()> {
    browser.open(&fleet.quorate(&[context, &["console"]].concat())?)?;
    browser.shows("header", role, SOON).map(drop)
}

/// Starts with a healthy cluster of n1, n2 and n3, with the coordinator on n1. Leaves it without a quorum and without a coordinator.
pub fn follows_a_cluster(fleet: &Fleet) -> Result<()> {
    fleet.add_agent_package()?;
    let browser = &Browser::start(&fleet.lab)?;
    sign_in(fleet, browser, &[], "admin")?;
    browser.click(CLUSTER)?;
    browser.shows(".drawing", "etcd leader", SOON)?;
    add_worker(fleet, browser, &fleet.lab.host("w1")?).context("adding a node")?;
    downloads(fleet, browser).context("downloads")?;

    browser.screenshot("cluster")?;
    fleet.node("n3")?.power_cut()?;
    browser.shows(".drawing [href='/nodes/n3']", "not connected", SOON)?;
    browser.shows("#health", "degraded", SOON)?;
    browser.shows("#checks", "cannot reach the agent of n3", SOON)?;
    browser.screenshot("cluster-degraded")?;

    viewer_is_refused(fleet, browser).context("as a viewer")?;
    support_bundle::without_the_api(fleet).context("the support bundle")?;
    browser.shows(".drawing [href='/nodes/w1']", "unknown", SOON)?;
    browser.screenshot("cluster-down")?;
    fleet
        .coordinator
        .ok(["systemctl", "stop", "quorate-coordinator"])?;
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
    browser.shows("[role=status]", "4 connected", SOON)?;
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
    fleet.quorate(&[
        "user",
        "create",
        "vera",
        "--role",
        "viewer",
        "-o",
        "/root/vera.yaml",
    ])?;
    sign_in(fleet, browser, &["--context", "/root/vera.yaml"], "viewer")?;
    let operation = fleet.newest_operation()?;
    browser.open("/actions/drain?node=w1")?;
    browser.shows("#confirm", "may see the plan, but not start it", SOON)?;
    browser.script("document.getElementById('confirm').submit()", "")?;
    browser.shows("main", "our role does not allow this", SOON)?;
    browser.screenshot("refused")?;
    ensure!(
        fleet.newest_operation()? == operation,
        "an operation has started"
    );
    browser.open(&format!("/clusters/{CLUSTER}"))
}

#[test]
#[ignore = "runs in tests/run full"]
fn every_action_runs_from_the_browser() -> Result<()> {
    let folder = kit::before_upgrade()?;
    let fleet = &kubernetes::fleet_of(
        Lab::open()?,
        &["n1", "w1", "w2", "w3", "lb1", "lb2"],
        &folder,
    )?;
    let browser = &Browser::start(&fleet.lab)?;
    sign_in(fleet, browser, &[], "admin")?;
    browser.shows("main", "No clusters yet", SOON)?;
    browser.screenshot("clusters-empty")?;
    let (n1, endpoint) = (fleet.node("n1")?, |name| {
        fleet.node(name).map(|it| format!("{}:8443", it.ip()))
    });
    let text = kubernetes::file_at(
        fleet,
        CLUSTER,
        Some(&endpoint("lb1")?),
        &["n1"],
        &["w1", "w2"],
        &["lb1", "lb2"],
    )?;
    fleet.apply(&kubernetes::with_version(&text, &folder)?, FORM)?;
    all_ready(fleet, &["n1", "w1", "w2"])?;

    let plan = |page: &str, button: &str, fields: &[(&str, &str)], command: &str| {
        browser.open(page)?;
        browser.click(button)?;
        for (name, text) in fields {
            browser.fill(name, text)?;
        }
        if !fields.is_empty() {
            browser.script("document.getElementById('options').submit()", "")?;
        }
        browser.shows("#command", command, SOON)?;
        browser.screenshot(&format!("plan-{}", button.replace(' ', "-")))
    };
    let confirm = |outcome: &str| {
        browser
            .script("document.querySelector('#confirm button').click()", "")
            .with_context(|| browser.shows("main", "", SOON).unwrap_or_default())?;
        browser
            .shows("#outcome, #health", outcome, UPGRADED)
            .map(drop)
    };
    let cluster = &format!("/clusters/{CLUSTER}");
    let unschedulable = || {
        kubectl(
            n1,
            &[
                "get",
                "node",
                "w1",
                "--output=jsonpath={.spec.unschedulable}",
            ],
        )
    };

    plan("/nodes/w1", "Drain", &[], "quorate node drain w1")?;
    confirm("done")?;
    ensure!(unschedulable()? == "true");
    plan("/nodes/w1", "Uncordon", &[], "quorate node uncordon w1")?;
    confirm("done")?;
    ensure!(unschedulable()?.is_empty());
    plan("/nodes/w1", "Reboot", &[], "quorate node reboot w1")?;
    confirm("running")?;
    let w1 = fleet.node("w1")?;
    eventually(
        FORM,
        "w1 to power off",
        || Ok((!w1.running()).then_some(())),
    )?;
    browser.screenshot("operation-running")?;
    w1.boot()?;
    browser.shows("#outcome", "done", FORM)?;
    plan(
        "/nodes/w2",
        "Replace",
        &[("successor", "w3")],
        "quorate node replace w2 w3",
    )?;
    confirm("done")?;
    all_ready(fleet, &["n1", "w1", "w3"])?;

    fleet.stop_agent_and_cut_power(fleet.node("w3")?)?;
    plan("/nodes/w3", "Remove", &[], "quorate node remove w3")?;
    browser.click("The machine is permanently down")?;
    browser.click("Update the plan")?;
    browser.fill("typed", "w3")?;
    confirm("done")?;
    all_ready(fleet, &["n1", "w1"])?;

    plan(cluster, "Take one", &[], "quorate snapshot create")?;
    confirm("")?;
    browser.shows("#snapshots", "on n1", SOON)?;
    plan(
        cluster,
        "Rotate",
        &[("to", &endpoint("lb2")?), ("soak", "0")],
        "quorate endpoint rotate",
    )?;
    confirm("done")?;
    plan(cluster, "Renew", &[], "quorate certificates renew")?;
    confirm("done")?;

    let next = kit::next()?.context("there is no Kubernetes to upgrade to")?;
    let version = kit::version(&next)?;
    kubernetes::add_release(fleet, &next)?;
    plan(cluster, "Upgrade", &[("version", &version)], &version)?;
    confirm("done")?;
    browser.screenshot("operation-upgrade")?;
    ensure!(
        kubectl(n1, &["get", "nodes", "--no-headers"])?
            .lines()
            .all(|it| it.ends_with(&version))
    );
    let exported = fleet.quorate(&["cluster", "export"])?;
    ensure!(
        exported.contains(&version) && exported.contains(&endpoint("lb2")?),
        "{exported}"
    );
    crate::formation::says_nothing_to_do(&fleet.apply(&exported, FORM)?)?;

    // A reboot waits until the test boots the machine again.
    fleet.quorate(&["node", "reboot", "w1", "--yes", "--no-wait"])?;
    plan(
        &format!("/operations/{}", fleet.newest_operation()?),
        "Cancel",
        &[],
        "quorate operation cancel",
    )?;
    confirm("cancelled")?;
    for page in ["nodes", "operations", "audit"] {
        browser.open(&format!("/{page}"))?;
        browser.screenshot(page)?;
    }
    browser.ensure_no_errors()
}
