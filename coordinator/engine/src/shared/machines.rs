//! The engine's interface to the coordinators' machines. It is a trait so that a simulation can replace them.

use quorate_planner::coordinators::agents::AgentWait;
use quorate_planner::coordinators::{self, CoordinatorDecision, CoordinatorFacts, CoordinatorStep};
use quorate_planner::model::Time;
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

#[tonic::async_trait]
pub trait Machines: Send + Sync + 'static {
    /// The engine adds the facts about the running operation.
    fn observe(&self) -> Result<CoordinatorFacts, Problem>;

    async fn execute(&self, step: &CoordinatorStep) -> Result<(), Problem>;

    /// A simulation substitutes a faulty planner.
    fn decide(&self, facts: &CoordinatorFacts) -> CoordinatorDecision {
        coordinators::next(facts)
    }
}

#[derive(Default)]
pub struct Leader {
    /// `None` until the daemon is assembled, and once it stops.
    pub machines: Mutex<Option<Arc<dyn Machines>>>,
    pub failures: Mutex<BTreeMap<CoordinatorStep, Failure>>,
    /// What the upgrade of each old agent has waited for in the last round.
    pub agent_waits: Mutex<BTreeMap<String, AgentWait>>,
    /// Held to begin, cancel or end an operation, from reading the facts to the commit.
    pub turn: tokio::sync::Mutex<()>,
}

#[derive(Clone)]
pub struct Failure {
    pub problem: Problem,
    pub attempts: u32,
    pub at: Time,
}

impl Leader {
    pub fn machines(&self) -> Option<Arc<dyn Machines>> {
        lock(&self.machines).clone()
    }

    pub fn failure(&self, step: &CoordinatorStep) -> Option<Failure> {
        lock(&self.failures).get(step).cloned()
    }

    /// Why the last attempt to upgrade the node's agent has failed.
    pub fn agent_failure(&self, node: &str) -> Option<Failure> {
        [false, true].into_iter().find_map(|is_asked| {
            let node = node.to_owned();
            self.failure(&CoordinatorStep::UpgradeAgent { node, is_asked })
        })
    }
}
