//! `tests/run bench loss`: what an application's visitors see when the machine with the virtual IP and one of three replicas loses power.
//!
//! Kubernetes alone is the same cluster with quorate stopped, so it has the same HAProxy and keepalived. That HAProxy retries a
//! connection to a lost pod, so other visitors use the node port of a surviving machine.

use super::pairs::{Figures, Method, compare};
use super::{CLUSTER, LONG, NODES, seconds};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Lab, eventually};
use quorate_tests::product::kubernetes::{self, kubectl};
use quorate_tests::product::visitors::{APPLICATIONS, Visit, Visitors, visit};
use quorate_tests::product::{Fleet, virtual_ip};
use std::net::{IpAddr, SocketAddr};
use std::thread::sleep;
use std::time::{Duration, Instant};

const SHOP: SocketAddr = SocketAddr::new(IpAddr::V4(virtual_ip::ADDRESS), 80);
const FRONTEND: &str =
    "loadBalancer: {frontends: [{name: shop, port: 80, backendPort: 30080, to: workers}], ";
/// Kubernetes notices the loss after 50 seconds, which begin again if the controller manager has to move.
const OBSERVED: Duration = Duration::from_secs(100);
/// Lets the load balancers and the agents find a machine that has returned.
const SETTLED: Duration = Duration::from_secs(15);
/// HAProxy's timeout for one attempt to connect.
const SLOW: Duration = Duration::from_millis(500);

pub fn run(pairs: u32) -> Result<()> {
    let fleet = kubernetes::fleet(Lab::open()?, &NODES)?;
    virtual_ip::add_artifacts(&fleet)?;
    let text = virtual_ip::file_all_roles(&fleet, CLUSTER, &NODES)?;
    let text = text.replace("loadBalancer: {", FRONTEND) + "deadNodes: {policy: fence}\n";
    fleet.apply(&text, LONG)?;
    // One replica on each machine, to which it returns after the loss.
    let manifest = APPLICATIONS
        .replace("replicas: 4", "replicas: 3")
        .replace("ScheduleAnyway", "DoNotSchedule");
    kubernetes::apply(&fleet.nodes[0], &manifest)?;
    compare("loss", pairs, "failed_visits", |method| {
        measure(&fleet, method)
    })
}

fn measure(fleet: &Fleet, method: Method) -> Result<Figures> {
    await_whole(fleet)?;
    sleep(SETTLED);
    if method == Method::Baseline {
        super::control_quorate(fleet, "stop")?;
    }
    let victim = virtual_ip::holder(&fleet.nodes)?;
    let survivor = fleet.nodes.iter().find(|host| host.ip() != victim.ip());
    let node_port = SocketAddr::from((survivor.context("no survivor")?.ip(), 30080));
    let start = |address| Visitors::start(&fleet.lab, address);
    let groups = [start(SHOP)?, start(node_port)?];
    let cut = Instant::now();
    victim.power_cut()?;
    sleep(OBSERVED);
    let [balanced, direct] = groups.map(|visitors| visitors.visits());
    victim.boot()?;
    super::control_quorate(fleet, "start")?;
    let failures = |visits: &[Visit]| {
        let failed = visits.iter().filter(|visit| visit.error.is_some());
        let times = Vec::from_iter(failed.map(|visit| visit.began - cut));
        println!("failed visits began after {times:.1?}");
        let last = times.last().copied().unwrap_or_default();
        (times.len() as f64, seconds(last))
    };
    let ((failed, last), (failed_direct, last_direct)) = (failures(&balanced), failures(&direct));
    let is_slow = |visit: &&Visit| visit.error.is_none() && visit.ended - visit.began >= SLOW;
    Ok(Figures::from([
        ("visits", balanced.len() as f64),
        ("failed_visits", failed),
        (
            "slow_visits",
            balanced.iter().filter(is_slow).count() as f64,
        ),
        ("last_failure_seconds", last),
        ("node_port_failed_visits", failed_direct),
        ("node_port_last_seconds", last_direct),
    ]))
}

fn await_whole(fleet: &Fleet) -> Result<()> {
    fleet.wait_health(CLUSTER, "healthy", LONG)?;
    eventually(LONG, "a replica on every machine", || {
        let ready = "-o=jsonpath={.items[*].endpoints[?(@.conditions.ready==true)].nodeName}";
        let shop = "--selector=kubernetes.io/service-name=shop";
        let nodes = kubectl(&fleet.nodes[0], &["get", "endpointslices", shop, ready])?;
        ensure!(NODES.iter().all(|node| nodes.contains(node)), "{nodes}");
        let visit_all = || (0..30).try_for_each(|_| visit(SHOP));
        fleet.lab.beside_hosts(visit_all)?.map(Some)
    })
}
