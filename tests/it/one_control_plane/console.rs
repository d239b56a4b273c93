//! Every action of the web console, in a real browser. The cluster runs on Debian 13 with containerd 2.

use crate::support::clusters::on_debian_13;
use crate::support::expect::{all_ready, ensure_serves, says_nothing_to_do, sign_in};
use crate::support::fleets::{CLUSTER, FORM, SOON};
use crate::support::updates::{UPGRADED, ensure_release};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::apt::Debian;
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::product::{Fleet, kubernetes};
use quorate_tests::runner::{Steps, Subject};
use quorate_tests::{kit, steps};
use std::borrow::Borrow;

/// A browser that is signed in as an admin. A step fails if a page has logged an error.
pub struct Console {
    browser: Browser,
    fleet: Fleet,
}

impl Borrow<Fleet> for Console {
    fn borrow(&self) -> &Fleet {
        &self.fleet
    }
}

impl Subject for Console {
    fn on(fleet: Fleet) -> Result<Self> {
        let browser = Browser::start(&fleet.lab)?;
        sign_in(&fleet, &browser, &[], "admin")?;
        Ok(Console { browser, fleet })
    }

    fn run(&mut self, step: fn(&mut Self) -> Result<()>) -> Result<()> {
        step(self)?;
        self.browser.ensure_no_errors()
    }
}

impl Console {
    /// Clicks the button on the page, fills in its options, and waits for a plan that shows the command.
    fn plan(&self, page: &str, button: &str, fields: &[(&str, &str)], command: &str) -> Result<()> {
        let browser = &self.browser;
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
    }

    /// Confirms the plan, and waits until the page shows the outcome.
    fn confirm(&self, outcome: &str) -> Result<()> {
        let browser = &self.browser;
        let page = || browser.shows("main", "", SOON).unwrap_or_default();
        let state = || browser.shows("#outcome, #health", "", SOON);
        browser
            .script("document.querySelector('#confirm button').click()", "")
            .and_then(|_| state())
            .with_context(page)?;
        let ends = |shown: &String| shown.contains(outcome) || shown.contains("failed");
        let shown = eventually(UPGRADED, outcome, || Ok(Some(state()?).filter(ends)))?;
        ensure!(shown.contains(outcome), "{}", page());
        Ok(())
    }
}

pub fn a_new_coordinator_shows_no_clusters() -> Result<()> {
    let fleet = Fleet::new(Lab::open_on(Debian::Trixie)?, &["n1"])?;
    let console = Console::on(fleet)?;
    console.browser.shows("main", "No clusters yet", SOON)?;
    console.browser.screenshot("clusters-empty")?;
    an_unanswered_part_is_fetched_again(&console)?;
    console.browser.ensure_no_errors()
}

/// The part has no interval, like a node's log.
fn an_unanswered_part_is_fetched_again(Console { browser, fleet }: &Console) -> Result<()> {
    let control = |verb| (fleet.coordinator).ok(["systemctl", verb, "quorate-coordinator"]);
    let add_part = r#"document.body.insertAdjacentHTML("beforeend", '<div id="part" data-source="/operations"></div>')"#;
    control("stop")?;
    browser.script(add_part, "")?;
    browser.shows("#part", "did not answer", SOON)?;
    control("start")?;
    browser.shows("#part", "No operations yet", SOON).map(drop)
}

pub fn every_action_runs_from_the_browser() -> Steps<Console> {
    Steps::on(|| Console::on(on_debian_13()?))
        .each(steps![
            the_runtime_is_containerd_2,
            drains_and_uncordons_a_node,
            reboots_a_node,
        ])
        .chain(steps![replaces_a_node, removes_a_dead_node])
        .each(steps![
            repairs_a_node,
            takes_a_snapshot,
            rotates_the_endpoint,
            renews_the_certificates,
            upgrades_kubernetes,
            cancels_an_operation,
            opens_the_lists,
        ])
        .with_checkpoints()
}

fn cluster_page() -> String {
    format!("/clusters/{CLUSTER}")
}

fn second_endpoint(fleet: &Fleet) -> Result<String> {
    Ok(format!("{}:8443", fleet.node("lb2")?.ip()))
}

fn export(fleet: &Fleet) -> Result<String> {
    fleet.quorate(&["cluster", "export"])
}

fn the_runtime_is_containerd_2(console: &Console) -> Result<()> {
    let runtime = console.fleet.node("n1")?.ok(["containerd", "--version"])?;
    ensure!(runtime.contains(" 2."), "{runtime}");
    Ok(())
}

