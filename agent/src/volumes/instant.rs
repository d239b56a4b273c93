//! Copies volumes as they are at one instant. The pods run during every pass but the last.

use super::dumps::{self, Run};
use super::failure::{Failure, Limit, Result};
use super::hooks::PRE;
use super::tree::Folder;
use crate::host::priority::Priority;
use quorate_proto::v1::{BackupStage, Code, Consistency, Copied, Problem};
use quorate_volume::writers::Writers;
use std::collections::HashSet;
use std::time::{Duration, Instant};

/// The most passes that follow each other to catch up with the pods.
const MAX_PASSES: usize = 4;
/// Another pass follows only if one of the last two took less than this part of the other.
const STEADY: f64 = 0.8;
/// So little changes during a shorter pass that another one gains nothing.
const FAST_ENOUGH: Duration = Duration::from_millis(500);
/// The last pass takes at most so many times as long as an ordinary one.
const LAST_PASS_FACTOR: u32 = 2;
/// The part of the allowed pause that is used. The rest is for thawing before the guard does.
const USABLE: f64 = 0.9;

/// How long the peers may take to read their volumes once.
const SENT_WAIT: Duration = Duration::from_secs(6 * 3600);
/// How long they may take to run their commands, and then to catch up.
const READY_WAIT: Duration = Duration::from_secs(10 * 60);
/// The same while a command's effect, such as a lock, has yet to be undone.
const HELD_WAIT: Duration = Duration::from_secs(30);
/// How long pods stay paused only for those of the peers.
const FROZEN_WAIT: Duration = Duration::from_secs(2);

pub enum Preparation {
    /// No pod can write to the volumes.
    Idle,
    Running {
        /// The longest pause that the probes of all pods allow.
        tolerance: Duration,
        /// Their commands. `None` unless every pod that writes has one that has succeeded.
        commands: Option<Vec<Run>>,
    },
}

/// The pods on the volumes. Tests substitute a fake.
pub trait Pods {
    /// The inodes that they have mapped shared and writable.
    fn mapped(&self) -> Result<HashSet<u64>>;
    /// Runs their commands for before a copy.
    fn prepare(&mut self, limit: &Limit) -> Result<Preparation>;
    /// Fails if a pod has started since `prepare`.
    fn check_same(&self) -> Result<()>;
    /// Whether a command for after the copy has yet to run.
    fn are_held(&self) -> bool;
    /// Returns when they have stopped. They resume after `at_most` whatever happens.
    fn freeze(&mut self, at_most: Duration, limit: &Limit) -> Result<()>;
    /// Fails if they have run since they were frozen.
    fn check_frozen(&self) -> Result<()>;
    fn thaw(&mut self) -> Result<()>;
    /// Undoes `prepare`, however far that has got.
    fn finish(&mut self, limit: &Limit) -> Result<()>;
}

/// What follows a volume: a directory on the node, or a backup.
pub trait Replica {
    fn source(&self) -> &Folder;
    /// It equals the source afterwards if nothing has written that meanwhile.
    fn pass(&mut self, writers: &Writers, limit: &Limit) -> Result<()>;
    /// A pass that does not wait for another machine, if it can help it.
    fn local_pass(&mut self, writers: &Writers, limit: &Limit) -> Result<()> {
        self.pass(writers, limit)
    }
    /// Does what would otherwise delay the last pass.
    fn settle(&mut self, limit: &Limit) -> Result<()>;
    /// A pass that is as short as it can be. Returns whether the source has rested meanwhile.
    fn last_pass(&mut self, writers: &Writers, limit: &Limit) -> Result<bool>;
    /// Takes as long as the last pass would. It may give up at the deadline.
    fn rehearse(&mut self, writers: &Writers, limit: &Limit, deadline: Instant) -> Result<()>;
}

/// The other copies that are to have the same instant.
pub trait Peers {
    fn reach(&self, stage: BackupStage) -> Result<()>;
    /// Waits until all have reached the stage. False if the limit has ended that.
    fn have_reached(&self, stage: BackupStage, limit: &Limit) -> Result<bool>;
}

pub struct Copy<'a, R> {
    pub replicas: &'a mut [R],
    pub pods: &'a mut dyn Pods,
    /// It becomes `None` when the copy goes on without them.
    pub peers: Option<&'a dyn Peers>,
    pub set_priority: &'a dyn Fn(Priority),
    pub limit: &'a Limit,
    pub max_pause: Duration,
}

