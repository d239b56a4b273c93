//! Ceph holds back what it cannot spare, and keeps no trace of a reboot or of a node that has left.

use crate::support::expect::{ensure_cordoned, says, sign_in};
use crate::support::fleets::{CLUSTER, FORM, SOON, edit};
use crate::support::nodes::begin_node_command;
use crate::support::timing::timed;
use crate::support::updates::UPGRADED;
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::eventually;
use quorate_tests::product::Fleet;
use quorate_tests::product::browser::Browser;
use quorate_tests::product::ceph::{self, HEALED, NAMESPACE, ceph};
use quorate_tests::product::kubernetes::{self, kubectl};
use serde_json::Value;

fn wait_status(fleet: &Fleet, what: &str, holds: impl Fn(&Value) -> bool) -> Result<()> {
    eventually(HEALED, what, || {
        let status = fleet.status(CLUSTER)?;
        ensure!(
            holds(&status),
            "{} {} {}",
            status["waiting_on"],
            status["ceph"],
            status["availability"]
        );
        Ok(Some(()))
    })?;
    println!("{}", fleet.quorate_output(&["status"], SOON)?.stdout);
    Ok(())
}

fn wait_refusal(fleet: &Fleet, why: &str) -> Result<()> {
    wait_status(fleet, why, |it| it["waiting_on"].to_string().contains(why))
}

fn rook(fleet: &Fleet, words: &[&str]) -> Result<String> {
    kubectl(fleet.node("n1")?, &[&["-n", NAMESPACE], words].concat())
}

/// The OSDs with this state, such as `noout`.
fn osds(fleet: &Fleet, wanted: impl Fn(&Value) -> bool) -> Result<Vec<u64>> {
    let map = ceph::json(fleet.node("n1")?, "osd dump")?;
    let all = map["osds"].as_array().into_iter().flatten();
    Ok(all
        .filter(|it| wanted(it))
        .filter_map(|it| it["osd"].as_u64())
        .collect())
}

fn with_noout(fleet: &Fleet) -> Result<Vec<u64>> {
    osds(fleet, |it| it["state"].to_string().contains("noout"))
}

fn wait_tidy(fleet: &Fleet) -> Result<()> {
    eventually(HEALED, "the ledger to be empty", || {
        let ledger = ceph(fleet.node("n1")?, "config-key dump quorate/")?;
        ensure!(
            !ledger.contains("quorate"),
            "{ledger}\n{}",
            fleet.status(CLUSTER)?["waiting_on"]
        );
        Ok(Some(()))
    })
}

/// Nothing of the node, its OSD and its monitor is left in Ceph or Rook.
fn ensure_gone(fleet: &Fleet, names: [&str; 4]) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let objects = rook(
        fleet,
        &[
            "get",
            "deployments,cephclusters",
            "-o",
            "jsonpath={.items[*].metadata.name} {.items[*].spec.storage}",
        ],
    )?;
    let left = format!(
        "{objects} {} {}",
        ceph(n1, "osd tree")?,
        ceph(n1, "mon dump")?
    );
    ensure!(
        names.iter().all(|it| !left.contains(it)) && left.contains(r#"{"name":"w2"}"#),
        "{left}"
    );
    Ok(())
}

pub fn is_shown(fleet: &Fleet) -> Result<()> {
    wait_status(fleet, "Ceph to be healthy", |it| {
        it["ceph"]["health"] == "healthy" && it["ceph"]["spare_nodes"] == 1
    })?;
    says(
        fleet,
        "status",
        0,
        &["4 of 4 OSDs up, 3 of 3 monitors in quorum"],
    )
}

pub fn is_in_the_console(fleet: &Fleet) -> Result<()> {
    let browser = Browser::start(&fleet.lab)?;
    sign_in(fleet, &browser, &[], "admin")?;
    browser.click(CLUSTER)?;
    browser.shows("#ceph", "monitors in quorum", SOON)?;
    browser.shows("#workloads", "StatefulSet default/db", SOON)?;
    browser.screenshot("ceph")?;
    browser.ensure_no_errors()
}

