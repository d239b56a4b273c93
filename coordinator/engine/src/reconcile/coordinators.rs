//! The part of a round that advances the operation on the coordinators, and upgrades agents. It follows the round of their etcd, in the same loop.

use crate::controllers::agents;
use crate::events::operation::Nodes;
use crate::execute::own_packages;
use crate::observe::old_agents;
use crate::operations::coordinators::{begin, end, observe};
use crate::shared::Shared;
use crate::shared::machines::{Failure, Machines};
use quorate_planner::coordinators::{
    CoordinatorDecision, CoordinatorFacts, CoordinatorStep, Release, Request, backoff_ms,
};
use quorate_planner::model::{MAX_ATTEMPTS, NodeName, Phase, Time};
use quorate_planner::operations::shutdown::BOOT_DEADLINE_MS;
use quorate_planner::progress::Progress;
use quorate_proto::limits::{ACTIVE_REPORT_MS, AGENT_PACKAGE, WATCHED_IDLE_REPORT_MS};
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use quorate_state::history::{self, StepEntry};
use quorate_state::{COORDINATOR, OperationKind, OperationRecord};
use quorate_store::Transaction;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};

#[derive(Default)]
pub struct CoordinatorSteps {
    tasks: JoinSet<StepEntry>,
    running: BTreeMap<CoordinatorStep, AbortHandle>,
    reported: Option<Reported>,
    /// There is one coordinator, and nothing to do.
    is_idle: bool,
}

/// What the watchers of the running operation have been told.
struct Reported {
    operation: String,
    nodes: Arc<Nodes>,
    /// When the operation last had a step or other news.
    active_at: Time,
}

impl CoordinatorSteps {
    /// The time until the next round. The reports of standbys wake no loop.
    pub fn pause(&self) -> Duration {
        let pause_ms = match self.is_idle && self.running.is_empty() {
            true => WATCHED_IDLE_REPORT_MS,
            false => ACTIVE_REPORT_MS,
        };
        Duration::from_millis(pause_ms.into())
    }

    pub async fn round(
        &mut self,
        shared: &Arc<Shared>,
        machines: Arc<dyn Machines>,
    ) -> Result<(), Problem> {
        // Before the facts are read, so that they show the effect of each step that no longer runs.
        self.record_ended_steps(shared).await?;
        let turn = shared.leader.turn.lock().await;
        let mut facts = machines.observe()?;
        let operation = observe(shared, &mut facts)?;
        facts.old_agents = old_agents::observe(shared, &facts)?;
        let decision = machines.decide(&facts);
        self.is_idle = decision.is_done && facts.members.is_empty() && facts.departed.is_empty();
        self.drop_unwanted_steps(shared, &decision);
        let nodes = progress(self.reported_nodes(), &facts, &decision);
        let id = match operation {
            None if decision.is_done => String::new(),
            // A revocation or a restore has begun this change.
            None => {
                let kind = OperationKind::CoordinatorChange;
                begin(
                    shared,
                    COORDINATOR,
                    kind,
                    Request::Change,
                    Transaction::new(),
                )
                .await?
            }
            Some(operation) if decision.is_done => {
                self.reported = None;
                return end(shared, operation, None, nodes).await;
            }
            Some(operation) => {
                let stalled_ms = self.report(shared, &operation, nodes, &decision);
                if let Some(problem) = failure(shared, &facts, &decision, stalled_ms) {
                    self.reported = None;
                    return end(shared, operation, Some(problem), Nodes::new()).await;
                }
                operation.id
            }
        };
        agents::record(shared, &facts, &decision.steps).await?;
        drop(turn);
        let release = facts.request.as_ref().and_then(Request::release);
        for step in decision.steps {
            if self.running.contains_key(&step) || backs_off(shared, &step) {
                continue;
            }
            let node = step.node().unwrap_or(&facts.own).to_owned();
            // These steps belong to no operation.
            let is_apart = matches!(
                step,
                CoordinatorStep::CleanUp(_)
                    | CoordinatorStep::UpgradeAgent {
                        is_asked: false,
                        ..
                    }
            );
            let operation = match is_apart {
                true => String::new(),
                false => id.clone(),
            };
            let attempt = attempt(
                Arc::clone(shared),
                Arc::clone(&machines),
                operation,
                node,
                step.clone(),
                release.filter(|_| !is_apart).cloned(),
            );
            if step.waits() {
                self.running.insert(step, self.tasks.spawn(attempt));
            } else {
                record(shared, attempt.await).await?;
            }
        }
        Ok(())
    }

    async fn record_ended_steps(&mut self, shared: &Shared) -> Result<(), Problem> {
        self.running.retain(|_, task| !task.is_finished());
        while let Some(ended) = self.tasks.try_join_next() {
            if let Ok(entry) = ended {
                record(shared, entry).await?;
            }
        }
        Ok(())
    }

