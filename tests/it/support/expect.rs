//! What tests expect of a cluster and of a command's output.

use crate::support::fleets::{CLUSTER, FORM, SOON};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, etcd, kubernetes, workload};
use serde_json::Value;
use std::time::Duration;

pub fn ensure_voters(host: &Host, names: &[&str]) -> Result<()> {
    let voters = etcd::voters(host)?;
    ensure!(voters == names, "voters are {voters:?}, not {names:?}");
    Ok(())
}

/// The message goes to standard error, because it is not data.
pub fn says_nothing_to_do(output: &Output) -> Result<()> {
    let printed = output.printed();
    ensure!(printed.contains("othing to do"), "it said: {printed:?}");
    Ok(())
}

/// Checks the exit code, and that the output has each of the texts.
pub fn ensure_says(output: &Output, status: i32, texts: &[&str]) -> Result<()> {
    let printed = output.printed();
    let missing = Vec::from_iter(texts.iter().filter(|it| !printed.contains(**it)));
    ensure!(
        output.status == status && missing.is_empty(),
        "exit code {}, and {missing:?} missing in:\n{printed}",
        output.status
    );
    Ok(())
}

/// Runs `quorate` with the words of the line, which must end soon, and checks it with [`ensure_says`].
pub fn says(fleet: &Fleet, line: &str, status: i32, texts: &[&str]) -> Result<()> {
    let output = fleet.quorate_output(&Vec::from_iter(line.split(' ')), SOON)?;
    ensure_says(&output, status, texts).with_context(|| format!("quorate {line}"))
}

/// Waits until what `read` returns has each of the texts.
pub fn wait_for_texts(
    timeout: Duration,
    texts: &[&str],
    read: impl Fn() -> Result<String>,
) -> Result<()> {
    eventually(timeout, &format!("{texts:?}"), || {
        let found = read()?;
        ensure!(texts.iter().all(|text| found.contains(text)), "{found}");
        Ok(Some(()))
    })
}

/// Waits until this field of the cluster's status has the text.
pub fn wait_status_has(fleet: &Fleet, timeout: Duration, field: &str, text: &str) -> Result<()> {
    let read = || Ok(fleet.status(CLUSTER)?[field].to_string());
    wait_for_texts(timeout, &[text], read)
}

/// The findings of `quorate check`.
pub fn findings(fleet: &Fleet) -> Result<Vec<Value>> {
    let check = fleet.report(&["check", CLUSTER])?;
    let lines = check["lines"].as_array().context("no lines")?;
    Ok(lines.iter().map(|line| line["finding"].clone()).collect())
}

/// Checks that each load balancer with the API's frontend forwards to exactly these members, and returns how many have it.
pub fn ensure_backends(fleet: &Fleet, members: &[&str]) -> Result<usize> {
    let status = fleet.status(CLUSTER)?;
    let mut serving = 0;
    for balancer in status["load_balancers"].as_array().context("none")? {
        let backends = balancer["backends"].as_array().into_iter().flatten();
        let api = Vec::from_iter(backends.filter(|one| one["frontend"] == "api"));
        let up = api.iter().filter(|one| one["up"] == true);
        let mut up = Vec::from_iter(up.filter_map(|one| one["name"].as_str()));
        up.sort_unstable();
        ensure!(api.is_empty() || up == members, "up: {up:?}");
        serving += usize::from(!api.is_empty());
    }
    ensure!(serving > 0, "{}", status["load_balancers"]);
    Ok(serving)
}

/// Applies a file that has to fail with each of the texts.
pub fn ensure_apply_fails(fleet: &Fleet, file: &str, texts: &[&str]) -> Result<()> {
    ensure_says(&fleet.try_apply(file, FORM)?, 1, texts)
}

pub fn all_ready(fleet: &Fleet, names: &[&str]) -> Result<()> {
    eventually(Duration::from_secs(120), "all nodes to be Ready", || {
        let nodes = kubernetes::nodes(fleet.node(names[0])?)?;
        let mut ready: Vec<String> = nodes.into_iter().filter(|n| n.1).map(|n| n.0).collect();
        ready.sort();
        ensure!(ready == names, "Ready: {ready:?}");
        Ok(Some(()))
    })
}

/// Checks that exactly these Node objects exist, ready or not.
pub fn ensure_nodes(fleet: &Fleet, names: &[&str]) -> Result<()> {
    let nodes = kubernetes::nodes(fleet.node(names[0])?)?;
    let mut listed: Vec<String> = nodes.into_iter().map(|node| node.0).collect();
    listed.sort();
    ensure!(listed == names, "Node objects: {listed:?}");
    Ok(())
}

/// Checks that exactly these nodes are unschedulable.
pub fn ensure_cordoned(host: &Host, names: &[&str]) -> Result<()> {
    let get = [
        "get",
        "nodes",
        "--field-selector=spec.unschedulable=true",
        "--output=jsonpath={.items[*].metadata.name}",
    ];
    let cordoned = kubectl(host, &get)?;
    ensure!(
        cordoned == names.join(" "),
        "the cordoned nodes are {cordoned:?}, not {names:?}"
    );
    Ok(())
}

/// Reads a path from the host's own API server.
pub fn ask_api_server(host: &Host, path: &str) -> Result<String> {
    let own = format!("--server=https://{}:6443", host.ip());
    kubectl(host, &[&own, "get", "--raw", path])
}

/// A field of an object in kube-system.
pub fn system_field(host: &Host, object: &str, path: &str) -> Result<String> {
    let format = format!("--output=jsonpath={{{path}}}");
    kubectl(host, &["--namespace=kube-system", "get", object, &format])
}

/// What `quorate check` prints. Its exit code says little here, because a lab host always has warnings about its clock.
pub fn checked(fleet: &Fleet) -> Result<String> {
    Ok(fleet.quorate_output(&["check"], SOON)?.stdout)
}

/// `status` shows the cluster as stopped and exits with 0.
pub fn says_stopped(fleet: &Fleet) -> Result<()> {
    let status = fleet.quorate_output(&["status", "prod"], SOON)?;
    ensure!(
        status.success() && status.stdout.contains("stopped, since"),
        "{status:?}"
    );
    Ok(())
}

/// A pod on this node reaches a Service by its name, and quorate agrees that the cluster is healthy.
pub fn ensure_serves(fleet: &Fleet, from: &str) -> Result<()> {
    let host = fleet.node(from)?;
    workload::deploy(host)?;
    workload::answer(host)?;
    // A drain refuses to evict a pod without a controller.
    kubectl(host, &["delete", "pod", "client"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

pub fn sign_in(fleet: &Fleet, browser: &Browser, context: &[&str], role: &str) -> Result<()> {
    browser.open(&fleet.quorate(&[context, &["console"]].concat())?)?;
    browser.shows("header", role, SOON).map(drop)
}
