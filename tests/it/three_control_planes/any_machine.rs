//! Three machines with every role survive the loss of any one of them, including the coordinator's. The console and planned
//! restarts are tested on the same cluster.

mod console;
mod reconfigure;
mod support_bundle;

use crate::support::expect::all_ready;
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, edit, three_machines};
use crate::support::nodes::run_drill;
use crate::support::traffic::ANSWERED;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::load::{Access, Load, Writes};
use quorate_tests::product::{Fleet, kubernetes, probe, virtual_ip};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

const API_GAP: Duration = Duration::from_secs(5);
/// No lookup that begins more than this many seconds after the cut may fail.
const DNS_GAP: f64 = 15.0;
/// About a second, plus the time between two writes on a busy machine.
const HANDOVER: Duration = Duration::from_secs(2);
/// DNS has recovered once no lookup has failed for this many seconds. They hold 16 lookups, which are very unlikely to all
/// miss a dead pod that still gets half of the queries.
const QUIET: f64 = 4.0;
/// Longer than the 50 seconds after which Kubernetes marks a silent node NotReady.
const LONG: Duration = Duration::from_secs(55);
/// A holder that is cut off needs about nine seconds to find that it reaches no API server. Until then it may win the address back.
const PARTITION: Duration = Duration::from_secs(14);
const SOON: Duration = Duration::from_secs(90);
/// Requests per second, and so also a second's worth of answers.
const RATE: u32 = 20;

#[derive(Clone, Copy, Debug)]
enum Cut {
    Power,
    Packets,
}

/// How long a machine stays away.
#[derive(Clone, Copy, PartialEq)]
enum Until {
    Recovered,
    NotReady,
}

struct Cluster {
    load: Load,
    writes: Arc<Writes>,
    fleet: Fleet,
}

#[test]
fn three_machines_survive_the_loss_of_each() -> Result<()> {
    let cluster = Cluster::watch(three_machines()?)?;
    let first = cluster.holder()?.name();
    let second = if first == "n1" { "n2" } else { "n1" };
    let third = if first == "n3" { "n2" } else { "n3" };
    cluster.lose(cluster.fleet.node(first)?, Cut::Power, Until::Recovered)?;
    cluster.lose(cluster.fleet.node(second)?, Cut::Packets, Until::Recovered)?;
    cluster.stopping_haproxy_hands_over()?;
    console::follows_a_cluster(&cluster.drill(third)?)
}

#[test]
#[ignore = "runs in tests/run full"]
fn settings_roll_out_and_only_a_lost_machine_becomes_not_ready() -> Result<()> {
    let fleet = three_machines()?;
    reconfigure::all(&fleet)?;
    let cluster = Cluster::watch(fleet)?;
    cluster.lose(cluster.fleet.node("n1")?, Cut::Power, Until::Recovered)?;
    cluster.lose(cluster.holder()?, Cut::Packets, Until::NotReady)?;
    dns_recovers_without_local_proxies(&cluster)
}

/// Every node's connection is still in an HAProxy process that a reload has replaced, as it is right after forming.
fn dns_recovers_without_local_proxies(cluster: &Cluster) -> Result<()> {
    let fleet = &cluster.fleet;
    fleet.apply(&edit(&fleet.applied()?, ", nodeLocal: true", "")?, FORM)?;
    whole(fleet)?;
    let holder = cluster.holder()?;
    holder.ok(["systemctl", "reload", "haproxy"])?;
    let with_dns = kubernetes::dns_nodes(holder)?;
    let mut others = cluster.others(holder).into_iter();
    let victim = others.find(|it| with_dns.contains(it.name()));
    let (victim, since) = (victim.context("only the holder has DNS")?, probe::now()?);
    victim.power_cut()?;
    names_resolve(&cluster.others(&victim), since)?;
    let gap = dns_gap(&cluster.others(&victim), since)?;
    println!("DNS gap {gap:.1} s");
    ensure!(gap <= 10.0, "a lookup failed {gap:.1} s after the cut");
    Ok(())
}

