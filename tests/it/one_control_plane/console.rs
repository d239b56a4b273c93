//! Every action of the web console, in a real browser. The cluster runs on Debian 13 with containerd 2.

use crate::support::expect::{all_ready, ensure_serves, says_nothing_to_do, sign_in};
use crate::support::fleets::{CLUSTER, FORM, SOON};
use crate::support::updates::{UPGRADED, ensure_release};
use anyhow::{Context, Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::apt::{self, Debian};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::product::browser::Browser;
use quorate_tests::product::kubernetes;
use std::path::Path;

fn on_debian_13(folder: &Path) -> Result<Fleet> {
    let nodes = ["n1", "w1", "w2", "w3", "lb1", "lb2"];
    let fleet = Fleet::new(Lab::open_beside_on(Debian::Trixie)?, &nodes)?;
    kubernetes::add_parts(&fleet, folder, &["bin", "images"])?;
    let mut packages = vec!["haproxy", "runc"];
    packages.extend(kit::NODE_PACKAGES.iter().filter(|it| **it != "containerd"));
    fleet.add_artifacts(&fleet.lab.debs(&packages)?)?;
    fleet.add_artifacts(&apt::alone(&[Debian::Forky], &["containerd=2.*"])?)?;
    Ok(fleet)
}

#[test]
#[ignore = "runs in tests/run full"]
fn every_action_runs_from_the_browser() -> Result<()> {
    let folder = kit::before_upgrade()?;
    let fleet = &on_debian_13(&folder)?;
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
    let runtime = n1.ok(["containerd", "--version"])?;
    ensure!(runtime.contains(" 2."), "{runtime}");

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
    let page = || browser.shows("main", "", SOON).unwrap_or_default();
    let state = || browser.shows("#outcome, #health", "", SOON);
    let confirm = |outcome: &str| -> Result<()> {
        browser
            .script("document.querySelector('#confirm button').click()", "")
            .and_then(|_| state())
            .with_context(page)?;
        let ends = |shown: &String| shown.contains(outcome) || shown.contains("failed");
        let shown = eventually(UPGRADED, outcome, || Ok(Some(state()?).filter(ends)))?;
        ensure!(shown.contains(outcome), "{}", page());
        Ok(())
    };
    let cluster = &format!("/clusters/{CLUSTER}");
    let unschedulable = || kubernetes::field(n1, "node/w1", ".spec.unschedulable");

    plan("/nodes/w1", "Drain", &[], "quorate node drain w1")?;
    confirm("done")?;
    ensure!(unschedulable()? == "true");
    plan("/nodes/w1", "Uncordon", &[], "quorate node uncordon w1")?;
    confirm("done")?;
    ensure!(unschedulable()?.is_empty());
    plan("/nodes/w1", "Reboot", &[], "quorate node reboot w1")?;
    confirm("running")?;
    let w1 = fleet.node("w1")?;
    w1.wait_off(FORM)?;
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

    w1.ok(["systemctl", "disable", "kubelet"])?;
    plan(cluster, "Repair", &[], "quorate repair")?;
    confirm("done")?;
    w1.ok(["systemctl", "is-enabled", "kubelet"])?;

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

    let next = kit::next()?;
    let version = kit::version(&next)?;
    kubernetes::add_release(fleet, &next)?;
    plan(cluster, "Upgrade", &[("version", &version)], &version)?;
    confirm("done")?;
    browser.screenshot("operation-upgrade")?;
    ensure_release(fleet, &next)?;
    ensure_serves(fleet, "n1")?;
    let exported = fleet.quorate(&["cluster", "export"])?;
    ensure!(
        exported.contains(&version) && exported.contains(&endpoint("lb2")?),
        "{exported}"
    );
    says_nothing_to_do(&fleet.apply(&exported, FORM)?)?;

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
