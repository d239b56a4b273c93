//! Three machines with every role and three coordinators lose the leader during operations, and then the whole site.

use super::site_loss::three_machines_return_from_a_bucket;
use crate::support::clusters::{every_role, with_every_role};
use crate::support::coordinators::{add, leader, lose_leader, settled};
use crate::support::expect::{all_ready, ensure_voters, sign_in};
use crate::support::failover::{BACK, pod_nodes, run_on_one, wait_self_fencing};
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, SOON};
use crate::support::nodes::{node_command, wait_removed};
use crate::support::updates::ensure_release;
use anyhow::{Result, ensure};
use quorate_tests::kit;
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::browser::Browser;
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::{Fleet, kubernetes, virtual_ip};
use quorate_tests::{runner::Steps, steps};

/// It has no checkpoints, because `during_a_join` needs n1 to lead, and any coordinator may lead after a power cut.
pub fn the_leader_and_then_the_site_are_lost() -> Steps<Fleet> {
    Steps::on(with_every_role).chain(steps![
        add_standbys,
        during_a_join,
        replaced_from_the_console,
        during_an_upgrade,
        the_site_is_lost,
    ])
}

fn add_standbys(fleet: &Fleet) -> Result<()> {
    add(fleet, "n2 n3")
}

fn during_a_join(fleet: &mut Fleet) -> Result<()> {
    let n2 = fleet.node("n2")?.clone();
    kubectl(&n2, &["cordon", "n2"])?;
    ensure!(run_on_one(fleet, ["n1", "n2"])?.0 == leader(fleet)?.name());
    kubectl(&n2, &["uncordon", "n2"])?;
    wait_self_fencing(fleet)?;

    fleet.nodes.push(fleet.lab.host("w1")?);
    fleet.paste(&["w1"], &["--cluster", CLUSTER, "--role", "worker"])?;
    let join = eventually(SOON, "the join to install packages", || {
        let id = fleet.newest_operation()?;
        let shown = fleet.quorate(&["operation", "show", &id])?;
        Ok((shown.contains("node-join") && shown.contains("install")).then_some(id))
    })?;
    let (_, took) = lose_leader(fleet, Host::power_cut)?;
    let since = std::time::Instant::now() - took;
    eventually(BACK, "the pods to run on n2", || {
        Ok((pod_nodes(&n2)? == ["n2"; 2]).then_some(()))
    })?;
    println!(
        "the leader's pods ran elsewhere after {:.1?}",
        since.elapsed()
    );
    fleet.wait_operation(&join, FORM)?;
    kubectl(
        &n2,
        &["wait", "--for=condition=Ready", "--timeout=50s", "node/w1"],
    )?;
    kubectl(&n2, &["delete", "statefulset/db", "deployment/web"])?;
    // Two cores carry the rest better without it.
    node_command(fleet, &["remove", "w1"])?;
    fleet.nodes.pop().map_or(Ok(()), |it| it.down())
}

fn replaced_from_the_console(fleet: &mut Fleet) -> Result<()> {
    let browser = &Browser::start(&fleet.lab)?;
    // The link is for the virtual IP or the leader, and must work at the standby's address too.
    let link = fleet.quorate(&["console"])?;
    let leader = leader(fleet)?;
    let standby = fleet.node(if leader.name() == "n2" { "n3" } else { "n2" })?;
    let address = standby.ip().to_string();
    let link = link
        .replace(&virtual_ip::ADDRESS.to_string(), &address)
        .replace(&leader.ip().to_string(), &address);
    ensure!(link.contains(&address), "the link is {link}");
    browser.open(&link)?;
    browser.shows("#coordinators", "lost", SOON)?;
    browser.screenshot("coordinators")?;
    browser.open("/actions/replace?node=n1&dead=true")?;
    browser.fill("typed", "n1")?;
    browser.click("Replace n1")?;
    wait_removed(fleet, "n1")?;
    fleet.nodes.remove(0).down()?;
    fleet.nodes.insert(0, fleet.lab.host("n1")?);
    fleet.enroll(&fleet.nodes[0])?;
    browser.shows("#outcome", "done", FORM)?;
    ensure_voters(fleet.node("n2")?, &MEMBERS)?;

    sign_in(fleet, browser, &[], "admin")?;
    browser.click("Add standbys")?;
    browser.fill("node", "n1")?;
    browser.click("Show the plan")?;
    browser.shows("#command", "quorate coordinator add n1", SOON)?;
    browser.screenshot("add-coordinators")?;
    browser.click("Add standby coordinators")?;
    settled(fleet, 3)?;
    browser.ensure_no_errors()
}

/// The rollout waits until the lost control plane is back, because the other two are then the quorum.
fn during_an_upgrade(fleet: &mut Fleet) -> Result<()> {
    every_role::copy_files_to_all_nodes(fleet)?;
    let folder = kit::release(kit::PREVIOUS)?;
    kubernetes::add_release(fleet, &folder)?;
    let text = kubernetes::with_version(&fleet.applied()?, &folder)?;
    let upgrade = fleet.begin_apply(&text)?;
    fleet.during_operation(FORM, "a control plane to be updated", || {
        Ok(fleet
            .quorate(&["operation", "show", &upgrade])?
            .contains("updating its control plane"))
    })?;
    lose_leader(fleet, Host::power_cut)?.0.boot()?;
    fleet.wait_operation(&upgrade, 2 * FORM)?;
    fleet.write_file("cluster.yaml", &text)?;
    all_ready(fleet, &MEMBERS)?;
    ensure_release(fleet, &folder)?;
    settled(fleet, 3)
}

fn the_site_is_lost(fleet: &mut Fleet) -> Result<()> {
    // No backup has the data of the claim from `during_a_join`, so the restored cluster would stay degraded.
    kubectl(fleet.node("n2")?, &["delete", "pvc/data-db-0", "pv/data"])?;
    three_machines_return_from_a_bucket(fleet)?;
    settled(fleet, 1)
}
