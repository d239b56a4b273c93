//! What is found before a drain changes anything.

use crate::support::expect::ensure_says;
use crate::support::fleets::{FORM, SOON};
use anyhow::Result;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, budget, kubernetes};

pub fn a_pod_without_a_controller(fleet: &Fleet) -> Result<()> {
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
pub fn a_drain_waits_for_a_budget(fleet: &Fleet) -> Result<()> {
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
