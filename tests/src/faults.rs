//! Faults at every step of what changes a cluster, on real hosts with either [`distribution`]: `tests/run faults`.
//!
//! A cluster is formed, and four operations go round on it: join, rotate, replace, remove. Each is struck by one fault, as an agent takes a
//! certain order or all the time. Then nobody lends a hand, and it is judged: did the operation end well, did etcd's member list stay in
//! order all the time ([`crate::product::observer`]), is every write there that was acknowledged before and meanwhile.
//!
//! - [`place`]: the rows; [`operation`]: what is struck; [`scene`]: the hosts, and an operation gone through; [`events`], [`journals`]: how
//!   that goes on;
//! - [`strike`]: the faults, of which [`disks`], [`clock`], [`expired`], [`transitions`], [`twin`] and [`relay`] are larger ones;
//! - [`client`], [`writer`]: the writes; [`table`]: what came of it.

mod client;
mod clock;
mod disks;
pub mod distribution;
mod events;
mod expired;
mod journals;
pub mod operation;
pub mod place;
mod relay;
pub mod scene;
pub mod strike;
pub mod table;
mod transitions;
mod twin;
mod writer;

use crate::lab::Lab;
use anyhow::{Result, bail, ensure};
use distribution::Distribution;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;
use operation::Operation;
use place::Place;
use scene::Scene;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};
use table::{Row, Table};

/// Of the rows that are due, a lab takes one of the first so many that its cluster is ready for.
const CHOICE: usize = 4 * Operation::ALL.len();

/// What of the matrix is gone through.
pub struct Wanted {
    pub distribution: Distribution,
    /// Only rows that each of these names: [`Place::is_named`].
    pub only: Vec<String>,
    /// Labs side by side.
    pub jobs: NonZeroUsize,
    /// No row is begun after this time.
    pub time: Option<Duration>,
    /// Rows that an earlier run has written are kept, and those that were survived are not run again.
    pub resume: bool,
    /// Where the table goes: as .md and .json.
    pub out: PathBuf,
}

/// Prints each row as it comes, and the table at the end; an error if any fault was not survived.
pub fn run(wanted: &Wanted) -> Result<()> {
    let table = Table::open(&wanted.out, wanted.resume)?;
    let mut due = Place::all(wanted.distribution);
    due.retain(|it| wanted.only.iter().all(|words| it.is_named(words)));
    ensure!(!due.is_empty(), "there are no such rows");
    due.retain(|place| !table.is_survived(place));
    println!("{} rows to go", due.len());
    let jobs = wanted.jobs.get().min(due.len());
    let run = Run {
        distribution: wanted.distribution,
        due: Mutex::new(due),
        table: Mutex::new(table),
        end: wanted.time.map(|time| Instant::now() + time),
    };
    run.in_labs(jobs)?;
    let (table, left) = (lock(&run.table), lock(&run.due).len());
    println!("\n{table}");
    ensure!(table.survived(), "not all faults were survived");
    ensure!(
        left == 0,
        "the time was up with {left} rows to go: go on with --resume"
    );
    Ok(())
}

/// These rows one after the other on one cluster, which the first may form; an error if one was not survived.
pub fn some(places: &[Place]) -> Result<()> {
    let out = tempfile::tempdir()?;
    let mut table = Table::open(out.path(), false)?;
    let mut scene = Scene::new(Lab::open_beside()?, Distribution::Etcd, false)?;
    for place in places {
        table.push(scene.row(place)?)?;
    }
    ensure!(table.survived(), "not all faults were survived:\n{table}");
    Ok(())
}

struct Run {
    distribution: Distribution,
    due: Mutex<Vec<Place>>,
    table: Mutex<Table>,
    end: Option<Instant>,
}

impl Run {
    fn in_labs(&self, count: usize) -> Result<()> {
        thread::scope(|scope| {
            let mut jobs = Vec::new();
            for number in 1..=count {
                // Journals are kept under this name.
                let job = thread::Builder::new().name(format!("faults-{number}"));
                jobs.push(job.spawn_scoped(scope, move || {
                    if count > 1 {
                        keep_to_one_processor(number)?;
                    }
                    self.work(number)
                })?);
            }
            let mut ended = jobs.into_iter().map(|job| job.join());
            ended.try_for_each(|it| it.unwrap_or_else(|_| bail!("a lab panicked")))
        })
    }

    fn work(&self, lab: usize) -> Result<()> {
        let mut kept: Option<Scene> = None;
        while let Some(place) = self.next(kept.as_ref()) {
            let rewinds = self.distribution.rewinds();
            let usable = kept
                .take()
                .filter(|_| rewinds || place.operation != Operation::Form);
            let mut scene = match usable {
                Some(scene) => scene,
                None => Scene::new(Lab::open_numbered(lab)?, self.distribution, rewinds)?,
            };
            let row = scene.row(&place);
            let mut table = lock(&self.table);
            match row {
                Ok(row) => {
                    table.push(row)?;
                    kept = Some(scene);
                }
                // What is left of the cluster is nothing to go on with.
                Err(error) => {
                    table.push(Row::failed(&place, scene.history(), &error))?;
                    table.keep(&place, &format!("{error:#}"))?;
                }
            }
        }
        Ok(())
    }

    /// So that few operations are gone through only to get to the next.
    fn next(&self, scene: Option<&Scene>) -> Option<Place> {
        let mut due = lock(&self.due);
        if due.is_empty() || self.end.is_some_and(|end| Instant::now() >= end) {
            return None;
        }
        let first = || due.iter().take(CHOICE).map(|it| it.operation);
        let ready = first().position(|it| scene.is_some_and(|scene| scene.is_ready_for(it)));
        let at = ready.or_else(|| first().position(|it| it == Operation::Form));
        Some(due.remove(at.unwrap_or_default()))
    }
}

/// This thread, and the hosts that it boots. Members that wake each other across the processors of a virtual machine cost a quarter more.
fn keep_to_one_processor(lab: usize) -> Result<()> {
    let this = Pid::from_raw(0);
    let allowed = sched_getaffinity(this)?;
    let all: Vec<usize> = (0..CpuSet::count())
        .filter(|it| allowed.is_set(*it) == Ok(true))
        .collect();
    let mut one = CpuSet::new();
    one.set(all[lab % all.len()])?;
    Ok(sched_setaffinity(this, &one)?)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
