//! The production cluster survives the loss of any one machine. The console and planned restarts are tested on it too.

pub mod console;
mod reconfigure;
mod support_bundle;

use crate::support::expect::all_ready;
use crate::support::fleets::{CLUSTER, FORM, MEMBERS, edit};
use crate::support::nodes::run_drill;
use crate::support::production::{Production, WITHDRAWAL, ledger};
use crate::support::traffic::ANSWERED;
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, eventually, with_margin};
use quorate_tests::product::kubernetes::kubectl;
use quorate_tests::product::load::{Access, Load, Writes};
use quorate_tests::product::packages::are_unoptimized;
use quorate_tests::product::{Fleet, kubernetes, probe, virtual_ip};
use quorate_tests::{runner::Steps, steps};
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
    LedgerMoved,
    NotReady,
}

struct Cluster<'a> {
    load: Load,
    writes: Arc<Writes>,
    production: &'a Production,
    fleet: &'a Fleet,
}

pub fn settings_roll_out_and_only_a_lost_machine_becomes_not_ready() -> Steps<Production> {
    Steps::on(Production::boot).each(steps![
        reconfigure::audit_policy,
        reconfigure::kubelet_setting,
        reconfigure::kube_proxy_setting,
        reconfigure::containerd_setting,
        reconfigure::blocked_drain,
        reconfigure::drain_and_uncordon,
        reconfigure::reboot_required,
        power_cut_of_n1,
        power_cut_of_n2,
        power_cut_of_n3,
        long_partition,
        dns_recovers_without_local_proxies,
    ])
}

/// The test is kinder to unoptimized packages. With them, a loss saturates two slow cores, and the surviving API servers then take
/// seconds to answer although the traffic has long moved. Only `tests/run full` holds the documented limit.
fn tolerated_api_gap() -> Duration {
    match are_unoptimized() {
        true => with_margin(API_GAP),
        false => API_GAP,
    }
}

pub fn power_cut_of_the_leader(production: &Production) -> Result<()> {
    Cluster::watch(production)?.lose(production.leader()?, Cut::Power, Until::Recovered)
}

fn power_cut_of_n1(production: &Production) -> Result<()> {
    power_cut_of(production, "n1")
}

fn power_cut_of_n2(production: &Production) -> Result<()> {
    power_cut_of(production, "n2")
}

fn power_cut_of_n3(production: &Production) -> Result<()> {
    power_cut_of(production, "n3")
}

fn power_cut_of(production: &Production, name: &str) -> Result<()> {
    let victim = production.node(name)?;
    Cluster::watch(production)?.lose(victim, Cut::Power, Until::LedgerMoved)
}

/// The machine has the virtual IP and the ledger, whose volume it can still write to.
pub fn partition_of_the_holder(production: &Production) -> Result<()> {
    let cluster = Cluster::watch(production)?;
    production.move_ledger(cluster.holder()?.name())?;
    cluster.lose(cluster.holder()?, Cut::Packets, Until::LedgerMoved)
}

fn long_partition(production: &Production) -> Result<()> {
    let cluster = Cluster::watch(production)?;
    let victim = cluster.holder()?;
    cluster.lose(victim, Cut::Packets, Until::NotReady)?;
    eventually(SOON, "the node to get visitors again", || {
        Ok((shop_weight(cluster.holder()?, victim)? > 0).then_some(()))
    })
}

fn shop_weight(balancer: &Host, node: &Host) -> Result<u32> {
    // The columns are a server's address, its port and its current weight.
    let ask = format!(
        r#"echo show servers state | socat - /run/haproxy/admin.sock | awk '$5 == "{}" && $19 == 30080 {{print $8}}'"#,
        node.ip()
    );
    let answer = balancer.ok(["sh", "-c", &ask])?;
    Ok(answer.lines().next().context("no weight")?.parse()?)
}

pub fn haproxy_stops(production: &Production) -> Result<()> {
    Cluster::watch(production)?.stopping_haproxy_hands_over()?;
    production.may_restart(&["/probe/"], "no later step needs them");
    probe::remove(production.alive()?)
}

/// The machine neither leads the coordinators nor has the virtual IP.
pub fn drill_of_a_follower(production: &Production) -> Result<()> {
    let fleet = &production.fleet;
    let busy = [production.leader()?, virtual_ip::holder(&fleet.nodes)?].map(Host::name);
    let node = MEMBERS.into_iter().rfind(|name| !busy.contains(name));
    let node = node.context("no follower")?;
    production.may_restart(&[node], "it is cut off");
    production.may_fail_visits(FORM, "the drill chooses the time of the cut");
    let shown = run_drill(fleet, &["network", node, "--for", "15s"])?;
    println!("drill network {node}: {shown}");
    let gap = shown["longest_gap_ms"].as_u64().map(Duration::from_millis);
    ensure!(gap.is_some_and(|gap| gap <= tolerated_api_gap()), "{shown}");
    let dns = shown["dns_outage_ms"].as_f64();
    ensure!(dns.is_some_and(|gap| gap <= DNS_GAP * 1000.0), "{shown}");
    if let [first, .., last] = production.failed_visits()[..] {
        ensure!(
            last - first <= WITHDRAWAL,
            "visits failed for {:.1?}",
            last - first
        );
    }
    Ok(())
}

