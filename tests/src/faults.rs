//! `tests/run faults`: injects faults at every step of every operation, on real hosts with either [`distribution`].
//!
//! A cluster is formed and then cycles through join, rotate, replace and remove; with Kubernetes, it is also updated.
//! Each operation gets one fault, either when an agent receives a certain order or throughout. A case passes if, without
//! intervention, the operation succeeds, etcd's member list never breaks an invariant ([`crate::product::observer`]), and
//! no acknowledged write is lost.
//!
//! [`case`] lists the cases, [`inject`] implements the faults, [`trial`] runs a case, and [`table`] records the
//! results.

pub mod case;
mod client;
mod clock;
mod crash_loop;
mod disks;
pub mod distribution;
mod events;
mod expired;
pub mod inject;
mod journals;
mod names;
pub mod operation;
mod outage;
mod relay;
mod stale_copy;
pub mod table;
pub mod testbed;
mod trial;
mod writer;

use crate::lab::Lab;
use crate::locked;
use anyhow::{Result, bail, ensure};
use case::Case;
use distribution::Distribution;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use operation::Operation;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};
use table::{Row, Table};
use testbed::Testbed;

/// A lab picks, among this many pending cases, one that its cluster is ready for.
const LOOKAHEAD: usize = 4 * Operation::ALL.len();

#[derive(clap::Args)]
pub struct Options {
    /// The distribution to test
    #[arg(long, default_value = "etcd")]
    distribution: Distribution,
    /// Run only cases whose "FAULT: OPERATION: STEP" contains WORDS, or one of "THIS|THAT"; if repeated, all must match
    #[arg(long, value_name = "WORDS")]
    only: Vec<String>,
    /// Number of labs to run in parallel [default: 4 for etcd, 1 for kubeadm]
    #[arg(long, value_name = "COUNT")]
    jobs: Option<NonZeroUsize>,
    /// Start no case after this many minutes; continue later with --resume
    #[arg(long, value_name = "MINUTES")]
    minutes: Option<u64>,
    /// Keep the existing results, and run only cases that are missing or failed
    #[arg(long)]
    resume: bool,
    /// Directory for table.md and table.json [default: target/faults/DISTRIBUTION]
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

/// Prints each row as it finishes, and the table at the end. Fails if any case failed.
pub fn run(options: Options) -> Result<()> {
    let default_out = PathBuf::from("target/faults").join(options.distribution.name());
    let table = Table::open(&options.out.unwrap_or(default_out), options.resume)?;
    let mut due = Case::all(options.distribution);
    due.retain(|it| options.only.iter().all(|words| it.is_named(words)));
    ensure!(!due.is_empty(), "no case matches --only");
    due.retain(|case| !table.is_survived(case));
    println!("{} cases to run", due.len());
    let jobs = options.jobs.unwrap_or(options.distribution.labs());
    let jobs = jobs.get().min(due.len());
    let time = options.minutes.map(|it| Duration::from_secs(60 * it));
    let run = Run {
        distribution: options.distribution,
        due: Mutex::new(due),
        table: Mutex::new(table),
        end: time.map(|time| Instant::now() + time),
    };
    run.in_labs(jobs)?;
    let (table, left) = (locked(&run.table), locked(&run.due).len());
    println!("\n{table}");
    ensure!(table.survived(), "some cases failed");
    ensure!(
        left == 0,
        "time ran out with {left} cases left; continue with --resume"
    );
    Ok(())
}

/// Runs these cases in order on one cluster, which the first may form. Fails if any case failed.
pub fn run_cases(cases: &[Case]) -> Result<()> {
    let out = tempfile::tempdir()?;
    let mut table = Table::open(out.path(), false)?;
    let mut testbed = Testbed::new(Lab::open_beside()?, Distribution::Etcd, false)?;
    for case in cases {
        table.push(trial::row(&mut testbed, case)?)?;
    }
    ensure!(table.survived(), "some cases failed:\n{table}");
    Ok(())
}

struct Run {
    distribution: Distribution,
    due: Mutex<Vec<Case>>,
    table: Mutex<Table>,
    end: Option<Instant>,
}

impl Run {
    fn in_labs(&self, count: usize) -> Result<()> {
        thread::scope(|scope| {
            let mut jobs = Vec::new();
            for number in 1..=count {
                // Journals are saved under the thread's name.
                let job = thread::Builder::new().name(format!("faults-{number}"));
                jobs.push(job.spawn_scoped(scope, move || {
                    if count > 1 {
                        pin_to_one_cpu(number)?;
                    }
                    self.work(number)
                })?);
            }
            let mut ended = jobs.into_iter().map(|job| job.join());
            ended.try_for_each(|it| it.unwrap_or_else(|_| bail!("a lab panicked")))
        })
    }

    fn work(&self, lab: usize) -> Result<()> {
        let mut kept: Option<Testbed> = None;
        while let Some(case) = self.next(kept.as_ref()) {
            let rewinds = self.distribution.rewinds();
            let usable = kept
                .take()
                .filter(|_| rewinds || case.operation != Operation::Form);
            let mut testbed = match usable {
                Some(testbed) => testbed,
                None => Testbed::new(Lab::open_numbered(lab)?, self.distribution, rewinds)?,
            };
            let row = trial::row(&mut testbed, &case);
            let mut table = locked(&self.table);
            match row {
                Ok(row) => {
                    table.push(row)?;
                    kept = Some(testbed);
                }
                // The cluster is in an unknown state, so it is not reused.
                Err(error) => {
                    table.push(Row::failed(&case, testbed.history(), &error))?;
                    table.keep(&case, &format!("{error:#}"))?;
                }
            }
        }
        Ok(())
    }

    /// Prefers a case that needs no preparatory operations.
    fn next(&self, testbed: Option<&Testbed>) -> Option<Case> {
        let mut due = locked(&self.due);
        if due.is_empty() || self.end.is_some_and(|end| Instant::now() >= end) {
            return None;
        }
        let first = || due.iter().take(LOOKAHEAD).map(|it| it.operation);
        let ready = first().position(|it| testbed.is_some_and(|testbed| testbed.is_ready_for(it)));
        let at = ready.or_else(|| first().position(|it| it == Operation::Form));
        Some(due.remove(at.unwrap_or_default()))
    }
}

/// Pins this thread, and the hosts that it boots, to one CPU. Members that wake each other across a virtual machine's
/// CPUs cost a quarter more.
fn pin_to_one_cpu(lab: usize) -> Result<()> {
    let this = Pid::from_raw(0);
    let allowed = sched_getaffinity(this)?;
    let all: Vec<usize> = (0..CpuSet::count())
        .filter(|it| allowed.is_set(*it) == Ok(true))
        .collect();
    let mut one = CpuSet::new();
    one.set(all[lab % all.len()])?;
    Ok(sched_setaffinity(this, &one)?)
}
