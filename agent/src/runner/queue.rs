//! Passes accepted orders to a launcher and records their results in the journal.

use super::executor::{failed, timeout_of};
use super::recover::{HostState, Recovery, recover as decide};
use super::{Job, JobOutcome, Launcher, Runner, sealed};
use crate::host::clock::now_ms;
use crate::state::journal::State;
use crate::state::order_id::unit_of;
use quorate_proto::v1::{Order, OrderResult, OrderStatus, Problem};
use std::sync::{Arc, Weak};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

pub enum Work {
    Run(String),
    Attach(String),
}

/// Recovers every unfinished order. Returns the work that must precede the unit queue.
pub async fn recover(runner: &Arc<Runner>) -> Result<Vec<Work>, Problem> {
    let mut recovered = Vec::new();
    let unfinished = runner.records().journal.unfinished();
    for id in unfinished {
        let Some(entry) = runner.records().journal.get(&id)? else {
            continue;
        };
        let unit_active = match &entry.state {
            State::Running { unit } => runner.settings.units.is_active(unit).await,
            State::Accepted | State::Finished { .. } => false,
        };
        let host = HostState {
            unit_active,
            sealed_exists: sealed::exists(&runner.settings.paths, &id),
            now_ms: now_ms(),
        };
        let queued = is_queued(&entry.order);
        let recovery = decide(&entry, timeout_of(&entry.order), host);
        tracing::info!(order = id, ?recovery, "recovering an unfinished order");
        match recovery {
            Recovery::Attach => recovered.insert(0, Work::Attach(id)),
            Recovery::Rerun if queued => recovered.push(Work::Run(id)),
            Recovery::Rerun => runner.spawn_unqueued(id),
            Recovery::Interrupted(problem) => runner.finish(interrupted(&id, problem), None),
            Recovery::Forget => runner.records().journal.forget(&id)?,
            Recovery::Nothing => {}
        }
    }
    Ok(recovered)
}

/// Whether the order waits for the unit orders before it.
pub fn is_queued(order: &Order) -> bool {
    let action = order.action.as_ref();
    action.is_some_and(|it| it.properties().queued)
}

/// Runs queued orders one at a time, because they change the packages, services and certificates of the same machine.
pub async fn run_units(runner: Weak<Runner>, first: Vec<Work>, queue: mpsc::Receiver<Work>) {
    let mut all = tokio_stream::iter(first).chain(ReceiverStream::new(queue));
    while let Some(work) = all.next().await {
        let Some(runner) = runner.upgrade() else {
            return;
        };
        step(&runner, work).await;
    }
}

async fn step(runner: &Runner, work: Work) {
    let units = runner.settings.units.clone();
    match work {
        Work::Run(id) => run(runner, &*units, &id).await,
        Work::Attach(id) => {
            let entry = runner.records().journal.get(&id);
            if let Ok(Some(entry)) = entry {
                let job = Job {
                    unit: unit_of(&id),
                    order: entry.order,
                };
                conclude(runner, &id, units.attach(&job).await);
            }
        }
    }
}

pub async fn run_unqueued(runner: &Runner, id: &str) {
    let entry = runner.records().journal.get(id).ok().flatten();
    let action = entry.and_then(|entry| entry.order.action);
    let _exclusive = match action.as_ref().is_some_and(|it| it.properties().exclusive) {
        true => Some(runner.exclusive.lock().await),
        false => None,
    };
    let launcher: Arc<dyn Launcher> = match action.is_some_and(|it| it.runs_in_unit()) {
        true => runner.settings.units.clone(),
        false => runner.settings.short.clone(),
    };
    run(runner, &*launcher, id).await;
}

async fn run(runner: &Runner, launcher: &dyn Launcher, id: &str) {
    let unit = unit_of(id);
    let started = runner.records().journal.set_running(id, &unit);
    let ending = match started {
        Ok(entry) => {
            let job = Job {
                order: entry.order,
                unit,
            };
            let operation = &job.order.operation;
            let kind = super::kind_of(&job.order);
            tracing::info!(order = %id, %operation, %kind, "order started");
            launcher.run(&job).await
        }
        Err(problem) => JobOutcome::NotStarted(problem),
    };
    conclude(runner, id, ending);
}

fn conclude(runner: &Runner, id: &str, ending: JobOutcome) {
    match ending {
        JobOutcome::Finished(result, material) => runner.finish(*result, material.map(|it| *it)),
        JobOutcome::Lost(problem) => runner.finish(interrupted(id, problem), None),
        JobOutcome::NotStarted(problem) => runner.finish(failed(id, problem), None),
    }
}

fn interrupted(id: &str, problem: Problem) -> OrderResult {
    OrderResult::unsuccessful(id, OrderStatus::Interrupted, problem)
}
