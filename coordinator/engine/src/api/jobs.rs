//! Interrupts the hooks and Jobs of charts, beside the operation that waits for them.

use super::Engine;
use crate::execute::query;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, InterruptJobs, Problem};
use quorate_state::ClusterRecord;

/// The agent makes a few calls to the API server for each Job.
const INTERRUPT_SECONDS: u32 = 20;

impl Engine {
    /// Asks one control plane after the other, until one has done it.
    pub async fn interrupt_jobs(
        &self,
        cluster: &ClusterRecord,
        order: InterruptJobs,
    ) -> Result<(), Problem> {
        let mut refusal = Problem::new(Code::RefusedApplication, "no control plane is connected")
            .next("quorate status");
        let members = cluster.spec.members().map(|node| &node.config.name);
        let connected =
            Vec::from_iter(members.filter(|node| self.shared.connected(node).is_some()));
        for node in connected {
            let action = Action::InterruptJobs(order.clone());
            match query::ask(&self.shared, cluster, node, INTERRUPT_SECONDS, action).await {
                Ok(_) => return Ok(()),
                Err(problem) => refusal = problem,
            }
        }
        Err(refusal)
    }
}
