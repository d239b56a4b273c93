//! Admits one restore at a time, and remembers each cluster's last one until the coordinator stops.

use quorate_planner::history::choice::Stored;
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::import::{Damage, Gaps};
use quorate_system::clock;
use quorate_text::names::named;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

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

    /// The caller must start the job at once, because no other is admitted until it has ended.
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

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_setup::backup::import;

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
