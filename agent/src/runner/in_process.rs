//! Runs orders inside the agent's process: always the short ones, and all of them on a machine without systemd.

use super::executor::Executor;
use super::progress::OutboxProgress;
use super::{Job, JobOutcome, Launcher, sealed};
use crate::link::outbox::Outbox;
use std::sync::Arc;

pub struct InProcess {
    pub executor: Arc<Executor>,
    pub outbox: Arc<Outbox>,
}

#[tonic::async_trait]
impl Launcher for InProcess {
    async fn run(&self, job: &Job) -> JobOutcome {
        let order = job.order.clone();
        let material = match sealed::take(&self.executor.paths, &order.id) {
            Ok(material) => material,
            Err(problem) => return JobOutcome::NotStarted(problem),
        };
        let progress = Arc::new(OutboxProgress::new(&order.id, self.outbox.clone()));
        let (result, material) = self.executor.run(order, material, progress).await;
        JobOutcome::Finished(Box::new(result), material.map(Box::new))
    }

    async fn attach(&self, job: &Job) -> JobOutcome {
        // Never called, because no in-process order survives a restart. Running the order again would still be correct.
        self.run(job).await
    }

    async fn is_active(&self, _unit: &str) -> bool {
        false
    }
}