impl Cluster {
    fn watch(fleet: Fleet) -> Result<Self> {
        let n1 = fleet.node("n1")?;
        probe::deploy(n1)?;
        whole(&fleet)?;
        let writes = Arc::new(Writes::default());
        let access = Access::kubernetes(n1)?.recording(&writes);
        let load = Load::start(&fleet.lab, access, &[virtual_ip::api()])?;
        load.at_rate(RATE);
        load.handshake_every(4.try_into()?);
        load.answered(RATE.into(), ANSWERED)?;
        Ok(Cluster {
            load,
            writes,
            fleet,
        })
    }

    fn holder(&self) -> Result<&Host> {
        virtual_ip::holder(&self.fleet.nodes)
    }

    fn others(&self, host: &Host) -> Vec<Host> {
        let all = self.fleet.nodes.iter();
        all.filter(|it| it.name() != host.name()).cloned().collect()
    }

    /// Cuts a machine off and brings it back. The gaps cover its return too.
    fn lose(&self, victim: &Host, cut: Cut, until: Until) -> Result<()> {
        let others = self.others(victim);
        let held = self.holder()?.name() == victim.name();
        let had_dns = kubernetes::dns_nodes(victim)?.contains(victim.name());
        let mut ready = kubernetes::readiness(victim)?;
        ready.remove(victim.name());

        let (start, cut_at) = (Instant::now(), probe::now()?);
        match cut {
            Cut::Power => victim.power_cut()?,
            Cut::Packets => victim.set_silent(true)?,
        }
        let recovered = names_resolve(&others, cut_at);
        recovered
            .with_context(|| format!("the API's gap is {:.1?}", self.writes.longest_gap(start)))?;
        self.load.answered(RATE.into(), ANSWERED)?;
        if until == Until::NotReady {
            eventually(SOON, "Kubernetes to notice the loss", || {
                let nodes = kubernetes::nodes(&others[0])?;
                let noticed = nodes.iter().any(|it| it.0 == victim.name() && !it.1);
                Ok((noticed && start.elapsed() >= LONG).then_some(()))
            })?;
        }
        if held && matches!(cut, Cut::Packets) {
            std::thread::sleep(PARTITION.saturating_sub(start.elapsed()));
        }
        let heir = virtual_ip::holder(&others)?;
        let away = start.elapsed();
        match cut {
            Cut::Power => victim.boot()?,
            Cut::Packets => victim.set_silent(false)?,
        }
        whole(&self.fleet)?;

        let (api, dns) = (self.writes.longest_gap(start), dns_gap(&others, cut_at)?);
        let back = start.elapsed() - away;
        println!(
            "| {victim} | {cut:?} | holder: {held} | DNS pod: {had_dns} | API gap {:.1} s | DNS gap {dns:.1} s | away {} s | back in {} s |",
            api.as_secs_f64(),
            away.as_secs(),
            back.as_secs()
        );
        ensure!(
            api <= API_GAP,
            "no write for {api:.1?}: {}",
            self.load.counts()
        );
        ensure!(dns <= DNS_GAP, "a lookup failed {dns:.1} s after the cut");
        self.ensure_no_write_is_lost(victim)?;
        kubernetes::ensure_stayed_ready(victim, &ready)?;
        let holder = self.holder()?;
        ensure!(
            holder.name() == heir.name(),
            "the virtual IP moved from {heir} to {holder} when {victim} returned"
        );
        Ok(())
    }

    fn ensure_no_write_is_lost(&self, host: &Host) -> Result<()> {
        let acknowledged = self.writes.names();
        let listed = kubectl(host, &["get", "configmaps", "--no-headers"])?;
        let names = listed.lines().filter_map(|it| it.split(' ').next());
        let stored: BTreeSet<String> = names.map(str::to_owned).collect();
        let lost: Vec<_> = acknowledged.difference(&stored).collect();
        ensure!(lost.is_empty(), "acknowledged writes are lost: {lost:?}");
        Ok(())
    }

