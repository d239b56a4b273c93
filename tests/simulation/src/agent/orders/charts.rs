//! The orders for the application's release. They run the agent's own steps, to which `cluster` and `helm` stand in for Kubernetes and Helm.

mod cluster;
mod helm;
mod objects;

use super::{Abort, Worker};
use crate::World;
use crate::application::Application;
use quorate_agent::addons;
use quorate_agent::context::{Artifacts, Context, Progress};
use quorate_proto::v1::{
    Activity, ApplyManifests, ArtifactRef, Code, InterruptJobs, Order, Problem,
};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(500);

pub async fn apply(worker: &Worker, order: &Order, action: &ApplyManifests) -> Result<(), Abort> {
    let world = &worker.world;
    if world.machine(&worker.name, |machine| {
        machine.markers.manifests == action.digest
    }) {
        return Ok(());
    }
    let context = context(worker, order);
    let ended = tokio::select! {
        biased;
        cancelled = cancellation(worker, &order.id) => Err(cancelled),
        installed = addons::install(&context, worker, action) => installed,
    };
    worker.outcome(ended)?;
    worker.work(1, 20).await?;
    world.machine(&worker.name, |machine| {
        machine.markers.manifests.clone_from(&action.digest);
    });
    Ok(())
}

pub async fn interrupt_jobs(
    worker: &Worker,
    order: &Order,
    action: &InterruptJobs,
) -> Result<(), Abort> {
    let ended = addons::interrupt(&context(worker, order), worker, action).await;
    worker.outcome(ended)
}

async fn cancellation(worker: &Worker, order_id: &str) -> Problem {
    let world = &worker.world;
    while !world.machine(&worker.name, |machine| machine.cancelled.contains(order_id)) {
        tokio::time::sleep(POLL).await;
    }
    Problem::new(Code::OrderCancelled, "the step was cancelled")
}

fn context(worker: &Worker, order: &Order) -> Context {
    let host = Arc::new(Surroundings {
        world: Arc::clone(&worker.world),
        name: worker.name.clone(),
    });
    Context {
        paths: worker.world.paths(&worker.name),
        order: Arc::new(order.clone()),
        material: None,
        progress: host.clone(),
        artifacts: host,
        // Only the real cluster reads it. The worker ends an order in virtual time.
        deadline: Instant::now(),
    }
}

/// Writes what an order says into the trace.
struct Surroundings {
    world: Arc<World>,
    name: String,
}

impl Progress for Surroundings {
    fn line(&self, text: &str) {
        self.world.trace(&format!("{}: {text}", self.name));
    }

    fn activity(&self, _: Activity) {}
}

#[tonic::async_trait]
impl Artifacts for Surroundings {
    async fn fetch(&self, _: &ArtifactRef) -> Result<PathBuf, Problem> {
        Err(self.world.not_modelled("artifacts"))
    }
}

impl World {
    /// Fails the schedule, because the agent has asked for something that the model cannot answer.
    fn not_modelled(&self, what: &str) -> Problem {
        let what = format!("the model of the application has no {what}");
        self.violated(&what);
        Problem::new(Code::OrderMalformed, what)
    }
}

impl Worker {
    /// A worker that has died fails every call, so its steps end without another effect.
    fn outcome(&self, ended: Result<(), Problem>) -> Result<(), Abort> {
        match self.is_alive() {
            true => Ok(ended?),
            false => Err(Abort::Died),
        }
    }

    async fn take_time(&self, low_ms: u64, high_ms: u64) -> Result<(), Problem> {
        let died = |_| Problem::new(Code::OrderCancelled, "the process has died");
        self.work(low_ms, high_ms).await.map_err(died)
    }

    /// One request to the machine's own API server. Anything may happen between two of them.
    async fn call<T>(
        &self,
        request: impl FnOnce(&mut Application, u64) -> T,
    ) -> Result<T, Problem> {
        self.take_time(2, 40).await?;
        let (answer, lines) = {
            let state = &mut *self.world.lock();
            if !state.model.api_ready(&self.name) {
                let what = "the API server does not answer";
                return Err(Problem::new(Code::ApiUnavailable, what));
            }
            let answer = request(&mut state.application, state.model.now_ms);
            (answer, state.check_release())
        };
        for line in lines {
            self.world.trace(&format!("{}: {line}", self.name));
        }
        Ok(answer)
    }
}
