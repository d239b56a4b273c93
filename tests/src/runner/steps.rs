//! How a host test declares its steps.

use crate::lab::{Host, eventually};
use crate::product::Fleet;
use anyhow::Result;
use std::borrow::Borrow;
use std::time::Duration;

/// How long a cluster gets to become healthy after a failed step.
const RECOVERY: Duration = Duration::from_secs(30);

/// What the steps of a test work on: a fleet, and whatever else they share.
pub trait Subject: Borrow<Fleet> + Sized + 'static {
    /// Takes over hosts that were saved or kept.
    fn on(fleet: Fleet) -> Result<Self>;

    /// Runs a step with the checks that every step on this subject has to pass.
    fn run(&mut self, step: fn(&mut Self) -> Result<()>) -> Result<()> {
        step(self)
    }

    /// Whether the steps that need a failed one are worth running.
    fn is_healthy(&self) -> bool {
        let fleet: &Fleet = self.borrow();
        let healthy = || {
            // The command fails while a cluster is unhealthy.
            let status = fleet.json(&["status"])?;
            Ok(Some(status["clusters"][0].is_object()))
        };
        fleet.nodes.iter().all(Host::running)
            && eventually(RECOVERY, "health", healthy).unwrap_or(false)
    }
}

impl Subject for Fleet {
    fn on(fleet: Fleet) -> Result<Self> {
        Ok(fleet)
    }
}

/// Made by [`steps!`](crate::steps).
pub struct Step<T> {
    /// The path of its function.
    pub path: &'static str,
    pub run: fn(&mut T) -> Result<()>,
}

/// Lists functions that take the subject by `&` or by `&mut`. Each step has the name of its function.
#[macro_export]
macro_rules! steps {
    ($($step:path),+ $(,)?) => {
        &[$($crate::runner::Step {
            path: ::std::any::type_name_of_val(&$step),
            run: |subject| $step(subject),
        }),+]
    };
}

/// A step as the runner sees it, whatever its subject.
#[derive(Clone)]
pub(super) struct Outline {
    pub path: &'static str,
    /// The positions of the steps that have to run on the same hosts before it, in their order.
    pub needs: Vec<usize>,
}

impl Outline {
    pub fn name(&self) -> &'static str {
        self.path.rsplit("::").next().unwrap_or(self.path)
    }
}

/// The steps of a test. A whole run takes them in this order on the same hosts, until one fails.
pub struct Steps<T> {
    pub(super) start: fn() -> Result<T>,
    pub(super) outlines: Vec<Outline>,
    pub(super) functions: Vec<fn(&mut T) -> Result<()>>,
    pub(super) has_checkpoints: bool,
    preparations: Vec<usize>,
}

impl<T: Subject> Steps<T> {
    /// `start` boots a saved cluster, unless the test is about forming one.
    pub fn on(start: fn() -> Result<T>) -> Self {
        Steps {
            start,
            outlines: Vec::new(),
            functions: Vec::new(),
            has_checkpoints: false,
            preparations: Vec::new(),
        }
    }

    /// Adds steps that every later step needs.
    pub fn prepare(mut self, steps: &[Step<T>]) -> Self {
        self.preparations = self.add_chain(steps);
        self
    }

    /// Adds steps that do not need each other.
    pub fn each(mut self, steps: &[Step<T>]) -> Self {
        for step in steps.chunks(1) {
            self.add_chain(step);
        }
        self
    }

    /// Adds steps of which each needs those before it in this list.
    pub fn chain(mut self, steps: &[Step<T>]) -> Self {
        self.add_chain(steps);
        self
    }

    /// Declares that what a step leaves for later ones survives a power cut. `tests/run step` then saves the hosts after the steps that
    /// it needs, instead of running those every time.
    pub fn with_checkpoints(mut self) -> Self {
        self.has_checkpoints = true;
        self
    }

    /// Returns what a further step of the chain would need.
    fn add_chain(&mut self, steps: &[Step<T>]) -> Vec<usize> {
        let mut needs = self.preparations.clone();
        for step in steps {
            let position = self.outlines.len();
            self.functions.push(step.run);
            self.outlines.push(Outline {
                path: step.path,
                needs: needs.clone(),
            });
            needs.push(position);
        }
        needs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reads(_: &Fleet) -> Result<()> {
        Ok(())
    }

    fn changes(_: &mut Fleet) -> Result<()> {
        Ok(())
    }

    #[test]
    fn a_step_needs_the_preparations_and_its_own_chain() {
        let steps = Steps::<Fleet>::on(|| anyhow::bail!("no hosts"))
            .each(steps![reads])
            .prepare(steps![changes])
            .each(steps![reads, reads])
            .chain(steps![changes, reads]);
        let needs = Vec::from_iter(steps.outlines.iter().map(|step| step.needs.as_slice()));
        let expected: [&[usize]; 6] = [&[], &[], &[1], &[1], &[1], &[1, 4]];
        assert_eq!(needs, expected);
        assert_eq!(steps.outlines[1].name(), "changes");
    }
}