/// The OSD of w4 is down, and the user has set `noout` on it.
pub fn holds_back_a_reboot(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    wait_tidy(fleet)?;
    ceph(n1, "osd set-group noout 3")?;
    rook(
        fleet,
        &["scale", "deployment/rook-ceph-osd-3", "--replicas=0"],
    )?;
    wait_status(fleet, "a single point of failure", |it| {
        it["availability"]["losses"]
            .to_string()
            .contains("ceph-osds")
    })?;
    let reboot = begin_node_command(fleet, &["reboot", "w1"])?;
    wait_refusal(fleet, "Ceph cannot tolerate stopping w1")?;
    ensure_cordoned(n1, &[])?;
    ensure!(with_noout(fleet)? == [3]);

    rook(
        fleet,
        &["scale", "deployment/rook-ceph-osd-3", "--replicas=1"],
    )?;
    fleet.during_operation(HEALED, "noout", || Ok(with_noout(fleet)? == [0, 3]))?;
    let w1 = fleet.node("w1")?;
    w1.wait_off(FORM)?;
    w1.boot()?;
    fleet.wait_operation(&reboot, FORM)?;
    wait_tidy(fleet)?;
    ensure!(
        with_noout(fleet)? == [3],
        "only quorate's own flag may be cleared"
    );
    ceph(n1, "osd unset-group noout 3")?;
    ceph::wait_healthy(n1)
}

pub fn evacuates_a_node(fleet: &Fleet) -> Result<()> {
    fleet.wait_operation(&begin_node_command(fleet, &["remove", "w4"])?, FORM)?;
    wait_tidy(fleet)?;
    ensure_gone(fleet, ["w4", "osd-3", "osd.3", "mon.d"])?;
    ceph::wait_healthy(fleet.node("n1")?)
}

pub fn keeps_the_last_three(fleet: &Fleet) -> Result<()> {
    let removal = begin_node_command(fleet, &["remove", "w3"])?;
    wait_refusal(fleet, "Ceph has no other node for the copies on w3")?;
    fleet.quorate(&["operation", "cancel", &removal])?;
    wait_tidy(fleet)?;
    ensure!(osds(fleet, |it| it["in"] == 1)? == [0, 1, 2]);
    ceph::wait_healthy(fleet.node("n1")?)
}

/// With two nodes left, Ceph cannot restore the third copy, so the OSD stays until the replacement has one.
pub fn replaces_a_dead_node(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let w4 = fleet.node("w4")?;
    fleet.enroll_again(w4)?;
    fleet.stop_agent_and_cut_power(fleet.node("w3")?)?;
    let words = ["replace", "w3", "w4", "--dead"];
    let replacement = eventually(FORM, "w3 to count as dead", || {
        begin_node_command(fleet, &words).map(Some)
    })?;
    fleet.wait_operation(&replacement, FORM)?;
    wait_status(fleet, "the monitor to be removed", |it| {
        it["ceph"]["monitors"] == 2 && it["ceph"]["nodes"][2]["leaving"] == true
    })?;
    ensure!(
        osds(fleet, |_| true)? == [0, 1, 2],
        "the OSD was purged while the data had two copies"
    );

    w4.ok(["rm", "-r", "/var/lib/ceph/osd/ceph-3"])?;
    ceph::add_osd(n1, w4)?;
    wait_tidy(fleet)?;
    ensure_gone(fleet, ["w3", "osd-2", "osd.2", "mon.c"])?;
    ceph::wait_healthy(n1)
}

fn exported(fleet: &Fleet) -> Result<String> {
    fleet.quorate(&["cluster", "export"])
}

