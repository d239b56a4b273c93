//! The faults. Whatever a fault takes away returns after a while, and quorate is not notified of either.

use super::clock::{self, Shift};
use super::names::{AGENT, COORDINATOR, JOINER, MEMBERS, SUCCESSOR};
use super::operation::Moment;
use super::outage::{Cleanup, OUTAGE, kill};
use super::relay::Relay;
use super::stale_copy::StaleCopy;
use super::testbed::Testbed;
use super::{crash_loop, disks, expired};
use crate::lab::{Host, eventually};
use crate::product::etcd;
use anyhow::{Result, bail};
use std::thread::sleep;
use std::time::Duration;

/// The limit for etcd to respond while the cluster is forming.
const SERVES: Duration = Duration::from_secs(90);
/// Slows a member down by stopping etcd for 300 ms of every 400 ms, as a poor disk or network would.
const SLOW: &str = "while :; do p=$(pgrep -x etcd) && kill -STOP $p && sleep 0.3; kill -CONT $p; sleep 0.1; done 2>/dev/null";
const RESUME_ETCD: &str = "p=$(pgrep -x etcd) && kill -CONT $p";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    CoordinatorKilled,
    CoordinatorKilledAtSyncs,
    CoordinatorKilledInWrites,
    CoordinatorPoweredOff,
    AgentKilled,
    AgentKilledAtSyncs,
    HostPoweredOff,
    SubjectCutOff,
    SubjectIncomingDropped,
    LeaderCutOff,
    LeaderIncomingDropped,
    CoordinatorCutOff,
    CoordinatorOutgoingDropped,
    FollowerPaused,
    FollowerSlow,
    CoordinatorDiskFull,
    AgentDiskFull,
    StoreDamaged,
    StoreCutShort,
    /// The leader is partitioned from the other members, but not from the coordinator.
    LeaderWithoutPeers,
    /// etcd raises the NOSPACE alarm and rejects writes.
    NoSpace,
    IdentityExpired,
    CoordinatorClock(Shift),
    SubjectClock(Shift),
    StaleCopy,
    OrdersMangled,
}

/// Determines how many cases a fault has per operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Span {
    EachStep,
    OneStep,
    EachWrite,
    SomeWrites,
    Throughout,
}

impl Fault {
    pub const ALL: [Fault; 32] = [
        Fault::CoordinatorKilled,
        Fault::CoordinatorKilledAtSyncs,
        Fault::CoordinatorKilledInWrites,
        Fault::CoordinatorPoweredOff,
        Fault::AgentKilled,
        Fault::AgentKilledAtSyncs,
        Fault::HostPoweredOff,
        Fault::SubjectCutOff,
        Fault::SubjectIncomingDropped,
        Fault::LeaderCutOff,
        Fault::LeaderIncomingDropped,
        Fault::CoordinatorCutOff,
        Fault::CoordinatorOutgoingDropped,
        Fault::FollowerPaused,
        Fault::FollowerSlow,
        Fault::CoordinatorDiskFull,
        Fault::AgentDiskFull,
        Fault::StoreDamaged,
        Fault::StoreCutShort,
        Fault::LeaderWithoutPeers,
        Fault::NoSpace,
        Fault::IdentityExpired,
        Fault::CoordinatorClock(Shift::HoursAhead),
        Fault::CoordinatorClock(Shift::HoursBehind),
        Fault::CoordinatorClock(Shift::YearAhead),
        Fault::CoordinatorClock(Shift::YearBehind),
        Fault::SubjectClock(Shift::HoursAhead),
        Fault::SubjectClock(Shift::HoursBehind),
        Fault::SubjectClock(Shift::YearAhead),
        Fault::SubjectClock(Shift::YearBehind),
        Fault::StaleCopy,
        Fault::OrdersMangled,
    ];

