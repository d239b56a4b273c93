//! The faults. Whatever a fault takes away returns after a while, and quorate is not notified of either.

use super::clock::{self, Shift};
use super::operation::{JOINER, MEMBERS, SUCCESSOR};
use super::place::Moment;
use super::relay::Relay;
use super::scene::Scene;
use super::transitions::Struck;
use super::twin::Twin;
use super::{disks, expired};
use crate::lab::{Host, eventually};
use crate::product::etcd;
use anyhow::{Result, bail};
use std::thread::sleep;
use std::time::Duration;

/// The length of an outage: shorter than any dead-node threshold, and longer than an election or a heartbeat.
pub const AWAY: Duration = Duration::from_secs(10);
pub const COORDINATOR: &str = "quorate-coordinator.service";
pub const AGENT: &str = "quorate-agent.service";
/// The limit for etcd to respond while the cluster is forming.
const SERVES: Duration = Duration::from_secs(90);
/// Slows a member down by stopping etcd for 300 ms of every 400 ms, as a poor disk or network would.
const SLOW: &str = "while :; do p=$(pgrep -x etcd) && kill -STOP $p && sleep 0.3; kill -CONT $p; sleep 0.1; done 2>/dev/null";
const RESUME_ETCD: &str = "p=$(pgrep -x etcd) && kill -CONT $p";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strike {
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
    StaleTwin,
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

impl Strike {
    pub const ALL: [Strike; 32] = [
        Strike::CoordinatorKilled,
        Strike::CoordinatorKilledAtSyncs,
        Strike::CoordinatorKilledInWrites,
        Strike::CoordinatorPoweredOff,
        Strike::AgentKilled,
        Strike::AgentKilledAtSyncs,
        Strike::HostPoweredOff,
        Strike::SubjectCutOff,
        Strike::SubjectIncomingDropped,
        Strike::LeaderCutOff,
        Strike::LeaderIncomingDropped,
        Strike::CoordinatorCutOff,
        Strike::CoordinatorOutgoingDropped,
        Strike::FollowerPaused,
        Strike::FollowerSlow,
        Strike::CoordinatorDiskFull,
        Strike::AgentDiskFull,
        Strike::StoreDamaged,
        Strike::StoreCutShort,
        Strike::LeaderWithoutPeers,
        Strike::NoSpace,
        Strike::IdentityExpired,
        Strike::CoordinatorClock(Shift::HoursAhead),
        Strike::CoordinatorClock(Shift::HoursBehind),
        Strike::CoordinatorClock(Shift::YearAhead),
        Strike::CoordinatorClock(Shift::YearBehind),
        Strike::SubjectClock(Shift::HoursAhead),
        Strike::SubjectClock(Shift::HoursBehind),
        Strike::SubjectClock(Shift::YearAhead),
        Strike::SubjectClock(Shift::YearBehind),
        Strike::StaleTwin,
        Strike::OrdersMangled,
    ];

    pub fn name(self) -> String {
        let name = match self {
            Strike::CoordinatorKilled => "coordinator killed",
            Strike::CoordinatorKilledAtSyncs => "coordinator killed at commits",
            Strike::CoordinatorKilledInWrites => "coordinator killed in writes",
            Strike::CoordinatorPoweredOff => "coordinator powered off 10 s",
            Strike::AgentKilled => "agent killed",
            Strike::AgentKilledAtSyncs => "agent killed at syncs",
            Strike::HostPoweredOff => "host powered off 10 s",
            Strike::SubjectCutOff => "subject cut off 10 s",
            Strike::SubjectIncomingDropped => "subject hears nobody 10 s",
            Strike::LeaderCutOff => "leader cut off 10 s",
            Strike::LeaderIncomingDropped => "leader hears nobody 10 s",
            Strike::CoordinatorCutOff => "coordinator cut off 10 s",
            Strike::CoordinatorOutgoingDropped => "coordinator unheard 10 s",
            Strike::FollowerPaused => "follower paused 10 s",
            Strike::FollowerSlow => "follower slow (300 ms)",
            Strike::CoordinatorDiskFull => "coordinator disk full",
            Strike::AgentDiskFull => "agent disk full",
            Strike::StoreDamaged => "store damaged",
            Strike::StoreCutShort => "store cut short",
            Strike::LeaderWithoutPeers => "leader without its peers 10 s",
            Strike::NoSpace => "etcd out of space 10 s",
            Strike::IdentityExpired => "agent certificate expired",
            Strike::CoordinatorClock(shift) => return format!("coordinator clock {shift}"),
            Strike::SubjectClock(shift) => return format!("subject clock {shift}"),
            Strike::StaleTwin => "stale copy of the coordinator",
            Strike::OrdersMangled => "orders thrice and out of order",
        };
        name.to_owned()
    }

    pub fn span(self) -> Span {
        match self {
            Strike::CoordinatorKilledAtSyncs => Span::EachWrite,
            Strike::CoordinatorKilledInWrites | Strike::AgentKilledAtSyncs => Span::SomeWrites,
            Strike::FollowerSlow | Strike::OrdersMangled => Span::Throughout,
            Strike::AgentKilled
            | Strike::HostPoweredOff
            | Strike::SubjectCutOff
            | Strike::LeaderCutOff
            | Strike::CoordinatorCutOff => Span::EachStep,
            Strike::CoordinatorKilled
            | Strike::CoordinatorPoweredOff
            | Strike::SubjectIncomingDropped
            | Strike::LeaderIncomingDropped
            | Strike::CoordinatorOutgoingDropped
            | Strike::FollowerPaused
            | Strike::CoordinatorDiskFull
            | Strike::AgentDiskFull
            | Strike::StoreDamaged
            | Strike::StoreCutShort
            | Strike::LeaderWithoutPeers
            | Strike::NoSpace
            | Strike::IdentityExpired
            | Strike::CoordinatorClock(_)
            | Strike::SubjectClock(_)
            | Strike::StaleTwin => Span::OneStep,
        }
    }

    /// Sets up what the fault needs before the operation starts.
    pub fn prepare(self, scene: &Scene, subject: &Host, moment: Moment) -> Result<Prepared> {
        let coordinator = &scene.fleet.coordinator;
        let dying = |host, unit, call| {
            let Moment::Write(first) = moment else {
                bail!("{} is injected at a write, not at {moment}", self.name());
            };
            Struck::install(scene, host)?;
            Struck::begin(host, unit, call, first).map(Prepared::Begun)
        };
        match self {
            Strike::CoordinatorKilledAtSyncs => {
                return dying(coordinator, COORDINATOR, "fdatasync");
            }
            Strike::CoordinatorKilledInWrites => {
                return dying(coordinator, COORDINATOR, "pwrite64");
            }
            Strike::AgentKilledAtSyncs => return dying(subject, AGENT, "fsync"),
            Strike::CoordinatorClock(_) => clock::install(coordinator, COORDINATOR)?,
            Strike::SubjectClock(_) => {
                for node in &scene.fleet.nodes {
                    clock::install(node, AGENT)?;
                }
            }
            Strike::StaleTwin => return Ok(Prepared::Twin(Box::new(Twin::boot(scene)?))),
            Strike::OrdersMangled => {
                return Ok(Prepared::Relay(Box::new(Relay::between(scene)?)));
            }
            Strike::CoordinatorKilled
            | Strike::CoordinatorPoweredOff
            | Strike::AgentKilled
            | Strike::HostPoweredOff
            | Strike::SubjectCutOff
            | Strike::SubjectIncomingDropped
            | Strike::LeaderCutOff
            | Strike::LeaderIncomingDropped
            | Strike::CoordinatorCutOff
            | Strike::CoordinatorOutgoingDropped
            | Strike::FollowerPaused
            | Strike::FollowerSlow
            | Strike::CoordinatorDiskFull
            | Strike::AgentDiskFull
            | Strike::StoreDamaged
            | Strike::StoreCutShort
            | Strike::LeaderWithoutPeers
            | Strike::NoSpace
            | Strike::IdentityExpired => {}
        }
        Ok(Prepared::Nothing)
    }

    /// Injects the fault. Returns when a temporary fault is over, or immediately for a lasting one.
    pub fn strike(self, scene: &Scene, subject: &Host, prepared: Prepared) -> Result<After> {
        let coordinator = &scene.fleet.coordinator;
        let done = |struck: Result<()>| struck.map(|()| After::nothing());
        match self {
            Strike::CoordinatorKilled => done(kill(coordinator, COORDINATOR)),
            Strike::CoordinatorPoweredOff => done(power_cycle(coordinator)),
            Strike::AgentKilled => done(kill_agent(subject)),
            Strike::HostPoweredOff => done(power_cycle(subject)),
            Strike::SubjectCutOff => done(disconnect(subject)),
            Strike::SubjectIncomingDropped => done(drop_incoming(scene, subject)),
            Strike::LeaderCutOff => done(disconnect(scene.leader()?)),
            Strike::LeaderIncomingDropped => done(drop_incoming(scene, scene.leader()?)),
            Strike::CoordinatorCutOff => done(disconnect(coordinator)),
            Strike::CoordinatorOutgoingDropped => done(drop_outgoing(scene, coordinator)),
            Strike::FollowerPaused => done(paused(scene.follower()?)),
            Strike::FollowerSlow => slow(scene.follower()?),
            Strike::CoordinatorDiskFull => done(disks::full_of_coordinator(coordinator)),
            Strike::AgentDiskFull => done(disks::full_of_agent(subject)),
            Strike::StoreDamaged => disks::damage_store(coordinator),
            Strike::StoreCutShort => disks::cut_store_short(coordinator),
            Strike::LeaderWithoutPeers => done(without_peers(scene, scene.leader()?)),
            Strike::NoSpace => done(no_space(scene)),
            Strike::IdentityExpired => expired::strike(scene, subject),
            Strike::CoordinatorClock(shift) => done(clock::wrong(coordinator, shift)),
            Strike::SubjectClock(shift) => done(clock::wrong(subject, shift)),
            Strike::CoordinatorKilledAtSyncs
            | Strike::CoordinatorKilledInWrites
            | Strike::AgentKilledAtSyncs
            | Strike::StaleTwin
            | Strike::OrdersMangled => prepared.strike(scene),
        }
    }
}

/// The result of [`Strike::prepare`].
pub enum Prepared {
    Nothing,
    Begun(After),
    Twin(Box<Twin>),
    Relay(Box<Relay>),
}

impl Prepared {
    fn strike(self, scene: &Scene) -> Result<After> {
        match self {
            Prepared::Nothing => Ok(After::nothing()),
            Prepared::Begun(after) => Ok(after),
            Prepared::Twin(twin) => twin.start(scene),
            Prepared::Relay(relay) => Ok(After::lasting(move |scene| relay.finish(scene))),
        }
    }
}

type Finish = Box<dyn FnOnce(&Scene) -> Result<String>>;

/// The cleanup after the operation, such as restoring a daemon's command line. It returns the note for the table.
pub struct After {
    lasts: bool,
    finish: Finish,
}

impl After {
    pub fn nothing() -> Self {
        After::new(|_| Ok(String::new()))
    }

    pub fn new(finish: impl FnOnce(&Scene) -> Result<String> + 'static) -> Self {
        After {
            lasts: false,
            finish: Box::new(finish),
        }
    }

    /// For a fault that lasts for the whole operation, which then gets more time.
    pub fn lasting(finish: impl FnOnce(&Scene) -> Result<String> + 'static) -> Self {
        After {
            lasts: true,
            ..After::new(finish)
        }
    }

    pub fn lasts(&self) -> bool {
        self.lasts
    }

    pub fn finish(self, scene: &Scene) -> Result<String> {
        (self.finish)(scene)
    }
}

pub fn kill(host: &Host, unit: &str) -> Result<()> {
    host.ok(["systemctl", "kill", "--signal", "KILL", unit])
        .map(drop)
}

/// Also kills the agent's orders, which run in their own units.
fn kill_agent(host: &Host) -> Result<()> {
    host.ok(["pkill", "--signal", "KILL", "--exact", "quorate-agent"])
        .map(drop)
}

fn power_cycle(host: &Host) -> Result<()> {
    host.power_cut()?;
    sleep(AWAY);
    host.boot()
}

fn disconnect(host: &Host) -> Result<()> {
    host.cut()?;
    sleep(AWAY);
    host.heal()
}

/// Drops incoming traffic only.
fn drop_incoming(scene: &Scene, host: &Host) -> Result<()> {
    let others = scene.others(host);
    others.iter().try_for_each(|it| it.cut_towards(host))?;
    sleep(AWAY);
    others.iter().try_for_each(|it| it.heal_towards(host))
}

/// Drops outgoing traffic only.
fn drop_outgoing(scene: &Scene, host: &Host) -> Result<()> {
    let others = scene.others(host);
    others.iter().try_for_each(|it| host.cut_towards(it))?;
    sleep(AWAY);
    others.iter().try_for_each(|it| host.heal_towards(it))
}

fn without_peers(scene: &Scene, host: &Host) -> Result<()> {
    let peers = MEMBERS.into_iter().chain([JOINER, SUCCESSOR]);
    let peers = peers.filter(|it| *it != host.name());
    let peers: Vec<&Host> = peers
        .map(|it| scene.fleet.node(it))
        .collect::<Result<_>>()?;
    peers.iter().try_for_each(|it| host.cut_from(it))?;
    sleep(AWAY);
    peers.iter().try_for_each(|it| host.heal_from(it))
}

fn no_space(scene: &Scene) -> Result<()> {
    eventually(SERVES, "a member to be out of space", || {
        let member = scene.leader()?;
        etcd::run_out_of_space(member).map(Some)
    })?;
    sleep(AWAY);
    // That member may have been removed meanwhile.
    let stays = scene.fleet.node(MEMBERS[0])?;
    eventually(SERVES, "the alarm to be disarmed", || {
        etcd::etcdctl(stays, None, &["alarm", "disarm"]).map(|_| Some(()))
    })
}

fn paused(host: &Host) -> Result<()> {
    host.pause()?;
    sleep(AWAY);
    host.resume()
}

fn slow(host: &Host) -> Result<After> {
    let mut slowing = host.spawn(["sh", "-c", SLOW])?;
    let host = host.clone();
    Ok(After::lasting(move |_| {
        slowing.kill()?;
        host.run(["sh", "-c", RESUME_ETCD])?;
        Ok(format!("{host} was slow"))
    }))
}
