//! Traffic leaves a machine only if it is lost, and comes back with it.

use crate::support::fleets::SOON;
use crate::support::production::{LEASE_HOLDERS, Production, WITHDRAWAL};
use anyhow::{Result, ensure};
use quorate_tests::lab::{Host, each, eventually};
use quorate_tests::product::virtual_ip;
use std::thread::sleep;
use std::time::Duration;

/// Longer than a withdrawal takes.
const FAULT: Duration = Duration::from_secs(7);
const NOTICED: &str = "a node has stopped answering";
const WITHDREW: &str = "withdrew the pods of a lost node";

/// How often the agents have logged this.
fn logged(cluster: &Production, words: &str) -> Result<usize> {
    let count = |host: &Host| -> Result<usize> {
        let log = host.ok([
            "journalctl",
            "--boot",
            "--unit=quorate-agent",
            "--output=cat",
        ])?;
        Ok(log.matches(words).count())
    };
    cluster.fleet.nodes.iter().map(count).sum()
}

/// Fails if a pod of the shop is not ready at any time during the fault. Returns whether a control plane found a node silent.
fn stays_ready(cluster: &Production, set_fault: impl Fn(bool) -> Result<()>) -> Result<bool> {
    let ready_since = || {
        let times = r#"-o=jsonpath={..conditions[?(@.type=="Ready")].lastTransitionTime}"#;
        eventually(SOON, "the pods of the shop", || {
            cluster
                .kubectl(&["get", "pods", "-l", "app=shop", times])
                .map(Some)
        })
    };
    let before = ready_since()?;
    let noticed = logged(cluster, NOTICED)?;
    set_fault(true)?;
    sleep(FAULT);
    set_fault(false)?;
    let after = ready_since()?;
    ensure!(
        after == before,
        "the pods were ready since {before}, and changed at {after}"
    );
    Ok(logged(cluster, NOTICED)? > noticed)
}

fn set_dropped(host: &Host, ports: &str, is_dropped: bool) -> Result<()> {
    let rules = match is_dropped {
        true => format!(
            "add table inet closed; add chain inet closed input {{ type filter hook input priority -10; }}; \
             add rule inet closed input iifname != lo tcp dport {{ {ports} }} drop"
        ),
        false => "delete table inet closed".to_owned(),
    };
    host.ok(["nft", &rules]).map(drop)
}

pub fn closed_ports_move_no_traffic(cluster: &Production) -> Result<()> {
    let node = cluster.node("n3")?;
    // With both ports closed, only the pods show that the node is alive.
    for (ports, is_silent) in [("10250", false), ("10250, 10256", true)] {
        let noticed = stays_ready(cluster, |on| set_dropped(node, ports, on))?;
        ensure!(noticed == is_silent, "without {ports}, silent is {noticed}");
    }
    Ok(())
}

pub fn a_stopped_kubelet_moves_no_traffic(cluster: &Production) -> Result<()> {
    let node = cluster.node("n3")?;
    // A kubelet that starts marks its pods as not ready until it has probed them, so the check ends before that.
    let noticed = stays_ready(cluster, |on| match on {
        true => node.ok(["systemctl", "stop", "kubelet"]).map(drop),
        false => Ok(()),
    });
    node.ok(["systemctl", "start", "kubelet"])?;
    ensure!(!noticed?, "the node counted as silent");
    // The next step must not see that change.
    sleep(FAULT);
    Ok(())
}

pub fn one_cut_link_moves_no_traffic(cluster: &Production) -> Result<()> {
    let one = cluster.node("n2")?;
    let other = cluster.node("n3")?;
    cluster.may_fail_visits(FAULT + WITHDRAWAL, "some visits cross the link");
    cluster.may_restart(&LEASE_HOLDERS, "an etcd member may lose its leader");
    let noticed = stays_ready(cluster, |on| match on {
        true => one.cut_from(other),
        false => one.heal_from(other),
    })?;
    ensure!(noticed, "no control plane noticed the cut");
    Ok(())
}

/// The visitors reach both holders of the virtual IP.
pub fn a_holder_that_is_cut_off_draws_no_visitors(cluster: &Production) -> Result<()> {
    const WRONG_MAC: &str = "02:00:00:00:00:99";
    const NEXT_ANNOUNCEMENT: Duration = Duration::from_secs(12);
    /// The next holder takes over within two seconds, and says so again five seconds later.
    const TAKEOVER: Duration = Duration::from_secs(8);
    let holder = virtual_ip::holder(&cluster.fleet.nodes)?;
    let mut others = cluster.fleet.nodes.clone();
    others.retain(|host| host.name() != holder.name());

    let entry = format!("{} dev eth0", virtual_ip::ADDRESS);
    let ip = |line: String| others[0].ok(line.split(' '));
    ip(format!(
        "ip neighbour replace {entry} lladdr {WRONG_MAC} nud reachable"
    ))?;
    eventually(NEXT_ANNOUNCEMENT, "the holder's announcement", || {
        Ok((!ip(format!("ip neighbour show {entry}"))?.contains(WRONG_MAC)).then_some(()))
    })?;

    cluster.may_restart(&[holder.name()], "it is cut off");
    cluster.may_restart(&LEASE_HOLDERS, "etcd may lose its leader");
    cluster.may_fail_visits(TAKEOVER, "the holder is cut off");
    each(&others, |other| holder.cut_from(other))?;
    sleep(TAKEOVER + NEXT_ANNOUNCEMENT);
    each(&others, |other| holder.heal_from(other)).map(drop)
}

pub fn traffic_leaves_and_returns_without_a_coordinator(cluster: &Production) -> Result<()> {
    let systemctl = |verb: &str, unit: &str| {
        each(&cluster.fleet.nodes[..3], |host| {
            host.ok(["systemctl", verb, unit]).map(drop)
        })
    };
    let node = cluster.node("n3")?;
    let before = logged(cluster, WITHDREW)?;
    systemctl("stop", "quorate-coordinator")?;
    systemctl("restart", "quorate-agent")?;
    // The agents have to hear the node once.
    sleep(Duration::from_secs(3));
    cluster.may_restart(&LEASE_HOLDERS, "n3 cannot renew its leases");
    cluster.may_restart(&["n3/default/ledger"], "n3 may fence itself");
    cluster.may_fail_visits(WITHDRAWAL, "n3 is lost");
    node.set_silent(true)?;
    sleep(FAULT);
    let withdrew = logged(cluster, WITHDREW)? > before;
    cluster.may_fail_visits(Duration::from_secs(3), "n3 has also taken the virtual IP");
    node.set_silent(false)?;
    let returned = eventually(Duration::from_secs(10), "the shop on n3", || {
        let pods = cluster.ready_pods("shop")?;
        Ok(pods.iter().any(|pod| pod.1 == "n3").then_some(()))
    });
    systemctl("start", "quorate-coordinator")?;
    ensure!(withdrew, "no agent withdrew the pods of n3");
    returned
}