impl<R: Replica> Copy<'_, R> {
    /// The caller syncs or sends what the last passes have found.
    pub fn run(mut self) -> Result<Copied> {
        let mut took = self.pass()?;
        (self.replicas.iter_mut()).try_for_each(|it| it.settle(self.limit))?;
        if took > FAST_ENOUGH {
            took = self.catch_up(took)?;
        }
        let took = self.meet_and_catch_up(BackupStage::Sent, SENT_WAIT, took)?;
        let prepared = self.pods.prepare(self.limit);
        let copied = prepared.and_then(|preparation| self.complete(preparation, took));
        let finished = self.pods.finish(self.limit);
        let copied = copied.and_then(|copied| finished.map(|()| copied))?;
        Ok(Copied {
            at_common_instant: self.peers.is_some(),
            ..copied
        })
    }

    /// `took` is the time of the last pass.
    fn complete(&mut self, preparation: Preparation, took: Duration) -> Result<Copied> {
        let wait = if self.pods.are_held() {
            HELD_WAIT
        } else {
            READY_WAIT
        };
        self.meet(BackupStage::Prepared, wait)?;
        let Preparation::Running {
            tolerance,
            commands,
        } = preparation
        else {
            self.meet(BackupStage::Ready, wait)?;
            self.pods.check_same()?;
            self.meet(BackupStage::Frozen, wait)?;
            self.last_pass(self.limit)?;
            return Ok(copied(Consistency::Idle, Duration::ZERO));
        };
        let allowed = self.max_pause.min(tolerance);
        let took = self.catch_up(took)?;
        let took = self.meet_and_catch_up(BackupStage::CaughtUp, wait, took)?;
        (self.set_priority)(Priority::Urgent);
        let tried = self.try_pause(took, allowed, wait);
        (self.set_priority)(Priority::Background);
        let Pause {
            expected,
            paused,
            is_exact,
        } = tried?;
        if is_exact {
            return Ok(copied(Consistency::Paused, paused));
        }
        self.leave()?;
        let too_slow = |other_way| too_slow(expected, self.max_pause, tolerance, other_way);
        let Some(commands) = commands else {
            return Err(too_slow(format!(
                "name a command that writes a dump into the volume in the pod's annotation {PRE}/command"
            )));
        };
        let sources = Vec::from_iter(self.replicas.iter().map(R::source));
        if !dumps::are_written(&sources, &commands, self.limit)? {
            return Err(too_slow(format!(
                "let the command in the pod's annotation {PRE}/command write a dump as a new file into a directory of its own at the top of the volume; it has left none"
            )));
        }
        self.pass()?;
        Ok(copied(Consistency::Command, paused))
    }

    /// Repeats the pass until its time is steady. Returns how long the last one took.
    fn catch_up(&mut self, mut took: Duration) -> Result<Duration> {
        for _ in 0..MAX_PASSES {
            let before = took;
            took = self.pass()?;
            if took < FAST_ENOUGH || took.min(before) > took.max(before).mul_f64(STEADY) {
                break;
            }
        }
        Ok(took)
    }

    /// Pauses the pods only if the pause is likely to be long enough.
    fn try_pause(
        &mut self,
        pass_took: Duration,
        allowed: Duration,
        wait: Duration,
    ) -> Result<Pause> {
        let usable = allowed.mul_f64(USABLE);
        let mut pause = Pause {
            expected: pass_took * LAST_PASS_FACTOR,
            paused: Duration::ZERO,
            is_exact: false,
        };
        if pause.expected > usable {
            pause.expected = self.rehearse(allowed)?;
        }
        if pause.expected <= usable {
            self.pods.check_same()?;
            self.meet(BackupStage::Ready, wait)?;
            let began = Instant::now();
            pause.is_exact = self.paused_pass(allowed)?;
            pause.paused = began.elapsed();
        }
        Ok(pause)
    }

    fn rehearse(&mut self, allowed: Duration) -> Result<Duration> {
        let began = Instant::now();
        let writers = self.writers()?;
        let mut replicas = self.replicas.iter_mut();
        replicas.try_for_each(|it| it.rehearse(&writers, self.limit, began + allowed))?;
        Ok(began.elapsed())
    }

    /// False if the time has run out.
    fn paused_pass(&mut self, allowed: Duration) -> Result<bool> {
        let end = Instant::now() + allowed.mul_f64(USABLE);
        let passed = self.while_frozen(allowed, end);
        self.pods.thaw()?;
        match passed {
            Err(Failure::Stopped) => self.limit.check().map(|()| false),
            Ok(true) => Ok(true),
            Ok(false) => self.leave().map(|()| true),
            Err(failure) => Err(failure),
        }
    }

    /// Returns whether there was a moment at which the pods of all peers were paused too.
    fn while_frozen(&mut self, allowed: Duration, end: Instant) -> Result<bool> {
        let limit = self.limit.until(end);
        self.pods.freeze(allowed, &limit)?;
        let wait = self.limit.until(end.min(Instant::now() + FROZEN_WAIT));
        self.peers
            .map(|it| it.reach(BackupStage::Frozen))
            .transpose()?;
        self.last_pass(&limit)?;
        let met = self
            .peers
            .map(|it| it.have_reached(BackupStage::Frozen, &wait));
        self.pods.check_frozen()?;
        // The copy is whole even if the coordinator has gone, which shows when the rest is sent.
        Ok(matches!(met, Some(Ok(true))))
    }

    fn meet(&mut self, stage: BackupStage, wait: Duration) -> Result<()> {
        let Some(peers) = self.peers else {
            return Ok(());
        };
        peers.reach(stage)?;
        match peers.have_reached(stage, &self.limit.until(Instant::now() + wait))? {
            true => Ok(()),
            false => self.limit.check().and_then(|()| self.leave()),
        }
    }

    /// Returns how long the last pass took.
    fn meet_and_catch_up(
        &mut self,
        stage: BackupStage,
        wait: Duration,
        took: Duration,
    ) -> Result<Duration> {
        let began = Instant::now();
        self.meet(stage, wait)?;
        match began.elapsed() > FAST_ENOUGH {
            true => self.catch_up(took),
            false => Ok(took),
        }
    }

    fn leave(&mut self) -> Result<()> {
        (self.peers.take()).map_or(Ok(()), |it| it.reach(BackupStage::Alone))
    }

    fn last_pass(&mut self, limit: &Limit) -> Result<()> {
        let writers = self.writers()?;
        let mut has_rested = true;
        for replica in self.replicas.iter_mut() {
            has_rested &= replica.last_pass(&writers, limit)?;
        }
        if has_rested {
            return Ok(());
        }
        Err(Problem::new(
            Code::VolumeInconsistent,
            "the volume has changed while none of its pods ran",
        )
        .because("a pod has just started, or another process on the node writes to the directory")
        .next("try again, and stop that process if it fails again")
        .into())
    }

    /// Returns how long it took.
    fn pass(&mut self) -> Result<Duration> {
        let began = Instant::now();
        let writers = self.writers()?;
        for replica in self.replicas.iter_mut() {
            match self.pods.are_held() {
                true => replica.local_pass(&writers, self.limit)?,
                false => replica.pass(&writers, self.limit)?,
            }
        }
        Ok(began.elapsed())
    }

    fn writers(&self) -> Result<Writers> {
        Writers::observe(|| self.pods.mapped())
    }
}

