//! What the console says about nodes, drains and the audit log.

use crate::support::expect::sign_in;
use crate::support::fleets::SOON;
use crate::support::wiki::{NAME, Wiki};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::browser::Browser;
use quorate_tests::{runner::Steps, steps};
use std::time::Duration;

/// Kubernetes takes at least 40 s to notice that a kubelet is gone.
const BEFORE_KUBERNETES: Duration = Duration::from_secs(30);
const BUDGET: &str = "hold-everything";

pub fn add(steps: Steps<Wiki>) -> Steps<Wiki> {
    steps.each(steps![
        all_pages_agree_on_a_stopped_kubelet,
        a_blocked_drain_explains_itself,
        add_node_keeps_its_form,
        pages_fit_a_phone_and_name_buttons,
    ])
}

fn console(wiki: &Wiki) -> Result<Browser> {
    let browser = Browser::start(wiki.lab())?;
    sign_in(&wiki.fleet, &browser, &[], "admin")?;
    Ok(browser)
}

/// Fails if the page's advice is for a terminal.
fn ensure_names_buttons(browser: &Browser) -> Result<()> {
    let script =
        "return [...document.querySelectorAll('.note')].map((it) => it.innerText).join('\\n')";
    let notes = browser.script(script, "")?;
    let notes = notes.as_str().context("no text")?;
    let commands = [
        "application",
        "check",
        "logs",
        "node",
        "repair",
        "status",
        "volume",
    ];
    let commands = commands.map(|command| format!("quorate {command} "));
    let others = ["kubectl", "cluster file", "man quorate", " --"];
    for word in commands.iter().map(String::as_str).chain(others) {
        ensure!(!notes.contains(word), "{word:?} is in:\n{notes}");
    }
    Ok(())
}

fn confirm(browser: &Browser) -> Result<()> {
    browser.shows("#confirm", "", SOON)?;
    let click = "document.querySelector('#confirm button').click()";
    browser.script(click, "").map(drop)
}

fn all_pages_agree_on_a_stopped_kubelet(wiki: &Wiki) -> Result<()> {
    let browser = console(wiki)?;
    browser.open("/nodes")?;
    wiki.sh("systemctl stop kubelet")?;
    let repaired = repair_the_kubelet(wiki, &browser);
    wiki.sh("systemctl start kubelet")?;
    wiki.await_ready()?;
    repaired
}

fn repair_the_kubelet(wiki: &Wiki, browser: &Browser) -> Result<()> {
    browser.shows("table", "not ready", BEFORE_KUBERNETES)?;
    let listed = wiki.json("node list")?;
    let status = &listed["nodes"][0]["status"];
    ensure!(status["ready"] == false, "{status}");
    wiki.says("node list", 0, &["kubelet"])?;

    browser.open("/nodes/n1")?;
    browser.shows("main h1", "not ready", Duration::ZERO)?;
    browser.shows("#checks", "it was stopped", SOON)?;
    browser.screenshot("node-without-kubelet")?;
    ensure_names_buttons(browser)?;
    browser.open(&format!("/clusters/{NAME}"))?;
    browser.shows(".figures", "0 of 1 ready", Duration::ZERO)?;
    browser.shows("#checks", "it was stopped", SOON)?;
    browser.screenshot("cluster-without-kubelet")?;
    ensure_names_buttons(browser)?;

    browser.open("/nodes/n1")?;
    browser.click("Repair")?;
    confirm(browser)?;
    browser.shows("#outcome", "done", SOON)?;
    wiki.sh("systemctl is-active kubelet").map(drop)
}

/// The machine is the only node, so budgets keep every pod on it.
fn a_blocked_drain_explains_itself(wiki: &Wiki) -> Result<()> {
    let browser = console(wiki)?;
    let listed = wiki.kubectl(&["get", "namespaces", "-o", "jsonpath={..metadata.name}"])?;
    let budgets = listed.split_whitespace().map(|namespace| {
        format!(
            "---\napiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {{name: {BUDGET}, namespace: {namespace}}}\n\
             spec: {{minAvailable: 1000, selector: {{}}}}\n"
        )
    });
    let applied = wiki.apply(&String::from_iter(budgets));
    let explained = applied.and_then(|()| cancel_a_drain(wiki, &browser));

    let newest = wiki.fleet.newest_operation()?;
    wiki.types(&format!("quorate operation cancel {newest}"))?;
    for namespace in listed.split_whitespace() {
        wiki.kubectl(&["-n", namespace, "delete", "pdb", BUDGET])?;
    }
    wiki.kubectl(&["uncordon", "n1"])?;
    wiki.await_ready()?;
    explained?;

    browser.open(&format!("/clusters/{NAME}"))?;
    browser.click("Kubeconfig")?;
    browser.downloaded(".kubeconfig")?;
    for (text, found) in [("n1", "Drain"), ("kubeconfig", "Kubeconfig")] {
        browser.open(&format!("/audit?text={text}"))?;
        browser.shows("table", found, SOON)?;
    }
    browser.open("/operations")?;
    browser.shows("table", "Drain n1", SOON).map(drop)
}

