//! Runs one restore at a time without the browser, and remembers each cluster's last one until the coordinator stops.

use super::calls::Calls;
use quorate_planner::history::choice::Stored;
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, Problem, SwitchVolumesRequest};
use quorate_setup::backup::import::{self, Damage, Gaps, Imported};
use quorate_setup::backup::restore_volumes::Plan;
use quorate_setup::backup::source::Vault;
use quorate_system::clock;
use quorate_text::names::named;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The pods are not restarted much later than the admin has expected it. A repetition finds the data on the nodes.
const MAX_WAIT: Duration = Duration::from_secs(3_600);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const AFTER_DAMAGE: &str = "choose another restore point, or restore this one again and accept zeros in place of what is lost";

#[derive(Clone, Debug)]
pub enum Stage {
    /// It says what is being done.
    Running(String),
    /// The operation with this ID restarts the pods.
    Switched(String),
    /// All claims had been deleted, so no pod needs a restart.
    Done,
    Failed(Problem),
}

impl Default for Stage {
    fn default() -> Self {
        Stage::Running("asking the machines what they have".to_owned())
    }
}

/// What the pages show of a restore. It holds no key.
#[derive(Clone, Debug, Default)]
pub struct Job {
    pub point: String,
    pub who: String,
    /// The first few names.
    pub claims: String,
    pub started_unix_ms: i64,
    pub gaps: Gaps,
    pub stage: Stage,
    pub read_bytes: u64,
    pub total_bytes: u64,
    /// There are at most two sentences for each claim.
    pub notes: Vec<String>,
    pub damage: Vec<Damage>,
}

impl Job {
    pub fn new(point: &str, who: &str, chosen: &[Stored<'_>], gaps: Gaps) -> Self {
        let names = Vec::from_iter(chosen.iter().map(|it| &it.claim.name));
        Job {
            point: point.to_owned(),
            who: who.to_owned(),
            claims: named(&names),
            started_unix_ms: clock::unix_ms(),
            total_bytes: chosen.iter().map(|it| it.data.bytes).sum(),
            gaps,
            ..Job::default()
        }
    }

    pub fn is_running(&self) -> bool {
        matches!(self.stage, Stage::Running(_))
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.stage, Stage::Failed(_))
    }

    /// The bytes that are read add up to the total only roughly.
    pub fn done_bytes(&self) -> u64 {
        self.read_bytes.min(self.total_bytes)
    }
}

/// The jobs by the name of their cluster.
type ByCluster = BTreeMap<String, Arc<Mutex<Job>>>;

#[derive(Default)]
pub struct Jobs(Mutex<ByCluster>);

impl Jobs {
    pub fn of(&self, cluster: &str) -> Option<Job> {
        let job = Arc::clone(lock(&self.0).get(cluster)?);
        Some(lock(&job).clone())
    }

    pub fn ensure_idle(&self) -> Result<(), Problem> {
        ensure_none_runs(&lock(&self.0))
    }

    /// The caller must [`spawn`] the job at once, because no other is admitted until it has ended.
    pub fn admit(&self, cluster: &str, job: Job) -> Result<Arc<Mutex<Job>>, Problem> {
        let mut jobs = lock(&self.0);
        ensure_none_runs(&jobs)?;
        let job = Arc::new(Mutex::new(job));
        jobs.insert(cluster.to_owned(), Arc::clone(&job));
        Ok(job)
    }
}

fn ensure_none_runs(jobs: &ByCluster) -> Result<(), Problem> {
    match jobs.iter().find(|(_, job)| lock(job).is_running()) {
        Some((cluster, _)) => Err(
            Problem::new(Code::RefusedBusy, "another restore is running")
                .at(cluster)
                .next("wait until it has ended; the cluster's restore points lead to its progress"),
        ),
        None => Ok(()),
    }
}

pub fn spawn(calls: Calls, plan: Plan, vault: Arc<Vault>, shutdown: &CancellationToken) {
    let job = Arc::clone(&calls.job);
    let work = shutdown
        .clone()
        .run_until_cancelled_owned(run(calls, plan, vault));
    // The work has a task of its own, so that even a panic ends the job.
    let work = tokio::spawn(work);
    tokio::spawn(async move {
        let stopped = || Problem::new(Code::OrderInterrupted, "the coordinator is stopping");
        let stage = match work.await {
            Ok(Some(Ok(stage))) => stage,
            Ok(Some(Err(problem))) => Stage::Failed(problem),
            Ok(None) => Stage::Failed(stopped()),
            Err(error) => Stage::Failed(Problem::internal(error)),
        };
        if let Stage::Failed(problem) = &stage {
            tracing::warn!(code = problem.code, "a restore from the console has failed");
        }
        lock(&job).stage = stage;
    });
}

async fn run(calls: Calls, plan: Plan, vault: Arc<Vault>) -> Result<Stage, Problem> {
    let imported = plan.import(&calls, &vault).await;
    drop(vault);
    let id = match imported? {
        Imported::All { id, damage } => {
            lock(&calls.job).damage = damage;
            id
        }
        Imported::Refused(damage) => {
            lock(&calls.job).damage = damage;
            return Err(import::refusal().next(AFTER_DAMAGE));
        }
    };
    calls.announce("giving the data to the claims");
    let note = |done: String| lock(&calls.job).notes.push(done);
    plan.recreate(&calls, &id, note).await?;
    match plan.switch(&id) {
        Some(request) => switch_when_idle(&calls, request).await,
        None => Ok(Stage::Done),
    }
}

/// The upload may have taken hours, and is not to be lost to an operation that has begun meanwhile.
async fn switch_when_idle(calls: &Calls, request: SwitchVolumesRequest) -> Result<Stage, Problem> {
    let deadline = Instant::now() + MAX_WAIT;
    loop {
        match calls.switch(request.clone()).await {
            Err(problem) if problem.code == Code::RefusedBusy && Instant::now() < deadline => {
                calls.announce("waiting for the cluster's running operation");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            begun => return Ok(Stage::Switched(begun?.operation)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_restore_runs_at_a_time_and_its_failure_stays() {
        let jobs = Jobs::default();
        let first = jobs.admit("a", Job::default()).unwrap();
        let refusal = jobs.admit("b", Job::default()).unwrap_err();
        assert_eq!((&*refusal.code, &*refusal.r#where), ("refused-busy", "a"));
        lock(&first).stage = Stage::Failed(import::refusal());
        jobs.admit("b", Job::default()).unwrap();
        assert!(jobs.of("a").unwrap().has_failed());
        assert!(jobs.of("b").unwrap().is_running());
    }
}