/// Every node's connection is still in an HAProxy process that a reload has replaced, as it is right after forming.
fn dns_recovers_without_local_proxies(production: &Production) -> Result<()> {
    let cluster = Cluster::watch(production)?;
    let fleet = &production.fleet;
    production.may_restart(&["kube-proxy"], "it moves to the endpoint");
    fleet.apply(&edit(&fleet.applied()?, "  nodeLocal: true\n", "")?, FORM)?;
    whole(fleet)?;
    let holder = cluster.holder()?;
    holder.ok(["systemctl", "reload", "haproxy"])?;
    let with_dns = kubernetes::dns_nodes(holder)?;
    let mut others = cluster.others(holder).into_iter();
    let victim = others.find(|it| with_dns.contains(it.name()));
    let victim = victim.context("only the holder has DNS")?;
    let since = probe::now()?;
    cluster.cut(&victim, Cut::Power)?;
    names_resolve(&cluster.others(&victim), since)?;
    let gap = dns_gap(&cluster.others(&victim), since)?;
    println!("DNS gap {gap:.1} s");
    ensure!(gap <= 10.0, "a lookup failed {gap:.1} s after the cut");
    victim.boot()
}

impl<'a> Cluster<'a> {
    fn watch(production: &'a Production) -> Result<Self> {
        let fleet = &production.fleet;
        let n1 = fleet.node("n1")?;
        probe::deploy(n1)?;
        whole(fleet)?;
        let writes = Arc::new(Writes::default());
        let access = Access::kubernetes(n1)?.recording(&writes);
        let load = Load::start(&fleet.lab, access, &[virtual_ip::api()])?;
        load.at_rate(RATE);
        load.handshake_every(4.try_into()?);
        load.answered(RATE.into(), ANSWERED)?;
        Ok(Cluster {
            load,
            writes,
            production,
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

    fn cut(&self, victim: &Host, cut: Cut) -> Result<()> {
        let reason = format!("{victim} is lost");
        self.production.may_restart(&[victim.name()], &reason);
        self.production.may_fail_visits(WITHDRAWAL, &reason);
        match cut {
            Cut::Power => victim.power_cut(),
            Cut::Packets => victim.set_silent(true),
        }
    }

    /// Cuts a machine off and brings it back. The gaps cover its return too.
    fn lose(&self, victim: &Host, cut: Cut, until: Until) -> Result<()> {
        let others = self.others(victim);
        let held = self.holder()?.name() == victim.name();
        let had_dns = kubernetes::dns_nodes(victim)?.contains(victim.name());
        let mut ready = kubernetes::readiness(victim)?;
        ready.remove(victim.name());

        let start = Instant::now();
        let cut_at = probe::now()?;
        self.cut(victim, cut)?;
        let recovered = names_resolve(&others, cut_at);
        recovered
            .with_context(|| format!("the API's gap is {:.1?}", self.writes.longest_gap(start)))?;
        self.load.answered(RATE.into(), ANSWERED)?;
        if until != Until::Recovered {
            eventually(SOON, "the ledger to be written elsewhere", || {
                Ok((ledger::writer(self.fleet)?.name() != victim.name()).then_some(()))
            })?;
        }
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
        if until == Until::NotReady {
            ensure!(shop_weight(heir, victim)? == 0, "{victim} is not held back");
        }
        let away = start.elapsed();
        match cut {
            Cut::Power => victim.boot()?,
            Cut::Packets => victim.set_silent(false)?,
        }
        whole(self.fleet)?;

        let api = self.writes.longest_gap(start);
        let dns = dns_gap(&others, cut_at)?;
        let back = start.elapsed() - away;
        println!(
            "| {victim} | {cut:?} | holder: {held} | DNS pod: {had_dns} | API gap {:.1} s | DNS gap {dns:.1} s | away {} s | back in {} s |",
            api.as_secs_f64(),
            away.as_secs(),
            back.as_secs()
        );
        ensure!(
            api <= tolerated_api_gap(),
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
        self.production.may_fail_visits(HANDOVER, "HAProxy stops");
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
}

/// The seconds from `since` to the start of the last failed lookup on these hosts.
fn dns_gap(hosts: &[Host], since: f64) -> Result<f64> {
    let lookups = probe::attempts(hosts, since)?.lookups;
    let failed = lookups.iter().filter(|it| !it.ok);
    Ok(failed.map(|it| it.at - since).fold(0.0, f64::max))
}

/// Waits until lookups have stopped failing, and the pod on each host has reached the service since.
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