    /// Aborts the steps that the planner no longer asks for, and forgets their failures.
    fn drop_unwanted_steps(&self, shared: &Shared, decision: &CoordinatorDecision) {
        for (step, task) in &self.running {
            if !decision.steps.contains(step) {
                task.abort();
            }
        }
        lock(&shared.leader.failures).retain(|step, _| decision.steps.contains(step));
    }

    fn reported_nodes(&self) -> Vec<NodeName> {
        let nodes = self.reported.iter().flat_map(|it| it.nodes.keys());
        nodes.cloned().collect()
    }

    /// Tells the watchers what has changed. Returns for how many milliseconds the operation has had neither a step nor news.
    fn report(
        &mut self,
        shared: &Shared,
        operation: &OperationRecord,
        nodes: Nodes,
        decision: &CoordinatorDecision,
    ) -> u64 {
        let nodes = Arc::new(nodes);
        let now = shared.now();
        let last = self.reported.take();
        let unchanged = last.filter(|last| last.operation == operation.id && last.nodes == nodes);
        if unchanged.is_none() {
            shared
                .operation_events
                .state(&operation.info(), Arc::clone(&nodes));
        }
        let has_step = !decision.steps.iter().all(CoordinatorStep::is_background);
        let active_at = match unchanged {
            Some(last) if !has_step => last.active_at,
            Some(_) | None => now,
        };
        self.reported = Some(Reported {
            operation: operation.id.clone(),
            nodes,
            active_at,
        });
        now.since(active_at)
    }
}

fn backs_off(shared: &Shared, step: &CoordinatorStep) -> bool {
    let is_recent =
        |failure: Failure| shared.now_ms().abs_diff(failure.at.0) < backoff_ms(failure.attempts);
    shared.leader.failure(step).is_some_and(is_recent)
}

async fn attempt(
    shared: Arc<Shared>,
    machines: Arc<dyn Machines>,
    operation: String,
    node: String,
    step: CoordinatorStep,
    release: Option<Release>,
) -> StepEntry {
    tracing::info!(?step, %operation, "changing the coordinators");
    let started = shared.now();
    let outcome = if let CoordinatorStep::UpgradeAgent { .. } = step {
        agents::upgrade(&shared, &node, release).await
    } else if let CoordinatorStep::AwaitAgent(_) = step {
        own_packages::await_start(&node, AGENT_PACKAGE, &release.unwrap_or_default().version).await
    } else {
        machines.execute(&step).await
    };
    let problem = outcome.err();
    let description = step.description();
    let at = shared.now();
    let mut failures = lock(&shared.leader.failures);
    let attempts = failures.remove(&step).map_or(1, |last| last.attempts + 1);
    if let Some(problem) = problem.clone() {
        tracing::warn!(?step, %problem, "cannot change the coordinators");
        shared
            .operation_events
            .line(&operation, &node, format!("{description}: {problem}"));
        failures.insert(
            step,
            Failure {
                problem,
                attempts,
                at,
            },
        );
    }
    StepEntry::of_coordinator(operation, description, node, started..at, problem)
}

async fn record(shared: &Shared, entry: StepEntry) -> Result<(), Problem> {
    if !entry.operation.is_empty() {
        shared
            .commit(history::record(&shared.store, Transaction::new(), [entry]))
            .await?;
    }
    Ok(())
}

/// A change of the members never fails: half of one must not stay, so it is completed or cancelled.
fn failure(
    shared: &Shared,
    facts: &CoordinatorFacts,
    decision: &CoordinatorDecision,
    stalled_ms: u64,
) -> Option<Problem> {
    if facts.request == Some(Request::Change) {
        return None;
    }
    let steps = decision.steps.iter().filter(|step| !step.is_background());
    let mut failures = steps.filter_map(|step| shared.leader.failure(step));
    if let Some(failure) = failures.find(|failure| failure.attempts >= MAX_ATTEMPTS) {
        return Some(failure.problem);
    }
    (stalled_ms >= BOOT_DEADLINE_MS).then(|| {
        let waits = decision
            .waits
            .iter()
            .map(|(node, wait)| format!("{node}: {wait}"));
        super::failure::stalled(waits)
            .next("fix the cause, then repeat the command; finished steps are not repeated")
    })
}

/// A node shows its step, or else what it waits for. Watchers keep showing the `known` nodes, even those that have left.
fn progress(
    known: Vec<NodeName>,
    facts: &CoordinatorFacts,
    decision: &CoordinatorDecision,
) -> Nodes {
    let mut nodes = Nodes::new();
    let mut show = |node: &str, phase: Phase, detail: &str| {
        nodes.insert(NodeName(node.to_owned()), Progress::new(phase, detail));
    };
    for node in &known {
        show(&node.0, Phase::Ready, "");
    }
    for (node, wait) in &decision.waits {
        show(node, Phase::Waiting, wait);
    }
    for step in decision.steps.iter().filter(|step| !step.is_background()) {
        show(
            step.node().unwrap_or(&facts.own),
            Phase::Update,
            step.description(),
        );
    }
    nodes
}
