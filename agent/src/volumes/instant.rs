//! Copies volumes as they are at one instant. The pods run during every pass but the last.

use super::dumps::{self, Run};
use super::failure::{Failure, Limit, Result};
use super::hooks::PRE;
use super::mirror::{Mirror, Writers};
use quorate_proto::v1::{Code, Consistency, Copied, Problem};
use std::collections::HashSet;
use std::time::{Duration, Instant};

/// The most passes between the first one and the pause.
const MAX_PASSES: usize = 6;
/// Another pass follows only one that took less than this part of the one before it.
const SPEEDUP: f64 = 0.8;
/// No pod notices a shorter pause than this.
const FAST_ENOUGH: Duration = Duration::from_millis(50);
/// The part of the allowed pause that is used. The rest is for thawing before the guard does.
const USABLE: f64 = 0.9;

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
    /// Returns when they have stopped. They resume after `at_most` whatever happens.
    fn freeze(&mut self, at_most: Duration, limit: &Limit) -> Result<()>;
    /// Fails if they have run since they were frozen.
    fn check_frozen(&self) -> Result<()>;
    fn thaw(&mut self) -> Result<()>;
    /// Undoes `prepare`, however far that has got.
    fn finish(&mut self, limit: &Limit) -> Result<()>;
}

pub struct Copy<'a> {
    pub mirrors: &'a mut [Mirror],
    pub pods: &'a mut dyn Pods,
    pub limit: &'a Limit,
    pub max_pause: Duration,
}

impl Copy<'_> {
    /// The caller syncs what the last passes have written.
    pub fn run(mut self) -> Result<Copied> {
        self.pass(self.limit)?;
        // The kernel makes a writer wait while much is unwritten, which must not happen in the pause.
        self.mirrors.iter().try_for_each(Mirror::sync)?;
        let prepared = self.pods.prepare(self.limit);
        let copied = prepared.and_then(|preparation| self.complete(preparation));
        let finished = self.pods.finish(self.limit);
        copied.and_then(|copied| finished.map(|()| copied))
    }

    fn complete(&mut self, preparation: Preparation) -> Result<Copied> {
        let Preparation::Running {
            tolerance,
            commands,
        } = preparation
        else {
            self.last_pass(self.limit)?;
            return Ok(copied(Consistency::Idle, Duration::ZERO));
        };
        let allowed = self.max_pause.min(tolerance);
        let expected = self.converge()?;
        let mut paused = Duration::ZERO;
        if expected <= allowed.mul_f64(USABLE) {
            let began = Instant::now();
            let is_exact = self.paused_pass(allowed)?;
            paused = began.elapsed();
            if is_exact {
                return Ok(copied(Consistency::Paused, paused));
            }
        }
        let too_slow = |other_way| too_slow(expected, self.max_pause, tolerance, other_way);
        let Some(commands) = commands else {
            return Err(too_slow(format!(
                "name a command that writes a dump into the volume in the pod's annotation {PRE}/command"
            )));
        };
        let sources = Vec::from_iter(self.mirrors.iter().map(Mirror::source));
        if !dumps::are_written(&sources, &commands, self.limit)? {
            return Err(too_slow(format!(
                "let the command in the pod's annotation {PRE}/command write a dump as a new file into a directory of its own at the top of the volume; it has left none"
            )));
        }
        self.pass(self.limit)?;
        Ok(copied(Consistency::Command, paused))
    }

    /// Repeats the pass while that makes it faster. Returns how long the pause would be.
    fn converge(&mut self) -> Result<Duration> {
        let mut took = Duration::MAX;
        for _ in 0..MAX_PASSES {
            let before = took;
            let began = Instant::now();
            self.pass(self.limit)?;
            took = began.elapsed();
            if took < FAST_ENOUGH || took.as_secs_f64() > before.as_secs_f64() * SPEEDUP {
                break;
            }
        }
        let began = Instant::now();
        self.is_current(self.limit)?;
        Ok(took + began.elapsed())
    }

    /// False if the time has run out.
    fn paused_pass(&mut self, allowed: Duration) -> Result<bool> {
        let limit = self.limit.until(Instant::now() + allowed.mul_f64(USABLE));
        let passed = self
            .pods
            .freeze(allowed, &limit)
            .and_then(|()| self.last_pass(&limit))
            .and_then(|()| self.pods.check_frozen());
        self.pods.thaw()?;
        match passed {
            Err(Failure::Stopped) => self.limit.check().map(|()| false),
            passed => passed.map(|()| true),
        }
    }

    fn last_pass(&mut self, limit: &Limit) -> Result<()> {
        self.pass(limit)?;
        if self.is_current(limit)? {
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

    fn pass(&mut self, limit: &Limit) -> Result<()> {
        let writers = Writers::observe(|| self.pods.mapped())?;
        self.mirrors
            .iter_mut()
            .try_for_each(|it| it.pass(&writers, limit))
    }

    fn is_current(&self, limit: &Limit) -> Result<bool> {
        self.mirrors
            .iter()
            .try_fold(true, |all, it| Ok(it.is_current(limit)? && all))
    }
}

fn copied(consistency: Consistency, paused: Duration) -> Copied {
    Copied {
        consistency: consistency.into(),
        paused_ms: paused.as_millis() as u64,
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
            "it needs about {:.1} s to copy what they change",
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
