//! Takes one test through the wanted steps, so that a failed step hides as few others as possible.

use super::results::Outcome;
use super::steps::Outline;
use anyhow::{Context, Result, anyhow};
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// The hosts of a test. Steps are given by their positions.
pub(super) trait Stage {
    /// Replaces the hosts with ones for this step, and returns the steps that have already run on them.
    fn start(&mut self, step: &Outline) -> Result<Vec<usize>>;
    fn run(&mut self, step: usize) -> Result<()>;
    fn is_healthy(&self) -> bool;
}

pub(super) trait Audience {
    fn begins(&mut self, step: usize);
    fn ends(&mut self, step: usize, outcome: Outcome, took: Duration) -> Result<()>;
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum AfterFailure {
    GoOn,
    /// Leaves the hosts as the failed step has left them.
    Stop,
}

struct Play<'a> {
    steps: &'a [Outline],
    stage: &'a mut dyn Stage,
    audience: &'a mut dyn Audience,
    after_failure: AfterFailure,
    /// The steps that have run on the current hosts, if there are any hosts.
    ran_here: Option<BTreeSet<usize>>,
    failed: BTreeSet<usize>,
    /// Why no further step can run.
    ended: Option<String>,
}

/// Runs the wanted steps, and before each of them the steps that it needs.
///
/// After a failure, a step that does not need the failed one gets new hosts. One that does goes on with the same hosts if their cluster is
/// healthy, and is otherwise blocked.
pub(super) fn play(
    steps: &[Outline],
    wanted: &[usize],
    stage: &mut dyn Stage,
    audience: &mut dyn Audience,
    after_failure: AfterFailure,
) -> Result<()> {
    let mut play = Play {
        steps,
        stage,
        audience,
        after_failure,
        ran_here: None,
        failed: BTreeSet::new(),
        ended: None,
    };
    wanted.iter().try_for_each(|step| play.reach(*step))
}

impl Play<'_> {
    fn reach(&mut self, goal: usize) -> Result<()> {
        let needs = &self.steps[goal].needs;
        if !self.needs_a_failed_step(goal) && self.failed.iter().any(|step| self.ran_here(*step)) {
            self.ran_here = None;
        }
        if self.ran_here.is_none() && self.obstacle(goal).is_none() {
            let began = Instant::now();
            self.audience.begins(goal);
            let started = caught(|| self.stage.start(&self.steps[goal]));
            match started.context("the test did not start") {
                Ok(done) => self.ran_here = Some(done.into_iter().collect()),
                Err(error) => {
                    self.ended = Some("the test did not start".to_owned());
                    return self.audience.ends(goal, Err(error).into(), began.elapsed());
                }
            }
        }
        for &step in needs.iter().chain([&goal]) {
            if self.ran_here(step) {
                continue;
            }
            if let Some(obstacle) = self.obstacle(step) {
                let blocked = Outcome::Blocked(obstacle);
                return self.audience.ends(goal, blocked, Duration::ZERO);
            }
            self.run(step)?;
        }
        Ok(())
    }

    fn run(&mut self, step: usize) -> Result<()> {
        let began = Instant::now();
        self.audience.begins(step);
        let result = caught(|| self.stage.run(step));
        let has_failed = result.is_err();
        self.audience.ends(step, result.into(), began.elapsed())?;
        self.ran_here.get_or_insert_default().insert(step);
        if has_failed {
            self.failed.insert(step);
            if self.after_failure == AfterFailure::Stop {
                let name = self.steps[step].name();
                self.ended = Some(format!("the hosts are kept as {name} has left them"));
            }
        }
        Ok(())
    }

    /// Says why the step cannot run now.
    fn obstacle(&self, step: usize) -> Option<String> {
        if self.ended.is_some() {
            return self.ended.clone();
        }
        if self.failed.contains(&step) {
            return Some(self.needs_text(step));
        }
        let mut needs = self.steps[step].needs.iter().copied();
        let failed = needs.rfind(|need| self.failed.contains(need))?;
        let can_go_on = self.ran_here(failed) && self.stage.is_healthy();
        (!can_go_on).then(|| self.needs_text(failed))
    }

    fn needs_text(&self, failed: usize) -> String {
        format!("it needs {}, which has failed", self.steps[failed].name())
    }

    fn needs_a_failed_step(&self, step: usize) -> bool {
        let needs = &self.steps[step].needs;
        needs.iter().any(|need| self.failed.contains(need))
    }

    fn ran_here(&self, step: usize) -> bool {
        let ran = self.ran_here.as_ref();
        ran.is_some_and(|ran| ran.contains(&step))
    }
}

/// Turns a failed assertion into an error. The panic hook has printed its place.
fn caught<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let formatted = panic.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or(panic.downcast_ref::<&str>().copied());
        Err(anyhow!("panicked: {}", message.unwrap_or_default()))
    })
}

#[cfg(test)]
mod tests;
