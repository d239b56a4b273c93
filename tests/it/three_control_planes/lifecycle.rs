//! The production cluster through its life.

use super::any_machine::{self, console};
use super::harm::{coordinators, fencing};
use crate::support::certificates::{
    certificate_serials, change_certificates, ensure_all_renewed, ensure_san,
};
use crate::support::expect::{all_ready, ensure_nodes, ensure_serves, ensure_voters};
use crate::support::fleets::CLUSTER;
use crate::support::nodes::{ensure_leadership_transfer, make_etcd_leader, node_command};
use crate::support::production::{LEASE_HOLDERS, Production, firewall, ledger};
use crate::support::recovery::{recover, recover_with_answer, restore_new_snapshot, snapshot_on};
use crate::support::rotation::move_clients;
use crate::support::traffic::{ensure_undisturbed, start_load, without_failed_requests_at};
use anyhow::{Context, Result, ensure};
use quorate_tests::product::load::Target;
use quorate_tests::product::packages::are_unoptimized;
use quorate_tests::product::{Fleet, endpoint, etcd, kubernetes, virtual_ip};
use quorate_tests::{runner::Steps, steps};

pub fn a_cluster_through_its_life() -> Steps<Production> {
    Steps::on(Production::boot)
        .each(steps![
            any_machine::power_cut_of_the_leader,
            any_machine::partition_of_the_holder,
            any_machine::haproxy_stops,
            any_machine::drill_of_a_follower,
            fencing::etcd_pauses_on_two_machines,
            console::follows_a_cluster,
        ])
        .prepare(steps![rotate_to_a_name])
        .each(steps![renew, replace])
        .chain(steps![remove_the_etcd_leader, restore])
        .with_checkpoints()
}

fn by_name() -> Target {
    Target {
        host: "api.lab".to_owned(),
        ..Target::at(virtual_ip::ADDRESS.into(), 9443)
    }
}

fn rotate_to_a_name(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let from = virtual_ip::api();
    let to = by_name();
    fleet.lab.alias(&to.host, &[to.at])?;
    firewall::open(fleet, to.port)?;
    let (access, load) = start_load(fleet, "n1", &from)?;
    let operation = endpoint::begin(fleet, CLUSTER, &to, endpoint::HELD)?;
    move_clients(fleet, &load, &from, &to)?;
    endpoint::change(fleet, CLUSTER, &["drop"])?;
    endpoint::finish(fleet, &operation)?;
    endpoint::wait_converged(fleet, CLUSTER, &to)?;
    ensure_san(fleet, &access, &to.host, true)?;
    ensure_undisturbed(load)
}

fn under_load(fleet: &Fleet, change: impl FnOnce() -> Result<()>) -> Result<()> {
    without_failed_requests_at(fleet, &by_name(), change)
}

fn renew(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    cluster.may_restart(
        &["/etcd-", "kube-apiserver"],
        "they load their certificates",
    );
    cluster.may_restart(&LEASE_HOLDERS, "their API server is away");
    let before = certificate_serials(fleet, CLUSTER)?;
    under_load(fleet, || change_certificates(fleet, &["renew"]))?;
    ensure_all_renewed(&before, &certificate_serials(fleet, CLUSTER)?)
}

/// One of these nodes that does not hold the virtual IP, whose connections would end when the address moves.
fn not_the_holder<'a>(fleet: &Fleet, names: &[&'a str]) -> Result<&'a str> {
    let holder = virtual_ip::holder(&fleet.nodes)?.name();
    let other = names.iter().copied().find(|it| *it != holder);
    other.context("there is no other node")
}