fn cancel_a_drain(wiki: &Wiki, browser: &Browser) -> Result<()> {
    browser.open("/nodes/n1")?;
    browser.click("Drain")?;
    browser.shows("#plan", "n1 is the last node that takes pods", SOON)?;
    browser.screenshot("drain-plan")?;
    confirm(browser)?;
    let held = format!("pod wiki/store-0 is protected by PodDisruptionBudget wiki/{BUDGET}");
    browser.shows(".timeline", &held, SOON)?;
    browser.screenshot("drain-waits")?;
    browser.ensure_fits_phone()?;

    browser.click("Cancel")?;
    confirm(browser)?;
    browser.shows("#outcome", "cancelled", SOON)?;
    browser.shows("#cordoned", "n1 stays cordoned", SOON)?;
    browser.screenshot("drain-cancelled")?;
    ensure_names_buttons(browser)?;
    let listed = wiki.json("operation list")?;
    let next = listed["operations"][0]["problem"]["next"].to_string();
    ensure!(
        next.contains("quorate node uncordon n1") && !next.contains("remove"),
        "{next}"
    );

    browser.click("Uncordon")?;
    confirm(browser)?;
    browser.shows("#outcome", "done", SOON)?;
    let cordon = wiki.kubectl(&["get", "node", "n1", "-o", "jsonpath={.spec.unschedulable}"])?;
    ensure!(cordon.trim().is_empty(), "n1 is still cordoned");
    Ok(())
}

fn add_node_keeps_its_form(wiki: &Wiki) -> Result<()> {
    let browser = console(wiki)?;
    browser.open(&format!("/clusters/{NAME}/add-node"))?;
    browser.click("Control plane")?;
    browser.fill("zone", "server room")?;
    browser.fill("count", "99999999999")?;
    browser.click("Create the line")?;
    browser.shows("#zone-error", "rack-1", SOON)?;
    browser.shows("#count-error", "1 to 250", SOON)?;
    browser.screenshot("add-node-mistakes")?;
    let script = "const form = document.querySelector('main form'); return [form.roles.value, form.zone.value, form.count.value].join()";
    let kept = browser.script(script, "")?;
    ensure!(kept == "control-plane,server room,99999999999", "{kept}");
    browser.ensure_no_errors()
}

fn pages_fit_a_phone_and_name_buttons(wiki: &Wiki) -> Result<()> {
    let browser = console(wiki)?;
    let cluster = format!("/clusters/{NAME}");
    let add_node = format!("{cluster}/add-node");
    let pages = [
        "/application",
        "/application/backups",
        "/application/history",
        "/application/https",
        "/application/outbound",
        "/application/machines",
        "/application/settings",
        "/application/update",
        "/clusters",
        &cluster,
        &add_node,
        "/nodes",
        "/nodes/n1",
        "/actions/reboot?node=n1",
        "/actions/remove?node=n1",
        "/notifications",
        "/operations",
        "/audit",
    ];
    let mut faults = Vec::new();
    for page in pages {
        browser.open(page)?;
        eventually(SOON, "the parts of the page", || {
            let text = browser.shows("main", "", SOON)?;
            Ok((!text.contains("Reading…") && !text.contains("Running…")).then_some(()))
        })?;
        browser.screenshot(&format!("phone{}", page.replace(['/', '?', '='], "-")))?;
        let results = [browser.ensure_fits_phone(), ensure_names_buttons(&browser)];
        let errors = results.into_iter().filter_map(Result::err);
        faults.extend(errors.map(|error| format!("{page}: {error:#}")));
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    browser.ensure_no_errors()
}