    pub fn name(self) -> String {
        let name = match self {
            Fault::CoordinatorKilled => "coordinator killed",
            Fault::CoordinatorKilledAtSyncs => "coordinator killed at commits",
            Fault::CoordinatorKilledInWrites => "coordinator killed in writes",
            Fault::CoordinatorPoweredOff => "coordinator powered off 10 s",
            Fault::AgentKilled => "agent killed",
            Fault::AgentKilledAtSyncs => "agent killed at syncs",
            Fault::HostPoweredOff => "host powered off 10 s",
            Fault::SubjectCutOff => "subject cut off 10 s",
            Fault::SubjectIncomingDropped => "subject hears nobody 10 s",
            Fault::LeaderCutOff => "leader cut off 10 s",
            Fault::LeaderIncomingDropped => "leader hears nobody 10 s",
            Fault::CoordinatorCutOff => "coordinator cut off 10 s",
            Fault::CoordinatorOutgoingDropped => "coordinator unheard 10 s",
            Fault::FollowerPaused => "follower paused 10 s",
            Fault::FollowerSlow => "follower slow (300 ms)",
            Fault::CoordinatorDiskFull => "coordinator disk full",
            Fault::AgentDiskFull => "agent disk full",
            Fault::StoreDamaged => "store damaged",
            Fault::StoreCutShort => "store cut short",
            Fault::LeaderWithoutPeers => "leader without its peers 10 s",
            Fault::NoSpace => "etcd out of space 10 s",
            Fault::IdentityExpired => "agent certificate expired",
            Fault::CoordinatorClock(shift) => return format!("coordinator clock {shift}"),
            Fault::SubjectClock(shift) => return format!("subject clock {shift}"),
            Fault::StaleCopy => "stale copy of the coordinator",
            Fault::OrdersMangled => "orders thrice and out of order",
        };
        name.to_owned()
    }

    pub fn span(self) -> Span {
        match self {
            Fault::CoordinatorKilledAtSyncs => Span::EachWrite,
            Fault::CoordinatorKilledInWrites | Fault::AgentKilledAtSyncs => Span::SomeWrites,
            Fault::FollowerSlow | Fault::OrdersMangled => Span::Throughout,
            Fault::AgentKilled
            | Fault::HostPoweredOff
            | Fault::SubjectCutOff
            | Fault::LeaderCutOff
            | Fault::CoordinatorCutOff => Span::EachStep,
            Fault::CoordinatorKilled
            | Fault::CoordinatorPoweredOff
            | Fault::SubjectIncomingDropped
            | Fault::LeaderIncomingDropped
            | Fault::CoordinatorOutgoingDropped
            | Fault::FollowerPaused
            | Fault::CoordinatorDiskFull
            | Fault::AgentDiskFull
            | Fault::StoreDamaged
            | Fault::StoreCutShort
            | Fault::LeaderWithoutPeers
            | Fault::NoSpace
            | Fault::IdentityExpired
            | Fault::CoordinatorClock(_)
            | Fault::SubjectClock(_)
            | Fault::StaleCopy => Span::OneStep,
        }
    }

    /// Sets up what the fault needs before the operation starts. `about` is the node that the operation is about.
    pub fn prepare<'a>(
        self,
        testbed: &'a Testbed,
        about: &Host,
        moment: Moment,
    ) -> Result<Injection<'a>> {
        let coordinator = &testbed.fleet.coordinator;
        let dying = |host: &Host, unit: &'static str, call: &str| -> Result<Cleanup> {
            let Moment::Write(first) = moment else {
                bail!("{} is injected at a write, not at {moment}", self.name());
            };
            crash_loop::begin(&testbed.fleet.lab, host, unit, call, first)
        };
        let injection: Injection<'a> = match self {
            Fault::CoordinatorKilled => temporary(move |_| kill(coordinator, COORDINATOR)),
            Fault::CoordinatorKilledAtSyncs => begun(dying(coordinator, COORDINATOR, "fdatasync")?),
            Fault::CoordinatorKilledInWrites => begun(dying(coordinator, COORDINATOR, "pwrite64")?),
            Fault::CoordinatorPoweredOff => temporary(move |_| power_cycle(coordinator)),
            Fault::AgentKilled => temporary(kill_agent),
            Fault::AgentKilledAtSyncs => begun(dying(about, AGENT, "fsync")?),
            Fault::HostPoweredOff => temporary(power_cycle),
            Fault::SubjectCutOff => temporary(disconnect),
            Fault::SubjectIncomingDropped => temporary(move |it| drop_incoming(testbed, it)),
            Fault::LeaderCutOff => temporary(move |_| disconnect(testbed.leader()?)),
            Fault::LeaderIncomingDropped => {
                temporary(move |_| drop_incoming(testbed, testbed.leader()?))
            }
            Fault::CoordinatorCutOff => temporary(move |_| disconnect(coordinator)),
            Fault::CoordinatorOutgoingDropped => {
                temporary(move |_| drop_outgoing(testbed, coordinator))
            }
            Fault::FollowerPaused => temporary(move |_| paused(testbed.follower()?)),
            Fault::FollowerSlow => Box::new(move |_| slow(testbed.follower()?)),
            Fault::CoordinatorDiskFull => {
                temporary(move |_| disks::full_of_coordinator(coordinator))
            }
            Fault::AgentDiskFull => temporary(disks::full_of_agent),
            Fault::StoreDamaged => Box::new(move |_| disks::damage_store(coordinator)),
            Fault::StoreCutShort => Box::new(move |_| disks::cut_store_short(coordinator)),
            Fault::LeaderWithoutPeers => {
                temporary(move |_| without_peers(testbed, testbed.leader()?))
            }
            Fault::NoSpace => temporary(move |_| no_space(testbed)),
            Fault::IdentityExpired => Box::new(move |it| expired::inject(testbed, it)),
            Fault::CoordinatorClock(shift) => {
                clock::install(coordinator, COORDINATOR)?;
                temporary(move |_| clock::wrong(coordinator, shift))
            }
            Fault::SubjectClock(shift) => {
                for node in &testbed.fleet.nodes {
                    clock::install(node, AGENT)?;
                }
                temporary(move |it| clock::wrong(it, shift))
            }
            Fault::StaleCopy => {
                let copy = StaleCopy::boot(testbed)?;
                Box::new(move |_| copy.start(testbed))
            }
            Fault::OrdersMangled => {
                let relay = Relay::between(testbed)?;
                begun(Cleanup::lasting(move |testbed| relay.finish(testbed)))
            }
        };
        Ok(injection)
    }
}

