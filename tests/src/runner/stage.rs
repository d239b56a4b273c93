//! Gives a test its hosts: new ones, those of a checkpoint, or those that an earlier run has kept.

use super::play::Stage;
use super::steps::{Outline, Steps, Subject};
use crate::lab::Layout;
use crate::product::packages::packages;
use crate::product::saved;
use anyhow::{Context, Result};

/// How a step gets what earlier steps leave.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Needs {
    /// They run first.
    Replayed,
    /// They run once, and the hosts are then saved, if the test has checkpoints.
    Saved,
}

/// The steps of a [`Steps`] on their subject.
pub(super) struct OnHosts<T> {
    pub steps: Steps<T>,
    pub needs: Needs,
    pub subject: Option<T>,
}

impl<T: Subject> OnHosts<T> {
    /// There is one checkpoint at a time, because each takes gigabytes.
    fn checkpoint(&self, step: &Outline) -> Result<T> {
        let Steps {
            start,
            outlines,
            functions,
            ..
        } = &self.steps;
        let mut key = vec![outlines[0].path];
        key.extend(step.needs.iter().map(|need| outlines[*need].path));
        let fleet = saved::fleet("checkpoint", &key, packages()?, || {
            let mut subject = start()?;
            for &need in &step.needs {
                let name = outlines[need].name();
                println!("== {name}, once, because {} needs it", step.name());
                subject.run(functions[need]).context(name)?;
            }
            Ok(subject)
        })?;
        T::on(fleet)
    }
}

impl<T: Subject> Stage for OnHosts<T> {
    fn start(&mut self, step: &Outline) -> Result<Vec<usize>> {
        // The earlier hosts hold the lab.
        self.subject = None;
        let may_save = self.needs == Needs::Saved && saved::is_enabled();
        if Layout::attach() {
            self.subject = Some(T::on(saved::kept()?)?);
        } else if may_save && self.steps.has_checkpoints && !step.needs.is_empty() {
            self.subject = Some(self.checkpoint(step)?);
        } else {
            self.subject = Some((self.steps.start)()?);
            return Ok(Vec::new());
        }
        Ok(step.needs.clone())
    }

    fn run(&mut self, step: usize) -> Result<()> {
        let subject = self.subject.as_mut().context("no hosts")?;
        subject.run(self.steps.functions[step])
    }

    fn is_healthy(&self) -> bool {
        self.subject.as_ref().is_some_and(T::is_healthy)
    }
}

/// A test of one step, which makes its own hosts.
pub(super) struct Single(pub fn() -> Result<()>);

impl Stage for Single {
    fn start(&mut self, _: &Outline) -> Result<Vec<usize>> {
        Ok(Vec::new())
    }

    fn run(&mut self, _: usize) -> Result<()> {
        (self.0)()
    }

    fn is_healthy(&self) -> bool {
        false
    }
}
