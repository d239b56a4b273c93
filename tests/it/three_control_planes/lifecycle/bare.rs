//! Three control planes behind a virtual IP, with one coordinator and nothing else, while clients read, write and watch.
//!
//! This is kinder than the production cluster, which slow cores do not carry reliably: it has no standbys, fencing, firewall, Traefik or application.

use crate::support::certificates::{
    certificate_serials, change_certificates, ensure_all_renewed, ensure_san,
};
use crate::support::clusters::bare;
use crate::support::expect::{all_ready, ensure_nodes, ensure_serves, ensure_voters};
use crate::support::fleets::CLUSTER;
use crate::support::nodes::{ensure_leadership_transfer, make_etcd_leader, node_command};
use crate::support::recovery::restore_new_snapshot;
use crate::support::rotation::move_clients;
use crate::support::traffic::{ensure_undisturbed, start_load, without_failed_requests_at};
use anyhow::{Context, Result};
use quorate_tests::product::load::Target;
use quorate_tests::product::{Fleet, endpoint, etcd, virtual_ip};
use quorate_tests::{runner::Steps, steps};

pub fn control_planes_change_and_lose_no_request() -> Steps<Fleet> {
    Steps::on(bare)
        .prepare(steps![rotate_to_a_name])
        .each(steps![renew])
        .chain(steps![remove_the_etcd_leader, restore])
        .with_checkpoints()
}

pub fn by_name() -> Target {
    Target {
        host: "api.lab".to_owned(),
        ..Target::at(virtual_ip::ADDRESS.into(), 9443)
    }
}

pub fn under_load(fleet: &Fleet, change: impl FnOnce() -> Result<()>) -> Result<()> {
    without_failed_requests_at(fleet, &by_name(), change)
}

/// One of these nodes that does not hold the virtual IP, whose connections would end when the address moves.
pub fn not_the_holder<'a>(fleet: &Fleet, names: &[&'a str]) -> Result<&'a str> {
    let holder = virtual_ip::holder(&fleet.nodes)?.name();
    let other = names.iter().copied().find(|it| *it != holder);
    other.context("there is no other node")
}

pub fn rotate_to_a_name(fleet: &Fleet) -> Result<()> {
    let from = virtual_ip::api();
    let to = by_name();
    fleet.lab.alias(&to.host, &[to.at])?;
    let (access, load) = start_load(fleet, "n1", &from)?;
    let operation = endpoint::begin(fleet, CLUSTER, &to, endpoint::HELD)?;
    move_clients(fleet, &load, &from, &to)?;
    endpoint::change(fleet, CLUSTER, &["drop"])?;
    endpoint::finish(fleet, &operation)?;
    endpoint::wait_converged(fleet, CLUSTER, &to)?;
    ensure_san(fleet, &access, &to.host, true)?;
    ensure_undisturbed(load)
}

pub fn renew(fleet: &Fleet) -> Result<()> {
    let before = certificate_serials(fleet, CLUSTER)?;
    under_load(fleet, || change_certificates(fleet, &["renew"]))?;
    ensure_all_renewed(&before, &certificate_serials(fleet, CLUSTER)?)
}

/// The node that [`remove_the_etcd_leader`] removes.
pub fn next_to_go(fleet: &Fleet) -> Result<String> {
    let voters = etcd::voters(fleet.node("n1")?)?;
    let voters = Vec::from_iter(voters.iter().map(String::as_str));
    not_the_holder(fleet, &voters[1..]).map(str::to_owned)
}

pub fn remove_the_etcd_leader(fleet: &Fleet) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let voters = etcd::voters(n1)?;
    let mut voters = Vec::from_iter(voters.iter().map(String::as_str));
    let goes = next_to_go(fleet)?;
    make_etcd_leader(fleet, &goes)?;
    under_load(fleet, || {
        ensure_leadership_transfer(&node_command(fleet, &["remove", &goes, "--verbose"])?, 2)
    })?;
    voters.retain(|it| *it != goes);
    ensure_voters(n1, &voters)?;
    ensure_nodes(fleet, &voters)
}

/// The recovery must stop the other member even without a kubelet.
pub fn restore(fleet: &Fleet) -> Result<()> {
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
