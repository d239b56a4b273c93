//! Runs a restore without the browser.

use super::calls::Calls;
use crate::console::restore_jobs::Stage;
use quorate_proto::sync::lock;
use quorate_proto::v1::{Code, Problem, SwitchVolumesRequest};
use quorate_setup::backup::import::{self, Imported};
use quorate_setup::backup::restore_volumes::Plan;
use quorate_setup::backup::source::Vault;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The pods are not restarted much later than the admin has expected it. A repetition finds the data on the nodes.
const MAX_WAIT: Duration = Duration::from_secs(3_600);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const AFTER_DAMAGE: &str = "choose another restore point, or restore this one again and accept zeros in place of what is lost";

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
