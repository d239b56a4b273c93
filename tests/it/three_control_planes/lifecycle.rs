//! Three machines through their life. Each step starts from the cluster that the step before it left.

use crate::support::certificates::{
    certificate_serials, change_certificates, ensure_all_renewed, ensure_san,
};
use crate::support::expect::{all_ready, ensure_nodes, ensure_serves, ensure_voters};
use crate::support::fleets::{CLUSTER, FORM, SOON, three_machines};
use crate::support::nodes::{ensure_leadership_transfer, make_etcd_leader, node_command};
use crate::support::recovery::restore_new_snapshot;
use crate::support::rotation::move_clients;
use crate::support::steps::steps;
use crate::support::traffic::{ANSWERED, SOME, ensure_none_failed, start_load};
use anyhow::{Result, ensure};
use quorate_tests::lab::eventually;
use quorate_tests::product::load::{Target, ensure_no_failures};
use quorate_tests::product::{Fleet, endpoint, etcd, virtual_ip};
use std::time::{Duration, Instant};

#[test]
fn a_cluster_through_its_life() -> Result<()> {
    let mut fleet = three_machines()?;
    steps!(&mut fleet => rotate_to_a_name, renew, replace_with_a_dead_join, remove_the_etcd_leader, restore)
}

fn by_name() -> Target {
    Target {
        host: "api.lab".to_owned(),
        ..Target::at(virtual_ip::ADDRESS.into(), 9443)
    }
}

fn rotate_to_a_name(fleet: &Fleet) -> Result<()> {
    let (from, to) = (virtual_ip::api(), by_name());
    fleet.lab.alias(&to.host, &[to.at])?;
    let (access, load) = start_load(fleet, "n1", &from)?;
    let operation = endpoint::begin(fleet, CLUSTER, &to, endpoint::HELD)?;
    move_clients(fleet, &load, &from, &to)?;
    endpoint::change(fleet, CLUSTER, &["drop"])?;
    endpoint::finish(fleet, &operation)?;
    endpoint::wait_converged(fleet, CLUSTER, &to)?;
    ensure_san(fleet, &access, &to.host, true)?;
    ensure_no_failures(&load.finish()?, SOME)
}

fn renew(fleet: &Fleet) -> Result<()> {
    let (_, load) = start_load(fleet, "n1", &by_name())?;
    let before = certificate_serials(fleet, CLUSTER)?;
    change_certificates(fleet, &["renew"])?;
    ensure_all_renewed(&before, &certificate_serials(fleet, CLUSTER)?)?;
    load.answered(SOME, ANSWERED)?;
    ensure_none_failed(&load.finish()?)
}

/// The new machine loses power while it is an etcd learner. With plain kubeadm, that learner would block every later join.
fn replace_with_a_dead_join(fleet: &mut Fleet) -> Result<()> {
    fleet.add(&["n4"])?;
    let (n2, n4) = (fleet.node("n2")?, fleet.node("n4")?);
    let address = n4.ip().to_string();
    let replace = ["node", "replace", "n3", "n4", "--address", &address];
    let operation = fleet.quorate(&[&replace[..], &["--yes", "--no-wait"]].concat())?;
    let manifest = n4.disk().join("etc/kubernetes/manifests/etcd.yaml");
    let deadline = Instant::now() + FORM;
    // The kubelet starts etcd about a second after this file appears, and only a started learner can be promoted.
    while !manifest.exists() {
        ensure!(
            Instant::now() < deadline,
            "n4 did not begin to join:\n{}",
            fleet.journals()
        );
        std::thread::sleep(Duration::from_millis(10));
    }
    n4.power_cut()?;
    let died = Instant::now();
    let learners = || anyhow::Ok(etcd::members(n2)?.iter().filter(|it| it.learner).count());
    ensure!(
        learners()? == 1,
        "n4 is no learner: {:?}",
        etcd::members(n2)
    );
    eventually(SOON, "the dead learner to be removed", || {
        Ok((learners()? == 0).then_some(()))
    })?;
    println!("the dead learner was removed after {:.0?}", died.elapsed());

    n4.boot()?;
    fleet.wait_operation(operation.trim(), FORM)?;
    ensure_voters(n2, &["n1", "n2", "n4"])?;
    all_ready(fleet, &["n1", "n2", "n4"])
}

fn remove_the_etcd_leader(fleet: &Fleet) -> Result<()> {
    // The connections to the holder of the virtual IP would end when the address moves.
    let goes = match virtual_ip::holder(&fleet.nodes)?.name() {
        "n4" => "n2",
        _ => "n4",
    };
    let stay = Vec::from_iter(["n1", "n2", "n4"].into_iter().filter(|it| *it != goes));
    make_etcd_leader(fleet, goes)?;
    let (_, load) = start_load(fleet, "n1", &by_name())?;
    ensure_leadership_transfer(&node_command(fleet, &["remove", goes, "--verbose"])?, 2)?;
    load.answered(SOME, ANSWERED)?;
    ensure_none_failed(&load.finish()?)?;
    ensure_voters(fleet.node("n1")?, &stay)?;
    ensure_nodes(fleet, &stay)
}

fn restore(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let voters = etcd::voters(n1)?;
    let voters = Vec::from_iter(voters.iter().map(String::as_str));
    restore_new_snapshot(fleet, "n1", &voters)?;
    ensure_voters(n1, &voters)?;
    all_ready(fleet, &voters)?;
    ensure_serves(fleet, "n1")
}
