//! Runs an order in a transient unit. The order has ended when its journal entry has a result, or when the unit has exited without one.

use super::executor::{Executor, failed};
use super::file_watch::Watch;
use super::progress::{self, FileProgress, OutboxProgress, Tail};
use super::systemd::Units;
use super::{Job, JobOutcome, Launcher, sealed};
use crate::host::files;
use crate::link::outbox::Outbox;
use crate::paths::Paths;
use crate::state::journal::{self, State};
use quorate_proto::v1::{Code, OrderResult, Problem};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

/// How often systemd is polled for the unit's state. Results and progress are noticed immediately through inotify.
const UNIT_POLL: Duration = Duration::from_secs(2);

pub struct UnitLauncher<U> {
    pub paths: Paths,
    pub units: U,
    pub outbox: Arc<Outbox>,
}

#[tonic::async_trait]
impl<U: Units> Launcher for UnitLauncher<U> {
    async fn run(&self, job: &Job) -> JobOutcome {
        let follower = match Follower::new(self, job) {
            Ok(follower) => follower,
            Err(problem) => return JobOutcome::NotStarted(problem),
        };
        match self.units.start(&job.unit, &job.order).await {
            Ok(()) => follower.end().await,
            Err(problem) => JobOutcome::NotStarted(problem),
        }
    }

    async fn attach(&self, job: &Job) -> JobOutcome {
        match Follower::new(self, job) {
            Ok(follower) => follower.end().await,
            Err(problem) => JobOutcome::Lost(problem),
        }
    }

    async fn is_active(&self, unit: &str) -> bool {
        self.units.is_active(unit).await.unwrap_or(false)
    }
}

struct Follower<'a, U> {
    launcher: &'a UnitLauncher<U>,
    job: &'a Job,
    watch: Watch,
    tail: Tail,
    lines: OutboxProgress,
    /// The inode and ctime of the journal entry when it was last read.
    seen: Option<(u64, i64)>,
}

impl<'a, U: Units> Follower<'a, U> {
    fn new(launcher: &'a UnitLauncher<U>, job: &'a Job) -> Result<Self, Problem> {
        let paths = &launcher.paths;
        let records = paths.journal();
        let lines = progress::file(paths, "").to_path_buf();
        files::make_folder(&lines, 0o700)?;
        Ok(Follower {
            watch: Watch::new(&[&records, &lines])?,
            launcher,
            job,
            tail: Tail::default(),
            lines: OutboxProgress::new(&job.order.id, launcher.outbox.clone()),
            seen: None,
        })
    }

    async fn end(mut self) -> JobOutcome {
        let mut check = tokio::time::interval(UNIT_POLL);
        loop {
            let gone = tokio::select! {
                () = self.watch.changed() => false,
                _ = check.tick() => self.is_gone().await,
            };
            // The unit writes its last lines just before its result, so they are read after it.
            let result = self.result();
            self.follow();
            if let Some(result) = result {
                return JobOutcome::Finished(Box::new(result), None);
            }
            if gone {
                let verdict = self.launcher.units.verdict(&self.job.unit).await;
                return JobOutcome::Lost(died(self.job, &verdict));
            }
        }
    }

    /// A failed query to systemd does not mean that the unit has exited.
    async fn is_gone(&self) -> bool {
        match self.launcher.units.is_active(&self.job.unit).await {
            Ok(active) => !active,
            Err(problem) => {
                tracing::warn!(%problem, "cannot query systemd for the unit's state");
                false
            }
        }
    }

    fn follow(&mut self) {
        for line in self.tail.read(&self.launcher.paths, &self.job.order.id) {
            self.lines.forward(&line);
        }
    }

    /// Reads the journal entry only after it was replaced, because it can be large and progress wakes this task often.
    fn result(&mut self) -> Option<OrderResult> {
        let paths = &self.launcher.paths;
        let id = &self.job.order.id;
        let meta = std::fs::metadata(journal::path_of(&paths.journal(), id)).ok()?;
        let stamp = (meta.ino(), meta.ctime_nsec());
        if self.seen == Some(stamp) {
            return None;
        }
        self.seen = Some(stamp);
        match journal::read(paths, id).ok()??.state {
            State::Finished { result } => Some(*result),
            State::Accepted | State::Running { .. } => None,
        }
    }
}

/// The entry point inside the unit. It runs the order and records any outcome in the journal.
pub async fn execute(executor: &Executor, id: &str) -> Result<(), Problem> {
    let paths = &executor.paths;
    let entry = journal::read(paths, id)?
        .ok_or_else(|| not_runnable(id, "the order is not in the journal"))?;
    match &entry.state {
        State::Running { .. } => {}
        State::Accepted => return Err(not_runnable(id, "the agent has not started it")),
        State::Finished { .. } => return Err(not_runnable(id, "the order has already finished")),
    }
    let lines = Arc::new(FileProgress::create(paths, id)?);
    let result = match sealed::take(paths, id) {
        Ok(material) => executor.run(entry.order.clone(), material, lines).await.0,
        Err(problem) => failed(id, problem),
    };
    journal::write_result(paths, &entry, result)
}

fn not_runnable(id: &str, cause: &str) -> Problem {
    Problem::new(Code::OrderNotToRun, "cannot run this order")
        .at(id)
        .because(cause)
        .next("none: the agent starts orders automatically")
}

fn died(job: &Job, verdict: &str) -> Problem {
    let node = job.order.node.as_ref().map_or("NODE", |node| &node.name);
    let what = match verdict {
        "signal" => "the agent's process for the order was killed",
        "oom-kill" => "the agent's process for the order was killed for lack of memory",
        _ => "the order ended without a result",
    };
    Problem::new(Code::OrderInterrupted, what)
        .at(&job.unit)
        .because(format!("systemd reports the unit's result as {verdict}"))
        .next(format!("quorate logs {node}"))
}

#[cfg(test)]
mod tests;
