//! What is found before a drain or an upgrade changes anything.

use crate::support::expect::ensure_says;
use crate::support::fleets::{CLUSTER, FORM, SOON, edit};
use crate::support::steps::steps;
use crate::support::updates::{ARGUMENT, PROGRAMS, Processes};
use anyhow::{Context, Result};
use quorate_proto::releases::{Minor, etcd_upgrade};
use quorate_tests::kit;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, budget, kubernetes};

pub fn all(fleet: &Fleet) -> Result<()> {
    steps!(fleet => a_pod_without_a_controller, a_drain_waits_for_a_budget, flags_that_the_target_lacks)
}

fn a_pod_without_a_controller(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let image = format!("--image={}", kubernetes::sandbox_image()?);
    let on_w1 = r#"--overrides={"spec": {"nodeName": "w1"}}"#;
    kubectl(n1, &["run", "bare", &image, on_w1])?;
    let plan = fleet.quorate_output(&["node", "reboot", "w1", "--dry-run"], SOON);
    let drain = fleet.quorate_output(&["node", "drain", "w1", "--yes"], FORM);
    kubectl(n1, &["delete", "pod", "-n", "default", "bare"])?;
    let advice = ["default/bare", "kubectl delete pod -n default bare"];
    ensure_says(&plan?, 0, &advice)?;
    ensure_says(&drain?, 1, &advice)
}

/// The test plays the operator of a database, which relaxes its budget when it sees the cordon.
fn a_drain_waits_for_a_budget(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    budget::deploy(n1, "w1", 2)?;
    let begun = fleet.quorate_output(&["node", "drain", "w1", "--yes", "--no-wait"], SOON)?;
    let cordoned = [
        "wait",
        "node/w1",
        "--for=jsonpath={.spec.unschedulable}=true",
    ];
    kubectl(n1, &cordoned)?;
    budget::deploy(n1, "w1", 1)?;
    fleet.wait_operation(&fleet.newest_operation()?, FORM)?;
    fleet.quorate(&["node", "uncordon", "w1", "--yes"])?;
    budget::remove(n1)?;
    ensure_says(&begun, 0, &["allow no eviction now"])
}

fn flags_that_the_target_lacks(fleet: &Fleet) -> Result<()> {
    const DEFAULTS: &str = "/etc/default/kubelet";
    let (file, w1) = (fleet.applied()?, fleet.node("w1")?);
    let next = kit::release(kit::NEWEST)?;
    let through = etcd_upgrade(Minor(3, 6)).context("no rule for 3.6")?.tag();
    kubernetes::add_release(fleet, &next)?;
    fleet.add_artifacts(&kit::etcd::image(&format!(
        "registry.k8s.io/etcd:{through}"
    ))?)?;
    let (text, before) = (
        kubernetes::with_version(&file, &next)?,
        Processes::of(fleet)?,
    );

    // Kubernetes 1.33 has this feature gate, and 1.34 does not.
    w1.write(
        DEFAULTS,
        "KUBELET_EXTRA_ARGS=--feature-gates=DevicePluginCDIDevices=true\n",
        0o644,
    )?;
    let kubelet = fleet.try_apply(&text, FORM);
    w1.ok(["rm", DEFAULTS])?;
    let gone = format!("{ARGUMENT}, {{name: feature-gates, value: DevicePluginCDIDevices=true}}");
    let server = fleet.try_apply(&edit(&text, ARGUMENT, &gone)?, FORM);
    fleet.apply(&file, FORM)?;
    ensure_says(&kubelet?, 1, &["DevicePluginCDIDevices", DEFAULTS])?;
    ensure_says(
        &server?,
        1,
        &["DevicePluginCDIDevices", "apiServer.extraArgs"],
    )?;
    before.ensure_kept(fleet, &PROGRAMS)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}
