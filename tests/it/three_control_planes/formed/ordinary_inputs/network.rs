//! The nodes' addresses, and what `check` says of a node whose Services or kubelet do not work.

use crate::support::expect::ensure_says;
use crate::support::fleets::{CLUSTER, SOON, edit};
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::Fleet;
use quorate_tests::product::kubernetes::kubectl;

pub fn a_node_has_both_families(fleet: &Fleet) -> Result<()> {
    let format = "--output=jsonpath={.status.addresses[?(@.type=='InternalIP')].address}";
    for node in ["n1", "n2", "w1"].map(|it| fleet.node(it)) {
        let node = node?;
        let found = kubectl(fleet.node("n1")?, &["get", "node", node.name(), format])?;
        ensure!(
            found == format!("{} {}", node.ip(), node.ip6()),
            "{node}: {found}"
        );
    }
    Ok(())
}

pub fn a_foreign_dns_address_is_a_warning(fleet: &Fleet) -> Result<()> {
    for (address, warns) in [("10.0.0.53", true), ("169.254.20.10", false)] {
        let setting = format!("    clusterDNS: [{address}]\n    failSwapOn:");
        let text = edit(&fleet.applied()?, "    failSwapOn:", &setting)?;
        let plan = fleet.quorate(&["plan", "-f", &fleet.write_file("dns.yaml", &text)?])?;
        ensure!(plan.contains("outside of") == warns, "{plan}");
    }
    Ok(())
}

/// A stopped kube-proxy and an empty table stand for a kernel that cannot load the rules.
pub fn a_node_without_services_is_named(fleet: &Fleet) -> Result<()> {
    let w1 = fleet.node("w1")?;
    let before = fleet.quorate_output(&["check", CLUSTER, "-o", "json"], SOON)?;
    ensure!(before.stdout.contains("no fault on 5 nodes"), "{before:?}");
    w1.ok(["pkill", "-STOP", "-x", "kube-proxy"])?;
    w1.ok(["iptables", "-t", "nat", "-F", "KUBE-SERVICES"])?;
    let checked = fleet.quorate_output(&["check", CLUSTER], SOON);
    w1.ok(["pkill", "-KILL", "-x", "kube-proxy"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    ensure_says(&checked?, 3, &["Services do not work on w1"])
}

pub fn the_kubelets_fatal_line_comes_first(fleet: &Fleet) -> Result<()> {
    const DEFAULTS: &str = "/etc/default/kubelet";
    let w1 = fleet.node("w1")?;
    w1.write(
        DEFAULTS,
        "KUBELET_EXTRA_ARGS=--fail-swap-on --root-dir=/proc/none\n",
        0o644,
    )?;
    w1.ok(["systemctl", "restart", "kubelet"])?;
    let found = eventually(SOON, "the kubelet's error", || {
        let checked = fleet.quorate_output(&["check", CLUSTER], SOON)?.stdout;
        let mut lines = checked.lines().map(str::trim);
        let cause = lines.find(|it| it.starts_with("cause: E") && it.contains("command failed"));
        ensure!(cause.is_some(), "{checked}");
        Ok(Some(()))
    });
    w1.ok(["rm", DEFAULTS])?;
    w1.ok(["systemctl", "restart", "kubelet"])?;
    fleet.wait_health(CLUSTER, "healthy", SOON)?;
    found
}