struct Pause {
    expected: Duration,
    paused: Duration,
    is_exact: bool,
}

fn copied(consistency: Consistency, paused: Duration) -> Copied {
    Copied {
        consistency: consistency.into(),
        paused_ms: paused.as_millis() as u64,
        at_common_instant: false,
    }
}

fn too_slow(
    expected: Duration,
    max_pause: Duration,
    tolerance: Duration,
    other_way: String,
) -> Failure {
    let (bound, remedy) = match tolerance < max_pause {
        true => (
            "their probes allow",
            "let the probes tolerate more failures (backups.volumes.maxPause is not the limit)",
        ),
        false => (
            "backups.volumes.maxPause allows",
            "raise backups.volumes.maxPause",
        ),
    };
    let allowed = max_pause.min(tolerance);
    let cause = match expected > allowed.mul_f64(USABLE) {
        true => format!(
            "it needs at least {:.1} s to copy what they change",
            expected.as_secs_f64()
        ),
        false => "the pause has ended before their last changes were copied".to_owned(),
    };
    let what = format!(
        "a consistent copy needs a longer pause of the pods than the {:.1} s that {bound}",
        allowed.as_secs_f64()
    );
    Problem::new(Code::VolumeInconsistent, what)
        .because(cause)
        .next(format!("{remedy}, or {other_way}"))
        .into()
}

#[cfg(test)]
mod tests;