/// This leaves two nodes for three copies again.
pub fn purges_a_dead_node(fleet: &Fleet) -> Result<()> {
    fleet.apply(
        &edit(
            &exported(fleet)?,
            "policy: fence",
            "policy: purge, purgeAfter: 5m",
        )?,
        FORM,
    )?;
    fleet.node("w4")?.power_cut()?;
    eventually(HEALED * 2, "w4 to be removed", || {
        Ok((!exported(fleet)?.contains("w4")).then_some(()))
    })?;
    wait_status(fleet, "the OSD to be leaving", |it| {
        let node = &it["ceph"]["nodes"][2];
        node["name"] == "w4" && node["leaving"] == true && node["osds"][0]["out"] == true
    })
}

pub fn holds_back_an_upgrade(fleet: &Fleet) -> Result<()> {
    let folder = kit::release(kit::NEWEST)?;
    kubernetes::add_release(fleet, &folder)?;
    fleet.add_artifacts(&kit::etcd::patch_image()?)?;
    let upgrade = fleet.begin_apply(&kubernetes::with_version(&exported(fleet)?, &folder)?)?;
    fleet.during_operation(UPGRADED, "the refusal", || {
        Ok(fleet.status(CLUSTER)?["waiting_on"]
            .to_string()
            .contains("Ceph cannot tolerate stopping w1"))
    })?;
    ensure_cordoned(fleet.node("n1")?, &[])?;
    fleet.quorate(&["operation", "cancel", &upgrade]).map(drop)
}

/// This is one step, because only its last part leaves a cluster that other steps can use.
pub fn reads_a_bare_inf_and_keeps_a_portable_osd(fleet: &Fleet) -> Result<()> {
    timed("a bare inf", || reads_a_bare_inf(fleet))?;
    timed("a portable OSD", || keeps_a_portable_osd(fleet))?;
    timed("its return", || the_portable_osd_returns(fleet))
}

/// The lab has no Ceph 18 before 18.2.5, so a wrapper adds its `inf` to what the toolbox prints.
fn reads_a_bare_inf(fleet: &Fleet) -> Result<()> {
    const WRAPPER: &str = r#"#!/bin/bash
[ -n "$KUBERNETES_PORT" ] || exec ceph.real "$@"
set -o pipefail; ceph.real "$@" | sed 's/"pg_autoscale_mode"/"score_acting":inf,&/g'"#;
    let n1 = fleet.node("n1")?;
    n1.ok(["mv", "/usr/bin/ceph", "/usr/bin/ceph.real"])?;
    n1.write("/usr/bin/ceph", WRAPPER, 0o755)?;
    let dump = "exec deployment/rook-ceph-tools -- ceph osd dump -f json";
    ensure!(rook(fleet, &Vec::from_iter(dump.split(' ')))?.contains(":inf,"));
    is_shown(fleet)
}

/// As Rook does for a portable OSD, the CRUSH map names a claim instead of w4.
fn keeps_a_portable_osd(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let scale = |replicas| rook(fleet, &["scale", "deployment/rook-ceph-osd-2", replicas]);
    ceph(n1, "osd crush rename-bucket w4 set1-data-0x7k2p")?;
    scale("--replicas=0")?;
    eventually(SOON, "the other OSD to be down", || {
        Ok(ceph(n1, "osd ok-to-stop 3").err())
    })?;
    let removal = begin_node_command(fleet, &["remove", "w4"])?;
    wait_refusal(fleet, "Ceph cannot tolerate stopping w4")?;
    scale("--replicas=1")?;
    fleet.wait_operation(&removal, FORM)?;
    wait_tidy(fleet)?;
    ensure!(osds(fleet, |osd| osd["in"] == 1)? == [0, 1, 2, 3]);
    rook(fleet, &["get", "deployment/rook-ceph-osd-3"]).map(drop)
}

/// Undoes the two parts above.
fn the_portable_osd_returns(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    n1.ok(["mv", "/usr/bin/ceph.real", "/usr/bin/ceph"])?;
    ceph(n1, "osd crush rename-bucket set1-data-0x7k2p w4")?;
    fleet.enroll_again(fleet.node("w4")?)?;
    fleet.apply(&fleet.applied()?, FORM)?;
    ceph::wait_healthy(n1)
}
