//! The faults. Whatever a fault takes away comes back by itself or after a while, as machines and cables do; nobody tells the product.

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

/// Shorter than what makes anybody count as dead, longer than every election and heartbeat.
pub const AWAY: Duration = Duration::from_secs(10);
pub const COORDINATOR: &str = "quorate-coordinator.service";
pub const AGENT: &str = "quorate-agent.service";
/// For an etcd to answer that is being formed.
const SERVES: Duration = Duration::from_secs(90);
/// Of a member that is slow: as long a pause as a disk or a network takes that is no good for etcd, then what is left of a beat.
const SLOW: &str = "while :; do p=$(pgrep -x etcd) && kill -STOP $p && sleep 0.3; kill -CONT $p; sleep 0.1; done 2>/dev/null";
const SLOW_NO_MORE: &str = "p=$(pgrep -x etcd) && kill -CONT $p";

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
    SubjectDeaf,
    LeaderCutOff,
    LeaderDeaf,
    CoordinatorCutOff,
    CoordinatorUnheard,
    FollowerPaused,
    FollowerSlow,
    CoordinatorDiskFull,
    AgentDiskFull,
    StoreDamaged,
    StoreCutShort,
    /// Members do not reach the leader, of which the coordinator notices nothing.
    LeaderWithoutPeers,
    /// etcd takes no writes.
    NoSpace,
    IdentityExpired,
    CoordinatorClock(Shift),
    SubjectClock(Shift),
    StaleTwin,
    OrdersMangled,
}

/// In how many rows a fault strikes one operation.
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
        Strike::SubjectDeaf,
        Strike::LeaderCutOff,
        Strike::LeaderDeaf,
        Strike::CoordinatorCutOff,
        Strike::CoordinatorUnheard,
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
            Strike::SubjectDeaf => "subject hears nobody 10 s",
            Strike::LeaderCutOff => "leader cut off 10 s",
            Strike::LeaderDeaf => "leader hears nobody 10 s",
            Strike::CoordinatorCutOff => "coordinator cut off 10 s",
            Strike::CoordinatorUnheard => "coordinator unheard 10 s",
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
            | Strike::SubjectDeaf
            | Strike::LeaderDeaf
            | Strike::CoordinatorUnheard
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

    /// What has to be there before the operation begins.
    pub fn prepare(self, scene: &Scene, subject: &Host, moment: Moment) -> Result<Prepared> {
        let coordinator = &scene.fleet.coordinator;
        let dying = |host, unit, call| {
            let Moment::Write(first) = moment else {
                bail!("{} strikes at a write, not at {moment}", self.name());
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
            | Strike::SubjectDeaf
            | Strike::LeaderCutOff
            | Strike::LeaderDeaf
            | Strike::CoordinatorCutOff
            | Strike::CoordinatorUnheard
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

    /// Returns when the world is whole again, but for what the fault has done to the product; or, of a fault that stays, at once.
    pub fn strike(self, scene: &Scene, subject: &Host, prepared: Prepared) -> Result<After> {
        let coordinator = &scene.fleet.coordinator;
        let done = |struck: Result<()>| struck.map(|()| After::nothing());
        match self {
            Strike::CoordinatorKilled => done(kill(coordinator, COORDINATOR)),
            Strike::CoordinatorPoweredOff => done(off(coordinator)),
            Strike::AgentKilled => done(kill_agent(subject)),
            Strike::HostPoweredOff => done(off(subject)),
            Strike::SubjectCutOff => done(away(subject)),
            Strike::SubjectDeaf => done(deaf(scene, subject)),
            Strike::LeaderCutOff => done(away(scene.leader()?)),
            Strike::LeaderDeaf => done(deaf(scene, scene.leader()?)),
            Strike::CoordinatorCutOff => done(away(coordinator)),
            Strike::CoordinatorUnheard => done(unheard(scene, coordinator)),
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

/// What a fault has made ready.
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

/// What is left to do once the operation is over, such as giving a daemon its own command back. Says what the table is to tell.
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

    /// Of a fault that goes on all the time, which takes longer.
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

/// With its orders, which have units of their own.
fn kill_agent(host: &Host) -> Result<()> {
    host.ok(["pkill", "--signal", "KILL", "--exact", "quorate-agent"])
        .map(drop)
}

fn off(host: &Host) -> Result<()> {
    host.power_cut()?;
    sleep(AWAY);
    host.boot()
}

fn away(host: &Host) -> Result<()> {
    host.cut()?;
    sleep(AWAY);
    host.heal()
}

/// What it sends arrives.
fn deaf(scene: &Scene, host: &Host) -> Result<()> {
    let others = scene.others(host);
    others.iter().try_for_each(|it| it.cut_towards(host))?;
    sleep(AWAY);
    others.iter().try_for_each(|it| it.heal_towards(host))
}

/// What others send arrives.
fn unheard(scene: &Scene, host: &Host) -> Result<()> {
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
    // That member may have left meanwhile.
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
        host.run(["sh", "-c", SLOW_NO_MORE])?;
        Ok(format!("{host} was slow"))
    }))
}
