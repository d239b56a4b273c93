//! A row of the catalog of host tests.

use super::play::Stage;
use super::stage::{Needs, OnHosts, Single};
use super::steps::{Outline, Steps, Subject};
use anyhow::Result;

/// The runs that include a test.
#[derive(Clone, Copy, PartialEq)]
pub enum Suite {
    /// `tests/run` and `tests/run full`.
    Ci,
    /// `tests/run full`.
    Full,
    /// `tests/run full`, if `QUORATE_RELEASED` names the packages of an earlier release.
    Released,
}

pub struct Test {
    pub suite: Suite,
    /// An estimate for two cores.
    pub minutes: usize,
    /// How many of the machine's three labs it takes.
    pub labs: usize,
    /// The path of its function.
    pub path: &'static str,
    pub body: Body,
}

/// Lists the host tests, each as `suite, minutes, labs, function;`.
#[macro_export]
macro_rules! catalog {
    ($($suite:ident, $minutes:literal, $labs:literal, $test:path;)+) => {
        vec![$({
            let path = ::std::any::type_name_of_val(&$test);
            $crate::runner::Test {
                suite: $crate::runner::Suite::$suite,
                minutes: $minutes,
                labs: $labs,
                path,
                body: $crate::runner::Returned::body(path, $test),
            }
        }),+]
    };
}

/// The steps of a test, whatever their subject.
pub struct Body {
    pub(super) steps: Vec<Outline>,
    pub(super) stage: Box<dyn Fn(Needs) -> Box<dyn Stage>>,
}

/// What the function of a test returns: its [`Steps`], or the result of its only step.
pub trait Returned: Sized {
    fn body(path: &'static str, function: fn() -> Self) -> Body;
}

impl Returned for Result<()> {
    fn body(path: &'static str, function: fn() -> Self) -> Body {
        let needs = Vec::new();
        Body {
            steps: vec![Outline { path, needs }],
            stage: Box::new(move |_| Box::new(Single(function))),
        }
    }
}

impl<T: Subject> Returned for Steps<T> {
    fn body(_: &'static str, function: fn() -> Self) -> Body {
        let stage = move |needs| OnHosts {
            steps: function(),
            needs,
            subject: None,
        };
        Body {
            steps: function().outlines,
            stage: Box::new(move |needs| Box::new(stage(needs))),
        }
    }
}

impl Test {
    /// Its path below the crate, such as `smoke::commands_and_files_of_a_host`.
    pub(super) fn name(&self) -> &'static str {
        let below_crate = self.path.split_once("::");
        below_crate.map_or(self.path, |(_, name)| name)
    }

    /// `TEST/STEP`, or only the name of a test that has no steps of its own.
    pub(super) fn step_name(&self, step: usize) -> String {
        let step = &self.body.steps[step];
        match step.path == self.path {
            true => self.name().to_owned(),
            false => format!("{}/{}", self.name(), step.name()),
        }
    }
}