/// Injects a fault, given the node that it targets. Returns when a temporary fault is over, or immediately for a lasting one.
pub type Injection<'a> = Box<dyn FnOnce(&Host) -> Result<Cleanup> + 'a>;

/// A fault that needs no cleanup.
fn temporary<'a>(fault: impl FnOnce(&Host) -> Result<()> + 'a) -> Injection<'a> {
    Box::new(move |subject| fault(subject).map(|()| Cleanup::nothing()))
}

/// A fault that has begun before the operation.
fn begun<'a>(cleanup: Cleanup) -> Injection<'a> {
    Box::new(move |_| Ok(cleanup))
}

/// Also kills the agent's orders, which run in their own units.
fn kill_agent(host: &Host) -> Result<()> {
    host.ok(["pkill", "--signal", "KILL", "--exact", "quorate-agent"])
        .map(drop)
}

fn power_cycle(host: &Host) -> Result<()> {
    host.power_cut()?;
    sleep(OUTAGE);
    host.boot()
}

fn disconnect(host: &Host) -> Result<()> {
    host.cut()?;
    sleep(OUTAGE);
    host.heal()
}

/// Drops incoming traffic only.
fn drop_incoming(testbed: &Testbed, host: &Host) -> Result<()> {
    let others = testbed.others(host);
    others.iter().try_for_each(|it| it.cut_towards(host))?;
    sleep(OUTAGE);
    others.iter().try_for_each(|it| it.heal_towards(host))
}

/// Drops outgoing traffic only.
fn drop_outgoing(testbed: &Testbed, host: &Host) -> Result<()> {
    let others = testbed.others(host);
    others.iter().try_for_each(|it| host.cut_towards(it))?;
    sleep(OUTAGE);
    others.iter().try_for_each(|it| host.heal_towards(it))
}

fn without_peers(testbed: &Testbed, host: &Host) -> Result<()> {
    let peers = MEMBERS.into_iter().chain([JOINER, SUCCESSOR]);
    let peers = peers.filter(|it| *it != host.name());
    let peers: Vec<&Host> = peers
        .map(|it| testbed.fleet.node(it))
        .collect::<Result<_>>()?;
    peers.iter().try_for_each(|it| host.cut_from(it))?;
    sleep(OUTAGE);
    peers.iter().try_for_each(|it| host.heal_from(it))
}

fn no_space(testbed: &Testbed) -> Result<()> {
    eventually(SERVES, "a member to be out of space", || {
        let member = testbed.leader()?;
        etcd::run_out_of_space(member).map(Some)
    })?;
    sleep(OUTAGE);
    // That member may have been removed meanwhile.
    let stays = testbed.fleet.node(MEMBERS[0])?;
    eventually(SERVES, "the alarm to be disarmed", || {
        etcd::etcdctl(stays, None, &["alarm", "disarm"]).map(|_| Some(()))
    })
}

fn paused(host: &Host) -> Result<()> {
    host.pause()?;
    sleep(OUTAGE);
    host.resume()
}

fn slow(host: &Host) -> Result<Cleanup> {
    let mut slowing = host.spawn(["sh", "-c", SLOW])?;
    let host = host.clone();
    Ok(Cleanup::lasting(move |_| {
        slowing.kill()?;
        host.run(["sh", "-c", RESUME_ETCD])?;
        Ok(format!("{host} was slow"))
    }))
}
