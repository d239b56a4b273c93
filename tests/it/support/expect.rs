//! What tests expect of a cluster and of a command's output.

use crate::support::fleets::{CLUSTER, FORM, SOON};
use anyhow::{Result, bail, ensure};
use quorate_tests::lab::{Host, Output, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, etcd, kubernetes, workload};
use std::time::Duration;

pub fn ensure_voters(host: &Host, names: &[&str]) -> Result<()> {
    let voters = etcd::voters(host)?;
    ensure!(voters == names, "voters are {voters:?}, not {names:?}");
    Ok(())
}

/// The message goes to standard error, because it is not data.
pub fn says_nothing_to_do(output: &Output) -> Result<()> {
    let printed = format!("{}{}", output.stdout, output.stderr);
    ensure!(printed.contains("othing to do"), "it said: {printed:?}");
    Ok(())
}

/// Checks the exit code, and that the output has each of the texts.
pub fn ensure_says(output: &Output, status: i32, texts: &[&str]) -> Result<()> {
    let printed = format!("{}{}", output.stdout, output.stderr);
    let missing = Vec::from_iter(texts.iter().filter(|it| !printed.contains(**it)));
    ensure!(
        output.status == status && missing.is_empty(),
        "exit code {}, and {missing:?} missing in:\n{printed}",
        output.status
    );
    Ok(())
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
        if ready == names {
            Ok(Some(()))
        } else {
            bail!("Ready: {ready:?}")
        }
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
