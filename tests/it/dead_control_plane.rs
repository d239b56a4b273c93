//! The effect on pods when the coordinator, the load balancer or the etcd leader dies.

use crate::dead_kubernetes::{
    BACK, FAILOVER, placed, run_on_one, running, wait_self_fencing, wait_untainted, with_policy,
};
use crate::formation::hosts;
use crate::kubernetes::{FORM, all_ready, fleet};
use crate::removal_kubernetes::lead;
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::{Fleet, kubernetes};
use std::thread;
use std::time::{Duration, Instant};

const ALL: [&str; 4] = ["n1", "n2", "n3", "w1"];
/// Five times the delay after which a node fences itself.
const OUTAGE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_secs(2);

#[test]
#[ignore = "runs in tests/run full"]
fn pods_outlive_the_coordinator_the_load_balancer_and_a_control_plane() -> Result<()> {
    let fleet = fleet(&["n1", "n2", "n3", "w1", "lb"])?;
    let text = kubernetes::file(&fleet, "prod", &["n1", "n2", "n3"], &["w1"], Some("lb"))?;
    fleet.apply(&with_policy(&text, "{policy: fence}"), FORM)?;
    all_ready(&fleet, &ALL)?;
    wait_self_fencing(&fleet)?;

    // Schedule the pods on a control plane other than n1, which this test queries.
    let n1 = fleet.node("n1")?;
    kubernetes::kubectl(n1, &["cordon", "n1", "w1"])?;
    let dies = run_on_one(&fleet, true)?;
    kubernetes::kubectl(n1, &["uncordon", "n1", "w1"])?;
    coordinator_and_load_balancer_die(&fleet)?;

    lead(&fleet, &dies)?;
    fleet.node(&dies)?.power_cut()?;
    let died = Instant::now();
    let what = format!("the pods of {dies}, which led etcd, to run elsewhere");
    let took = eventually(FAILOVER * 2, &what, || {
        let nodes = placed(n1)?;
        Ok((!nodes.contains(&dies)).then(|| died.elapsed()))
    })?;
    println!("{what} took {:.1} s", took.as_secs_f64());
    ensure!(took <= FAILOVER, "failover exceeded the documented limit");
    fleet.node(&dies)?.boot()?;
    wait_untainted(&fleet, &dies)?;
    all_ready(&fleet, &ALL)
}

/// They may share a machine. Every node can still reach the control planes, so none may fence itself.
fn coordinator_and_load_balancer_die(fleet: &Fleet) -> Result<()> {
    let hosts = hosts(fleet, &ALL)?;
    let before: Vec<(String, Vec<String>)> = hosts
        .iter()
        .map(|it| kubelet_and_containers(it))
        .collect::<Result<_>>()?;
    let balancer = fleet.node("lb")?;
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
            let gone = gone.filter(|_| host.name() == "w1");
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
    all_ready(fleet, &ALL)?;
    wait_self_fencing(fleet)
}

/// The kubelet's start time (fencing stops it before any pod), and the running containers.
fn kubelet_and_containers(host: &Host) -> Result<(String, Vec<String>)> {
    let properties = "--property=ActiveState,ActiveEnterTimestampMonotonic";
    let kubelet = host.ok(["systemctl", "show", properties, "kubelet"])?;
    ensure!(kubelet.contains("ActiveState=active"), "{host}: {kubelet}");
    Ok((kubelet, running(host)?))
}