fn replace(cluster: &mut Production) -> Result<()> {
    cluster.add_machine("n4")?;
    firewall::open(&cluster.fleet, by_name().port)?;
    let fleet = &cluster.fleet;
    kubernetes::install_etcdctl(fleet)?;
    let goes = not_the_holder(fleet, &["n3", "n2"])?;
    cluster.may_restart(&[goes], "it is replaced");
    let replace = || {
        node_command(fleet, &["replace", goes, "n4"]).map(|output| println!("{}", output.printed()))
    };
    // The step is kinder to unoptimized packages. With them, four control planes and the API's clients need more than two slow cores,
    // so requests time out and leases are lost. The visits and the other containers are checked either way.
    if are_unoptimized() {
        cluster.may_restart(&LEASE_HOLDERS, "their API server may get no CPU");
        println!("no API requests are sent in this step; tests/run full sends them");
        replace()?;
    } else {
        under_load(fleet, replace)?;
    }
    let members = Vec::from_iter(
        ["n1", "n2", "n3", "n4"]
            .into_iter()
            .filter(|it| *it != goes),
    );
    ensure_voters(fleet.node("n1")?, &members)?;
    all_ready(fleet, &members)?;
    cluster.discard(goes)
}

fn remove_the_etcd_leader(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let n1 = fleet.node("n1")?;
    let voters = etcd::voters(n1)?;
    let mut voters = Vec::from_iter(voters.iter().map(String::as_str));
    let goes = not_the_holder(fleet, &voters[1..])?;
    cluster.may_restart(&[goes], "it is removed");
    make_etcd_leader(fleet, goes)?;
    under_load(fleet, || {
        ensure_leadership_transfer(&node_command(fleet, &["remove", goes, "--verbose"])?, 2)
    })?;
    voters.retain(|it| *it != goes);
    ensure_voters(n1, &voters)?;
    ensure_nodes(fleet, &voters)
}

/// The recovery must stop the other member even without a kubelet.
fn restore(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    cluster.may_restart(
        &["/kube-system/"],
        "the control planes start from the snapshot",
    );
    let n1 = fleet.node("n1")?;
    let voters = etcd::voters(n1)?;
    let voters = Vec::from_iter(voters.iter().map(String::as_str));
    fleet
        .node(voters[1])?
        .ok(["systemctl", "stop", "kubelet"])?;
    restore_new_snapshot(fleet, "n1", &["n1"])?;
    ensure_voters(n1, &voters)?;
    all_ready(fleet, &voters)?;
    ensure_serves(fleet, "n1")
}

/// The restore above has two nodes left, which do not fence.
pub fn a_restore_runs_no_pod_twice_and_replacements_keep_a_coordinator() -> Steps<Production> {
    Steps::on(Production::boot).each(steps![
        a_source_without_a_kubelet_is_refused,
        restore_after_the_ledger_has_moved,
        coordinators::the_role_moves_and_the_last_stays,
    ])
}

fn a_source_without_a_kubelet_is_refused(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    let (id, source) = snapshot_on(fleet, &["n1", "n2", "n3"])?;
    let host = fleet.node(&source)?;
    host.ok(["systemctl", "stop", "kubelet"])?;
    let words = format!("--snapshot {id} --from-member {source}");
    let said = recover_with_answer(fleet, &words, CLUSTER)?.stdout;
    println!("{said}");
    ensure!(said.contains("has not started: the kubelet is not running"));
    host.ok(["systemctl", "start", "kubelet"]).map(drop)
}

fn restore_after_the_ledger_has_moved(cluster: &Production) -> Result<()> {
    let fleet = &cluster.fleet;
    cluster.may_restart(
        &["/kube-system/"],
        "the control planes start from the snapshot",
    );
    let before = ledger::writer(fleet)?.name();
    let (id, source) = snapshot_on(fleet, &["n1", "n2", "n3"])?;
    let other = ["n1", "n2", "n3"]
        .into_iter()
        .find(|node| ![before, source.as_str()].contains(node));
    let other = other.context("there is no other node")?;
    cluster.move_ledger(other)?;
    // Only fencing can stop the pod now. The kubelet starts when its node rejoins.
    fleet.node(other)?.ok(["systemctl", "stop", "kubelet"])?;
    println!(
        "{}",
        recover(fleet, &format!("--snapshot {id} --from-member {source}"))?
    );
    cluster.healthy()?;
    let after = ledger::writer(fleet)?.name();
    ensure!(after == before, "the ledger is on {after}, not on {before}");
    Ok(())
}
