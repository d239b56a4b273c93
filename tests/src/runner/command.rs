//! The command line of the host tests, which `tests/run` calls once it has built the packages.

use super::fingerprint::{self, Fingerprints};
use super::play::{AfterFailure, Audience, play};
use super::results::{self, Outcome, Record};
use super::schedule::{self, Part};
use super::select::{self, Selection};
use super::stage::Needs;
use super::test::{Suite, Test};
use crate::lab::{Layout, journals, machine};
use crate::product::packages::{packages, root};
use anyhow::{Result, ensure};
use clap::Parser;
use jiff::Timestamp;
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

#[derive(Parser)]
#[command(bin_name = "tests/run")]
enum Verb {
    /// Run all steps of the tests that CI runs
    Ci,
    /// Run the steps that have not passed with these packages and tests
    Full {
        /// Run the steps whose names contain one of these, even if they have passed
        filters: Vec<String>,
        /// Run one of several parts of about equal length
        #[arg(
            long,
            value_name = "K/N",
            default_value = "1/1",
            conflicts_with = "filters"
        )]
        part: Part,
    },
    /// Run steps of one test, and show their output as it comes
    Step {
        /// The end of a step's name, or a part of it
        #[arg(required = true)]
        names: Vec<String>,
        /// Run the steps that it needs, instead of booting the hosts that were saved after them
        #[arg(long)]
        replay: bool,
        /// Only list the steps that the names select
        #[arg(long)]
        dry_run: bool,
    },
    /// List the steps with their latest results
    Results { filters: Vec<String> },
}

pub fn main(catalog: &[Test]) -> ExitCode {
    match run(catalog, Verb::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("tests/run: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(catalog: &[Test], verb: Verb) -> Result<()> {
    select::ensure_unique_names(catalog)?;
    let began = Timestamp::now();
    let selections = match verb {
        Verb::Results { filters } => return list(&matching(catalog, &filters)?),
        Verb::Step {
            names,
            replay,
            dry_run,
        } => {
            let selection = select::named(catalog, &names)?;
            if dry_run {
                return list(&[selection]);
            }
            let needs = if replay {
                Needs::Replayed
            } else {
                Needs::Saved
            };
            run_here(&selection, needs)?;
            return report(&[selection], began);
        }
        Verb::Ci => select::filter(catalog, |test, _| test.suite == Suite::Ci),
        Verb::Full { filters, part } if filters.is_empty() => not_passed(part.tests(catalog))?,
        Verb::Full { filters, .. } => matching(catalog, &filters)?,
    };
    let selections = without_unavailable(selections);
    let failed = schedule::run_all(&selections)?;
    report(&selections, began)?;
    ensure!(failed.is_empty(), "{failed:?} crashed after their steps");
    Ok(())
}

fn matching<'a>(catalog: &'a [Test], filters: &[String]) -> Result<Vec<Selection<'a>>> {
    let found = select::containing(catalog, filters);
    ensure!(
        !found.is_empty(),
        "no step's name contains one of {filters:?}; `tests/run results` lists the steps"
    );
    Ok(found)
}

fn not_passed(tests: Vec<&Test>) -> Result<Vec<Selection<'_>>> {
    let latest = results::latest()?;
    let fingerprints = Fingerprints::new(packages()?)?;
    let mut passed = BTreeSet::new();
    for test in &tests {
        for step in 0..test.body.steps.len() {
            let fingerprint = Some(fingerprints.of(test, step)?);
            let holds =
                |run: &&Record| run.outcome == Outcome::Passed && run.fingerprint == fingerprint;
            let run = latest.get(&test.step_name(step)).filter(holds);
            passed.extend(run.map(|run| &run.step));
        }
    }
    println!(
        "{} steps have passed with these packages and tests; delete {} to start over",
        passed.len(),
        results::folder().display()
    );
    Ok(select::filter(tests, |test, step| {
        !passed.contains(&test.step_name(step))
    }))
}

