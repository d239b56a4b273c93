//! Runs many schedules and prints their speed, the slowest convergence, the injected faults and each failure.

pub use super::schedule::Kind;

use super::coverage::{Coverage, Operations};
use super::schedule::{Options, Report, run};
use anyhow::{Context, Result, ensure};
use quorate_proto::sync::lock;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The number of failures that are printed.
const SHOWN: usize = 20;
const PROGRESS_EVERY: Duration = Duration::from_secs(60);
/// A tmpfs for the folders of a schedule.
const MEMORY: &str = "/dev/shm";

#[derive(Default)]
pub(super) struct Summary {
    pub schedules: u64,
    pub events: u64,
    pub faults: BTreeMap<&'static str, u64>,
    pub reached: BTreeMap<&'static str, u64>,
    pub operations: Operations,
    pub coverage: Coverage,
    pub failed: Vec<(u64, Vec<String>)>,
    /// The seed that took longest to converge, and its time.
    pub worst: (u64, u64),
}

impl Summary {
    pub fn add(&mut self, report: Report) {
        self.schedules += 1;
        self.events += report.events;
        for (kind, count) in report.faults {
            *self.faults.entry(kind).or_default() += count;
        }
        for (what, count) in report.reached {
            *self.reached.entry(what).or_default() += count;
        }
        self.operations.add(report.topology, &report.completed);
        self.coverage.merge(&report.coverage);
        if report.converged_ms >= self.worst.1 {
            self.worst = (report.seed, report.converged_ms);
        }
        if !report.violations.is_empty() {
            self.failed.push((report.seed, report.violations));
        }
    }
}

pub fn scratch() -> PathBuf {
    let memory = Path::new(MEMORY);
    match memory.is_dir() {
        true => memory.to_owned(),
        false => std::env::temp_dir(),
    }
}

/// Runs these seeds on `jobs` threads.
pub(super) fn run_all(
    seeds: RangeInclusive<u64>,
    options: &Options,
    jobs: usize,
    verbose: bool,
) -> Result<Summary> {
    let summary = Mutex::new(Summary::default());
    let next = AtomicU64::new(*seeds.start());
    let began = Instant::now();
    let scratch = scratch();
    let work = || -> Result<()> {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed > *seeds.end() {
                return Ok(());
            }
            let report = run(seed, &scratch, options.clone())?;
            let mut summary = lock(&summary);
            if verbose && !report.violations.is_empty() && summary.failed.len() < SHOWN {
                // Print it now, because the run may last for hours.
                println!("seed {seed}: {}", report.violations.join("\n  "));
                let flag = match options.kind {
                    Some(Kind::Application) => " --application",
                    Some(Kind::Volumes) => " --volumes",
                    None => "",
                };
                println!("  replay it: tests/run simulate{flag} --seed {seed} --trace");
            }
            summary.add(report);
        }
    };
    std::thread::scope(|scope| {
        let workers = Vec::from_iter((0..jobs.max(1)).map(|_| scope.spawn(work)));
        let mut printed = Instant::now();
        while verbose && workers.iter().any(|it| !it.is_finished()) {
            std::thread::sleep(Duration::from_millis(200));
            if printed.elapsed() >= PROGRESS_EVERY {
                printed = Instant::now();
                let summary = lock(&summary);
                let rate = summary.schedules as f64 / began.elapsed().as_secs_f64();
                println!("{} schedules, {rate:.0} a second", summary.schedules);
            }
        }
        for worker in workers {
            match worker.join() {
                Ok(done) => done?,
                Err(_) => anyhow::bail!("a schedule panicked; its message is above"),
            }
        }
        Ok(())
    })?;
    Ok(summary.into_inner().unwrap_or_else(PoisonError::into_inner))
}

/// `tests/run simulate`
pub fn many(seeds: RangeInclusive<u64>, jobs: usize, kind: Option<Kind>) -> Result<()> {
    let began = Instant::now();
    let options = Options {
        kind,
        ..Options::default()
    };
    let summary = run_all(seeds, &options, jobs, true)?;
    let seconds = began.elapsed().as_secs_f64();
    println!(
        "{} schedules in {seconds:.1} s: {:.0} a second on {jobs} threads, {} events",
        summary.schedules,
        summary.schedules as f64 / seconds,
        summary.events
    );
    let (seed, ms) = summary.worst;
    println!(
        "longest to converge: seed {seed}, {:.1} s",
        ms as f64 / 1_000.0
    );
    println!("\n{:>10}  fault", "injected");
    for (kind, count) in &summary.faults {
        println!("{count:>10}  {kind}");
    }
    println!(
        "\n{:>10}  with a vendor's application or with volumes",
        "times"
    );
    for (what, count) in &summary.reached {
        println!("{count:>10}  {what}");
    }
    println!("\n{}\n{}", summary.operations, summary.coverage);
    ensure!(
        summary.failed.is_empty(),
        "{} of {} schedules failed; their seeds are above",
        summary.failed.len(),
        summary.schedules
    );
    let missed = summary.operations.missed(summary.schedules);
    ensure!(
        missed.is_empty() || kind.is_some(),
        "no kubeadm cluster went through {missed:?}"
    );
    let missed = summary.coverage.missed(summary.schedules);
    ensure!(missed.is_empty(), "crashes do not reach {missed:?}");
    Ok(())
}

/// `tests/run simulate --seed`
pub fn one(seed: u64, trace: bool, kind: Option<Kind>) -> Result<()> {
    let options = Options {
        keep_trace: trace,
        kind,
        ..Options::default()
    };
    let report = run(seed, &scratch(), options).context("cannot run the schedule")?;
    for line in &report.lines {
        println!("{line}");
    }
    println!(
        "seed {seed}: {} events, trace {:016x}, converged {:.1} s after the faults",
        report.events,
        report.hash,
        report.converged_ms as f64 / 1_000.0
    );
    ensure!(
        report.violations.is_empty(),
        "{}",
        report.violations.join("\n")
    );
    Ok(())
}
