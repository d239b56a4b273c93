//! The faults. Each declares the harm that it must do, and gives back what it has taken. quorate is told of neither.

use crate::support::fleets::STATIC_ETCD;
use crate::support::nodes::etcd_leader;
use crate::support::production::{LEASE_HOLDERS, Production, WITHDRAWAL, ledger};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, each};
use quorate_tests::product::{clock, virtual_ip};
use std::fmt;
use std::thread::sleep;
use std::time::Duration;

/// Longer than an election or a withdrawal, and too short for a node to fence itself.
const SHORT: Duration = Duration::from_secs(8);
/// Long enough for a node to count as dead.
const LONG: Duration = Duration::from_secs(35);
/// Until machines that were lost serve again. Without etcd's quorum, nothing takes their pods out of the Service before that.
pub const RETURN: Duration = Duration::from_secs(180);
pub const CONTROL_PLANE: [&str; 4] = [
    "/etcd-",
    "kube-apiserver",
    LEASE_HOLDERS[0],
    LEASE_HOLDERS[1],
];

pub type Fault = (&'static str, fn(&Target<'_>) -> Result<()>);

pub const FAULTS: &[Fault] = &[
    ("short power cut", |target| power_cut(target, SHORT)),
    ("long power cut", |target| power_cut(target, LONG)),
    ("power cut of the others", |target| {
        blackout(target, &target.others())
    }),
    ("power cut of the site", |target| {
        blackout(target, &target.cluster.fleet.nodes)
    }),
    ("partition", partition),
    ("incoming packets lost", incoming_packets_lost),
    ("one link cut", one_link_cut),
    ("machine paused", pause),
    ("coordinators killed", kill_coordinators),
    ("agent killed", kill_agent),
    ("node's disk full", fill_disk_of_node),
    ("coordinator's disk full", fill_disk_of_coordinator),
    ("control plane killed", kill_control_plane),
    ("etcd slow", slow_etcd),
    ("kubelet and containerd killed", kill_kubelet),
    ("HAProxy killed", kill_haproxy),
    ("clock 2 hours behind", |target| wrong_clock(target, -2)),
    ("clock 400 days ahead", |target| {
        wrong_clock(target, 400 * 24)
    }),
];

/// A machine by its part, because the names change.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Machine {
    LeadingCoordinator,
    EtcdLeader,
    VirtualIp,
    Ledger,
    /// The machine that the operation works on, or else the one that has joined last.
    Subject,
}

impl Machine {
    pub const ALL: [Machine; 5] = [
        Machine::LeadingCoordinator,
        Machine::EtcdLeader,
        Machine::VirtualIp,
        Machine::Ledger,
        Machine::Subject,
    ];

    /// The cluster has to be healthy.
    pub fn find(self, cluster: &Production) -> Result<Host> {
        let fleet = &cluster.fleet;
        let found = match self {
            Machine::LeadingCoordinator => cluster.leader(),
            Machine::EtcdLeader => fleet.node(&etcd_leader(cluster.alive()?)?),
            Machine::VirtualIp => virtual_ip::holder(&fleet.nodes),
            Machine::Ledger => ledger::writer(fleet),
            Machine::Subject => fleet.nodes.last().context("the lab has no nodes"),
        };
        found.cloned()
    }
}

#[derive(Clone, Copy)]
pub struct Strike {
    pub fault: Fault,
    pub victim: Machine,
    /// From the operation's first command.
    pub delay: Duration,
}

pub struct Target<'a> {
    pub cluster: &'a Production,
    pub host: &'a Host,
    /// The operation may have taken another member down, so that the fault costs the quorum.
    pub during_operation: bool,
}

impl Target<'_> {
    fn others(&self) -> Vec<Host> {
        let mut others = self.cluster.fleet.nodes.clone();
        others.retain(|other| other.name() != self.host.name());
        others
    }

    fn disturbs_etcd(&self) {
        match self.during_operation {
            true => self
                .cluster
                .may_restart(&CONTROL_PLANE, "etcd may lose its quorum"),
            false => self
                .cluster
                .may_restart(&LEASE_HOLDERS, "etcd may lose its leader"),
        }
    }

    fn is_unreachable(&self, failing: Duration) {
        self.disturbs_etcd();
        let failing = if self.during_operation {
            RETURN
        } else {
            failing
        };
        self.cluster
            .may_fail_visits(failing, "a machine does not answer");
    }
}

/// The error of a fault whose process does not run. An operation may have stopped it.
#[derive(Debug)]
pub struct NoProcess;

impl fmt::Display for NoProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the fault's process does not run")
    }
}

/// Runs a script of `pkill` or `pgrep`, which exit with 1 if nothing matches.
fn on_processes(host: &Host, script: &str) -> Result<String> {
    let output = host.run(["sh", "-ec", script])?;
    ensure!(output.status != 1, NoProcess);
    output.or_fail(script)
}

fn main_pid(host: &Host, unit: &str) -> Result<String> {
    let pid = host.unit_property(unit, "MainPID")?;
    ensure!(pid != "0", NoProcess);
    Ok(pid)
}

fn power_cut(target: &Target<'_>, time: Duration) -> Result<()> {
    target
        .cluster
        .may_restart(&[target.host.name()], "it loses power");
    target.is_unreachable(WITHDRAWAL);
    target.host.power_cut()?;
    sleep(time);
    target.host.boot()
}