fn without_unavailable(mut selections: Vec<Selection<'_>>) -> Vec<Selection<'_>> {
    if std::env::var_os("QUORATE_RELEASED").is_none() {
        let needs_release = |found: &mut Selection<'_>| found.test.suite == Suite::Released;
        for skipped in selections.extract_if(.., needs_release) {
            let name = skipped.test.name();
            println!("{name}: SKIPPED, QUORATE_RELEASED is not set");
        }
    }
    selections
}

fn run_here(selection: &Selection<'_>, needs: Needs) -> Result<()> {
    let test = selection.test;
    let mut recorder = Recorder::new(test)?;
    let after_failure = match Layout::keep() || Layout::attach() {
        true => AfterFailure::Stop,
        false => AfterFailure::GoOn,
    };
    let mut stage = (test.body.stage)(needs);
    let steps = &test.body.steps;
    play(
        steps,
        &selection.steps,
        stage.as_mut(),
        &mut recorder,
        after_failure,
    )
}

/// Prints and records each step's outcome.
struct Recorder<'a> {
    test: &'a Test,
    commit: String,
    /// They are taken before the first step, because the sources may be edited meanwhile.
    fingerprints: Vec<Option<String>>,
}

impl<'a> Recorder<'a> {
    fn new(test: &'a Test) -> Result<Self> {
        let now = Fingerprints::new(packages()?)?.of_each_step(test)?;
        let at_start = std::env::var(fingerprint::AT_START).ok();
        let if_unchanged = |now| fingerprint::if_unchanged(now, at_start.as_deref());
        let root = root().to_string_lossy();
        let describe = [
            "describe",
            "--always",
            "--abbrev=8",
            "--dirty=+",
            "--exclude=*",
        ];
        let commit = machine::run("git", ["-C", &root].into_iter().chain(describe));
        Ok(Recorder {
            test,
            commit: commit.unwrap_or_default().trim().to_owned(),
            fingerprints: now.into_iter().map(if_unchanged).collect(),
        })
    }
}

impl Audience for Recorder<'_> {
    fn begins(&mut self, step: usize) {
        let name = self.test.step_name(step);
        println!("== {:.0} {name}", Timestamp::now());
        journals::set_name(&name);
    }

    fn ends(&mut self, step: usize, outcome: Outcome, took: Duration) -> Result<()> {
        let name = self.test.body.steps[step].name();
        println!("== {name} {} after {took:.0?}", outcome.word());
        if let Some(cause) = outcome.cause() {
            println!("{cause}");
        }
        results::append(&Record {
            step: self.test.step_name(step),
            outcome: outcome.shortened(),
            seconds: took.as_secs(),
            ended: Timestamp::now(),
            commit: self.commit.clone(),
            fingerprint: self.fingerprints[step]
                .clone()
                .filter(|_| !Layout::attach()),
        })
    }
}

fn list(selections: &[Selection<'_>]) -> Result<()> {
    let latest = results::latest()?;
    println!("COMMIT     SECONDS  RESULT   STEP");
    for name in selections.iter().flat_map(Selection::names) {
        print_row(&name, latest.get(&name));
    }
    Ok(())
}

fn print_row(name: &str, run: Option<&Record>) {
    let Some(run) = run else {
        return println!("{:<9}  {:>7}  not run  {name}", "-", "-");
    };
    let result = run.outcome.word();
    println!("{:<9}  {:>7}  {result:<7}  {name}", run.commit, run.seconds);
}

/// Lists the steps of this run, and ends with the errors, because a CI service may show only the end of the output.
fn report(selections: &[Selection<'_>], began: Timestamp) -> Result<()> {
    let mut latest = results::latest()?;
    latest.retain(|_, run| run.ended >= began);
    let selected = BTreeSet::from_iter(selections.iter().flat_map(Selection::names));
    let with_needs = select::filter(selections.iter().map(|found| found.test), |test, step| {
        let name = test.step_name(step);
        selected.contains(&name) || latest.contains_key(&name)
    });
    let names = Vec::from_iter(with_needs.iter().flat_map(Selection::names));
    println!();
    for name in &names {
        print_row(name, latest.get(name));
    }
    let mut failed = 0;
    for name in &names {
        let cause = match latest.get(name) {
            Some(run) => run.outcome.cause(),
            None => Some("its test ended before it"),
        };
        if let Some(cause) = cause {
            println!("\n{name}: {cause}");
            failed += 1;
        }
    }
    println!("\nsteps: {} passed, {failed} failed", names.len() - failed);
    ensure!(failed == 0, "to run one step again: tests/run step NAME");
    Ok(())
}
