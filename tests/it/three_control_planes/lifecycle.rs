//! The production cluster through its life. Slow cores do not carry it reliably, so CI runs only the changes that [`bare`] has too.

pub mod bare;

use super::any_machine::{self, console};
use super::harm::{coordinators, fencing};
use crate::support::expect::{all_ready, ensure_voters};
use crate::support::fleets::CLUSTER;
use crate::support::nodes::node_command;
use crate::support::production::{LEASE_HOLDERS, Production, firewall, ledger};
use crate::support::recovery::{recover, recover_with_answer, snapshot_on};
use anyhow::{Context, Result, ensure};
use bare::{by_name, not_the_holder, under_load};
use quorate_tests::product::kubernetes;
use quorate_tests::product::packages::are_unoptimized;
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

fn rotate_to_a_name(cluster: &Production) -> Result<()> {
    firewall::open(&cluster.fleet, by_name().port)?;
    bare::rotate_to_a_name(&cluster.fleet)
}

fn renew(cluster: &Production) -> Result<()> {
    cluster.may_restart(
        &["/etcd-", "kube-apiserver"],
        "they load their certificates",
    );
    cluster.may_restart(&LEASE_HOLDERS, "their API server is away");
    bare::renew(&cluster.fleet)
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
    cluster.may_restart(&[&bare::next_to_go(&cluster.fleet)?], "it is removed");
    bare::remove_the_etcd_leader(&cluster.fleet)
}

fn restore(cluster: &Production) -> Result<()> {
    cluster.may_restart(
        &["/kube-system/"],
        "the control planes start from the snapshot",
    );
    bare::restore(&cluster.fleet)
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
