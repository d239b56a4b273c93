//! Where and when pods run after Kubernetes nodes die and return, and recovery once too many have died.

mod quorum_lost;
pub mod volume;

use crate::support::clusters::behind_load_balancers;
use crate::support::expect::all_ready;
use crate::support::failover::{
    BACK, FAILOVER, node_detail, pod_nodes, run_on_one, running_containers, wait_self_fencing,
    wait_untainted,
};
use crate::support::fleets::{FIVE_NODES, FORM, hosts, with_policy};
use crate::support::nodes::make_etcd_leader;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::Fleet;
use quorate_tests::{runner::Steps, steps};
use std::thread;
use std::time::{Duration, Instant};

/// Five times the delay after which a node fences itself.
const OUTAGE: Duration = Duration::from_secs(60);
/// Ten seconds, and up to half of that as jitter.
const KUBELET_BACKOFF: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_secs(2);
const TAINT: &str = "{policy: taint}";

pub fn pods_of_a_dead_node_run_elsewhere_and_a_lost_quorum_is_recovered() -> Steps<Fleet> {
    Steps::on(behind_load_balancers)
        .each(steps![a_worker_loses_power])
        .prepare(steps![turn_on_fencing])
        .each(steps![
            volume::is_attached_elsewhere,
            coordinator_and_load_balancer_die,
            the_etcd_leader_loses_power,
        ])
        .chain(steps![
            quorum_lost::from_the_survivor,
            quorum_lost::the_lost_members_stay_out,
            quorum_lost::grow_again,
        ])
}

fn a_worker_loses_power(fleet: &Fleet) -> Result<()> {
    fleet.apply(&with_policy(&fleet.applied()?, TAINT), FORM)?;
    let (dies, lives) = run_on_one(fleet, ["w1", "w2"])?;
    pods_move(fleet, dies, lives)
}

fn the_etcd_leader_loses_power(fleet: &Fleet) -> Result<()> {
    let (dies, lives) = run_on_one(fleet, ["n2", "n3"])?;
    make_etcd_leader(fleet, dies)?;
    pods_move(fleet, dies, lives)
}

fn pods_move(fleet: &Fleet, dies: &str, lives: &str) -> Result<()> {
    fleet.node(dies)?.power_cut()?;
    moved(fleet, lives, Instant::now())?;
    let printed = node_detail(fleet, dies)?;
    ensure!(printed.contains("out of service"), "{printed}");
    fleet.node(dies)?.boot()?;
    wait_untainted(fleet, dies)?;
    let nodes = pod_nodes(fleet.node("n1")?)?;
    ensure!(nodes == [lives; 2], "they moved again: {nodes:?}");
    Ok(())
}

/// Waits until both pods run on `to`, which must happen within the documented limit.
fn moved(fleet: &Fleet, to: &str, since: Instant) -> Result<()> {
    let n1 = fleet.node("n1")?;
    let took = eventually(FAILOVER * 2, &format!("the pods to run on {to}"), || {
        Ok((pod_nodes(n1)? == [to; 2]).then(|| since.elapsed()))
    })?;
    let retry = kubelet_retry(fleet.node(to)?, since)?;
    println!("the pods ran on {to} after {took:.1?}, with {retry:?} allowed for its kubelet");
    ensure!(
        took <= FAILOVER + retry,
        "failover exceeded the documented limit"
    );
    Ok(())
}

/// A kubelet may learn of a pod before the API server's node authorizer does. It is then refused the pod's claim, and backs
/// off. That is a race within Kubernetes, so the test waits longer, but only if the kubelet has logged the refusal.
fn kubelet_retry(host: &Host, since: Instant) -> Result<Duration> {
    let since = format!("--since=-{}s", since.elapsed().as_secs());
    let log = host.ok(["journalctl", "--unit=kubelet", &since])?;
    let refused =
        |line: &str| line.contains("Error syncing pod") && line.contains("no relationship found");
    Ok(match log.lines().any(refused) {
        true => KUBELET_BACKOFF,
        false => Duration::ZERO,
    })
}

fn turn_on_fencing(fleet: &Fleet) -> Result<()> {
    let without_policy = fleet.applied()?.replace(&with_policy("", TAINT), "");
    fleet.apply(&with_policy(&without_policy, "{policy: fence}"), FORM)?;
    wait_self_fencing(fleet)
}

/// They may share a machine. Every node can still reach the control planes, so none may fence itself.
fn coordinator_and_load_balancer_die(fleet: &Fleet) -> Result<()> {
    let hosts = hosts(fleet, &FIVE_NODES)?;
    let before: Vec<(String, Vec<String>)> = hosts
        .iter()
        .map(|it| kubelet_and_containers(it))
        .collect::<Result<_>>()?;
    let balancer = fleet.node("lb1")?;
    fleet.coordinator.power_cut()?;
    balancer.power_cut()?;
    let since = Instant::now();
    while since.elapsed() < OUTAGE {
        for (host, (kubelet, pods)) in hosts.iter().zip(&before) {
            let now = kubelet_and_containers(host)?;
            let after = since.elapsed().as_secs();
            ensure!(now.0 == *kubelet, "{host} after {after} s: {}", now.0);
            // Only on a worker could every pod run on another node.
            let gone = pods.iter().find(|it| !now.1.contains(it));
            let gone = gone.filter(|_| host.name().starts_with('w'));
            ensure!(
                gone.is_none(),
                "{host} after {after} s: {gone:?} has stopped"
            );
        }
        thread::sleep(POLL);
    }
    balancer.boot()?;
    fleet.coordinator.boot()?;
    fleet.wait_health("prod", "healthy", BACK)?;
    let fenced = &fleet.status("prod")?["fenced_nodes"];
    ensure!(fenced.as_array().is_some_and(Vec::is_empty), "{fenced}");
    all_ready(fleet, &FIVE_NODES)?;
    wait_self_fencing(fleet)
}

/// The kubelet's start time, and the running containers.
fn kubelet_and_containers(host: &Host) -> Result<(String, Vec<String>)> {
    let properties = "--property=ActiveState,ActiveEnterTimestampMonotonic";
    let kubelet = host.ok(["systemctl", "show", properties, "kubelet"])?;
    ensure!(kubelet.contains("ActiveState=active"), "{host}: {kubelet}");
    Ok((kubelet, running_containers(host)?))
}