fn drains_and_uncordons_a_node(console: &Console) -> Result<()> {
    let n1 = console.fleet.node("n1")?;
    let unschedulable = || kubernetes::field(n1, "node/w1", ".spec.unschedulable");
    console.plan("/nodes/w1", "Drain", &[], "quorate node drain w1")?;
    console.confirm("done")?;
    ensure!(unschedulable()? == "true");
    console.plan("/nodes/w1", "Uncordon", &[], "quorate node uncordon w1")?;
    console.confirm("done")?;
    ensure!(unschedulable()?.is_empty());
    Ok(())
}

fn reboots_a_node(console: &Console) -> Result<()> {
    console.plan("/nodes/w1", "Reboot", &[], "quorate node reboot w1")?;
    console.confirm("running")?;
    let w1 = console.fleet.node("w1")?;
    w1.wait_off(FORM)?;
    console.browser.screenshot("operation-running")?;
    w1.boot()?;
    console.browser.shows("#outcome", "done", FORM).map(drop)
}

fn replaces_a_node(console: &Console) -> Result<()> {
    let fields = [("successor", "w3")];
    console.plan(
        "/nodes/w2",
        "Replace",
        &fields,
        "quorate node replace w2 w3",
    )?;
    console.confirm("done")?;
    all_ready(&console.fleet, &["n1", "w1", "w3"])
}

fn removes_a_dead_node(console: &Console) -> Result<()> {
    let Console { browser, fleet } = console;
    fleet.stop_agent_and_cut_power(fleet.node("w3")?)?;
    console.plan("/nodes/w3", "Remove", &[], "quorate node remove w3")?;
    browser.click("The machine is permanently down")?;
    browser.click("Update the plan")?;
    browser.fill("typed", "w3")?;
    console.confirm("done")?;
    all_ready(fleet, &["n1", "w1"])
}

fn repairs_a_node(console: &Console) -> Result<()> {
    let w1 = console.fleet.node("w1")?;
    w1.ok(["systemctl", "disable", "kubelet"])?;
    console.plan(&cluster_page(), "Repair", &[], "quorate repair")?;
    console.confirm("done")?;
    w1.ok(["systemctl", "is-enabled", "kubelet"]).map(drop)
}

fn takes_a_snapshot(console: &Console) -> Result<()> {
    console.plan(&cluster_page(), "Take one", &[], "quorate snapshot create")?;
    console.confirm("")?;
    console.browser.shows("#snapshots", "on n1", SOON).map(drop)
}

fn rotates_the_endpoint(console: &Console) -> Result<()> {
    let endpoint = second_endpoint(&console.fleet)?;
    let fields = [("to", endpoint.as_str()), ("soak", "0")];
    console.plan(
        &cluster_page(),
        "Rotate",
        &fields,
        "quorate endpoint rotate",
    )?;
    console.confirm("done")?;
    let exported = export(&console.fleet)?;
    ensure!(exported.contains(&endpoint), "{exported}");
    Ok(())
}

fn renews_the_certificates(console: &Console) -> Result<()> {
    console.plan(&cluster_page(), "Renew", &[], "quorate certificates renew")?;
    console.confirm("done")
}

fn upgrades_kubernetes(console: &Console) -> Result<()> {
    let Console { browser, fleet } = console;
    let endpoint = second_endpoint(fleet)?;
    let was_rotated = export(fleet)?.contains(&endpoint);
    let next = kit::next()?;
    let version = kit::version(&next)?;
    kubernetes::add_release(fleet, &next)?;
    console.plan(
        &cluster_page(),
        "Upgrade",
        &[("version", &version)],
        &version,
    )?;
    console.confirm("done")?;
    browser.screenshot("operation-upgrade")?;
    ensure_release(fleet, &next)?;
    ensure_serves(fleet, "n1")?;
    let exported = export(fleet)?;
    ensure!(exported.contains(&version), "{exported}");
    ensure!(exported.contains(&endpoint) == was_rotated, "{exported}");
    says_nothing_to_do(&fleet.apply(&exported, FORM)?)
}

/// A reboot waits until the test boots the machine again, so later steps cannot count on w1.
fn cancels_an_operation(console: &Console) -> Result<()> {
    let fleet = &console.fleet;
    fleet.quorate(&["node", "reboot", "w1", "--yes", "--no-wait"])?;
    let page = format!("/operations/{}", fleet.newest_operation()?);
    console.plan(&page, "Cancel", &[], "quorate operation cancel")?;
    console.confirm("cancelled")
}

fn opens_the_lists(console: &Console) -> Result<()> {
    for page in ["nodes", "operations", "audit"] {
        console.browser.open(&format!("/{page}"))?;
        console.browser.screenshot(page)?;
    }
    Ok(())
}
