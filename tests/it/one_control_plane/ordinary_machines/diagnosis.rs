//! Faults that quorate must explain without anyone logging in to a node.

use super::files::file_with;
use crate::support::expect::{checked, says_nothing_to_do, system_field, wait_for_texts};
use crate::support::fleets::{CLUSTER, FORM, SOON, cluster_configuration};
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::{Fleet, kubernetes};
use std::time::{Duration, Instant};

const CRASH: &str = "unknown flag: --no-such-flag";

/// Runs a command that has to fail, and returns all that it printed.
fn fails(fleet: &Fleet, arguments: &[&str]) -> Result<String> {
    let output = fleet.quorate_output(arguments, FORM)?;
    ensure!(!output.success(), "{arguments:?} succeeded: {output:?}");
    Ok(output.stdout + &output.stderr)
}

fn with_api_server_flag(fleet: &Fleet, name: &str) -> Result<String> {
    let fields = format!("apiServer: {{extraArgs: [{{name: {name}, value: '9'}}]}}");
    file_with(fleet, &cluster_configuration(&fields))
}

pub fn plan_names_mistakes(fleet: &Fleet) -> Result<()> {
    for (fields, named) in [
        (
            "apiServer: {extraArgs: {audit-log-maxage: '7'}}",
            "extraArgs",
        ),
        ("apiServer: {certSans: [a.example]}", "certSANs"),
        (
            "networking: {serviceSubnet: 172.20.0.0/16}",
            "serviceSubnet",
        ),
    ] {
        let text = file_with(fleet, &cluster_configuration(fields))?;
        let printed = fails(
            fleet,
            &["plan", "-f", &fleet.write_file("mistake.yaml", &text)?],
        )?;
        ensure!(printed.contains(named), "{fields}: {printed}");
    }
    Ok(())
}

/// The first attempt is cancelled while the API server crashes. The second fails and quotes the API server's error.
pub fn a_crash_is_explained(fleet: &Fleet) -> Result<()> {
    let path = fleet.write_file("crash.yaml", &with_api_server_flag(fleet, "no-such-flag")?)?;
    let apply = ["apply", "-f", &path, "--yes"];
    let operation = fleet.quorate(&[&apply[..], &["--no-wait"]].concat())?;
    let log = || fleet.quorate(&["logs", "n1", "kube-apiserver"]);
    wait_for_texts(FORM, &[CRASH], log)?;
    let start = Instant::now();
    fleet.quorate(&["operation", "cancel", operation.trim()])?;
    ensure!(
        start.elapsed() < Duration::from_secs(10),
        "cancel took {:?}",
        start.elapsed()
    );

    let start = Instant::now();
    let printed = fails(fleet, &apply)?;
    println!("apply failed after {:.0?}:\n{printed}", start.elapsed());
    ensure!(
        printed.contains(CRASH) && !printed.contains("crictl"),
        "{printed}"
    );
    ensure!(start.elapsed() < 2 * SOON, "it failed too late");

    let id = fleet.newest_operation()?;
    let shown = fleet.quorate_output(&["operation", "show", &id], SOON)?;
    ensure!(shown.stdout.contains(CRASH), "{shown:?}");
    let check = checked(fleet)?;
    ensure!(check.contains(CRASH), "{check}");
    Ok(())
}

/// A changed flag is named by the plan, and reaches the only API server.
pub fn a_changed_setting_is_rolled_out(fleet: &Fleet) -> Result<()> {
    let changed = with_api_server_flag(fleet, "audit-log-maxage")?;
    let plan = fleet.quorate(&["plan", "-f", &fleet.write_file("changed.yaml", &changed)?])?;
    ensure!(plan.contains("audit-log-maxage"), "{plan}");
    fleet.apply(&changed, FORM)?;
    let list = ["pgrep", "--list-full", "--exact", "kube-apiserver"];
    let running = fleet.node("n1")?.ok(list)?;
    ensure!(running.contains("--audit-log-maxage=9"), "{running}");
    says_nothing_to_do(&fleet.apply(&changed, FORM)?)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}

pub fn broken_dns_is_not_healthy(fleet: &Fleet) -> Result<()> {
    let kubectl = |words: &[&str]| {
        kubernetes::kubectl(fleet.node("n1")?, &[&["-n", "kube-system"], words].concat())
    };
    let restart_with = |corefile: &str| {
        let patch = serde_json::json!({"data": {"Corefile": corefile}}).to_string();
        kubectl(&["patch", "configmap", "coredns", "--patch", &patch])?;
        // After an API server's restart, a kubelet may keep the old ConfigMap for as long as one of its pods uses that.
        kubectl(&["scale", "deployment/coredns", "--replicas=0"])?;
        eventually(SOON, "the DNS pods to end", || {
            let pods = kubectl(&["get", "pods", "-l", "k8s-app=kube-dns", "-o", "name"])?;
            Ok(pods.trim().is_empty().then_some(()))
        })?;
        kubectl(&["scale", "deployment/coredns", "--replicas=2"])
    };
    let good = system_field(fleet.node("n1")?, "configmap/coredns", ".data.Corefile")?;
    restart_with(".:53 {\n  no_such_plugin\n}\n")?;
    wait_for_texts(SOON, &["no_such_plugin"], || checked(fleet))?;
    fleet.wait_health(CLUSTER, "degraded", SOON)?;
    restart_with(&good)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}