    fn stopping_haproxy_hands_over(&self) -> Result<()> {
        let holder = self.holder()?;
        let start = Instant::now();
        holder.ok(["systemctl", "stop", "haproxy"])?;
        virtual_ip::holder(&self.others(holder))?;
        self.load.answered(RATE.into(), ANSWERED)?;
        let gap = self.writes.longest_gap(start);
        let seconds = gap.as_secs_f64();
        println!(
            "| {holder} | HAProxy stopped | holder: true | - | API gap {seconds:.1} s | - | - | - |"
        );
        ensure!(gap <= HANDOVER, "the handover took {gap:.1?}");
        holder.ok(["systemctl", "start", "haproxy"])?;
        self.fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
    }

    fn drill(self, node: &str) -> Result<Fleet> {
        // The drill sends its own writes.
        self.load.finish()?;
        let shown = run_drill(&self.fleet, &["network", node, "--for", "15s"])?;
        println!("drill network {node}: {shown}");
        let gap = shown["longest_gap_ms"].as_u64().map(Duration::from_millis);
        ensure!(gap.is_some_and(|it| it <= API_GAP), "{shown}");
        let dns = shown["dns_outage_ms"].as_f64();
        ensure!(dns.is_some_and(|it| it <= DNS_GAP * 1000.0), "{shown}");
        self.fleet.wait_health(CLUSTER, "healthy", SOON)?;
        Ok(self.fleet)
    }
}

/// The seconds from `since` to the start of the last failed lookup on these hosts.
fn dns_gap(hosts: &[Host], since: f64) -> Result<f64> {
    let lookups = probe::attempts(hosts, since)?.lookups;
    let failed = lookups.iter().filter(|it| !it.ok);
    Ok(failed.map(|it| it.at - since).fold(0.0, f64::max))
}

/// Waits until lookups have stopped failing, and the pod on each host has reached the service since. Some calls still fail,
/// because the lost machine's replica stays in the service until its node is NotReady.
fn names_resolve(hosts: &[Host], since: f64) -> Result<()> {
    eventually(ANSWERED, "names to resolve again", || {
        // Later attempts may still fail.
        let known = probe::now()? - probe::TIMEOUT;
        let gap = dns_gap(hosts, since)?;
        ensure!(
            known >= since + gap + QUIET,
            "a lookup failed {gap:.1} s after the cut"
        );
        served(hosts, known - QUIET).map(Some)
    })
}

/// Checks that the pod on each host has resolved and called the service since then.
fn served(hosts: &[Host], since: f64) -> Result<()> {
    for host in hosts {
        let seen = probe::attempts(std::slice::from_ref(host), since)?;
        let both = seen.lookups.iter().any(|it| it.ok) && seen.calls.iter().any(|it| it.ok);
        ensure!(both, "the pod on {host} gets no answers: {seen:?}");
    }
    Ok(())
}

/// Waits until the cluster can lose another machine. Each host is asked first, because after a short outage Kubernetes and
/// quorate may still report the state from before it.
fn whole(fleet: &Fleet) -> Result<()> {
    let since = probe::now()?;
    eventually(SOON, "every machine to serve", || {
        served(&fleet.nodes, since)?;
        for host in &fleet.nodes {
            let own = format!("--server=https://{}:6443", host.ip());
            kubectl(host, &[&own, "get", "--raw=/readyz"])?;
            for unit in ["haproxy.service", virtual_ip::UNIT] {
                host.ok(["systemctl", "is-active", unit])?;
            }
        }
        let dns = kubernetes::dns_nodes(fleet.node("n1")?)?;
        ensure!(dns.len() >= 2, "DNS is served only by {dns:?}");
        Ok(Some(()))
    })?;
    all_ready(fleet, &MEMBERS)?;
    fleet.wait_health(CLUSTER, "healthy", SOON).map(drop)
}