fn blackout(target: &Target<'_>, hosts: &[Host]) -> Result<()> {
    let names = Vec::from_iter(hosts.iter().map(Host::name));
    target.cluster.may_restart(&names, "they lose power");
    target
        .cluster
        .may_restart(&CONTROL_PLANE, "etcd has no quorum");
    target.is_unreachable(RETURN);
    each(hosts, Host::power_cut)?;
    sleep(SHORT);
    each(hosts, Host::boot)
}

fn partition(target: &Target<'_>) -> Result<()> {
    target
        .cluster
        .may_restart(&[target.host.name()], "it counts as dead");
    target.is_unreachable(WITHDRAWAL);
    target.host.set_silent(true)?;
    sleep(LONG);
    target.host.set_silent(false)
}

/// The machine hears no holder of the virtual IP, and so takes that too.
fn incoming_packets_lost(target: &Target<'_>) -> Result<()> {
    let host = target.host;
    let others = target.others();
    target.is_unreachable(SHORT + 2 * WITHDRAWAL);
    others
        .iter()
        .try_for_each(|other| other.cut_towards(host))?;
    sleep(SHORT);
    others.iter().try_for_each(|other| other.heal_towards(host))
}

fn one_link_cut(target: &Target<'_>) -> Result<()> {
    let other = target.others().pop().context("there is no other node")?;
    target.is_unreachable(LONG + WITHDRAWAL);
    target.host.cut_from(&other)?;
    sleep(LONG);
    target.host.heal_from(&other)
}

/// Its kernel still accepts connections, so its pods stay in the Service.
fn pause(target: &Target<'_>) -> Result<()> {
    target.is_unreachable(SHORT + WITHDRAWAL);
    target.host.pause()?;
    sleep(SHORT);
    target.host.resume()
}

fn kill_coordinators(target: &Target<'_>) -> Result<()> {
    let mut has_hit = false;
    for host in &target.cluster.fleet.nodes {
        has_hit |= host.run(["pkill", "-KILL", "-x", "quorate"])?.success();
    }
    ensure!(has_hit, NoProcess);
    Ok(())
}

/// That includes its orders and the fencing service, which have units of their own.
fn kill_agent(target: &Target<'_>) -> Result<()> {
    on_processes(target.host, "pkill -KILL -x quorate-agent").map(drop)
}

fn fill_disk_of_node(target: &Target<'_>) -> Result<()> {
    let host = target.host;
    target
        .cluster
        .may_restart(&[&format!("/etcd-{host}/")], "it cannot write its log");
    target.disturbs_etcd();
    let etcd = on_processes(host, &format!("pgrep --newest {STATIC_ETCD}"))?;
    fail_writes(host, &main_pid(host, "quorate-agent")?, etcd.trim())
}

fn fill_disk_of_coordinator(target: &Target<'_>) -> Result<()> {
    let pid = |unit| main_pid(target.host, unit);
    fail_writes(
        target.host,
        &pid("quorate-coordinator")?,
        &pid("quorate-etcd")?,
    )
}

/// The hosts share the machine's disk, which cannot be filled. strace makes the calls of these two processes fail as they then would.
fn fail_writes(host: &Host, daemon: &str, etcd: &str) -> Result<()> {
    const SCRIPT: &str = "calls=fsync,fdatasync,pwrite64,fallocate
        timeout 20 strace -fqq -p $1 -p $2 -e trace=$calls -e inject=$calls:error=ENOSPC 2>&1 || [ $? = 124 ]";
    let calls = host.ok(["sh", "-c", SCRIPT, "sh", daemon, etcd])?;
    println!("{} writes have failed", calls.matches("INJECTED").count());
    Ok(())
}

fn kill_control_plane(target: &Target<'_>) -> Result<()> {
    let host = target.host;
    let etcd = format!("/etcd-{host}/");
    let server = format!("/kube-apiserver-{host}/");
    target
        .cluster
        .may_restart(&[&etcd, &server], "they are killed");
    target.disturbs_etcd();
    let script = format!("pkill -KILL -x kube-apiserver; pkill -KILL {STATIC_ETCD}");
    on_processes(host, &script).map(drop)
}

/// The members of the cluster and of the coordinators stop for 300 ms of every 400, as on a poor disk.
fn slow_etcd(target: &Target<'_>) -> Result<()> {
    const SCRIPT: &str = "for turn in $(seq 50); do pkill -STOP -x etcd; sleep 0.3; pkill -CONT -x etcd; sleep 0.1; done";
    target.disturbs_etcd();
    on_processes(target.host, SCRIPT).map(drop)
}

fn kill_kubelet(target: &Target<'_>) -> Result<()> {
    on_processes(target.host, "pkill -KILL -x 'kubelet|containerd'").map(drop)
}

fn kill_haproxy(target: &Target<'_>) -> Result<()> {
    target
        .cluster
        .may_fail_visits(WITHDRAWAL, "HAProxy is killed");
    on_processes(target.host, "pkill -KILL -x haproxy").map(drop)
}

fn wrong_clock(target: &Target<'_>, hours: i64) -> Result<()> {
    if hours > 0 {
        target
            .cluster
            .may_restart(&CONTROL_PLANE, "their certificates seem due");
    }
    clock::shift(target.host, hours * 3600, 2 * SHORT)
}
