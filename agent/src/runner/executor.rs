//! Runs one order, enforces its timeout, and turns a panic into a failed result.

use super::cancel;
use super::censor::Censor;
use crate::context::{Artifacts, Context, Done, Progress};
use crate::paths::Paths;
use quorate_proto::v1::{Code, JoinMaterial, Order, OrderResult, OrderStatus, Problem};
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Applies to an order without a timeout. It allows for an installation over a slow link.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// No order may occupy the node for longer.
const MAX_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// The function that executes an order. Tests substitute their own. The future stays on the thread that created it.
pub type Execute = Arc<dyn Fn(Context) -> Pin<Box<dyn Future<Output = Done>>> + Send + Sync>;

pub struct Executor {
    pub paths: Paths,
    pub execute: Execute,
    pub artifacts: Arc<dyn Artifacts>,
}

/// Returns the production implementation of all orders.
pub fn built_in() -> Execute {
    Arc::new(|context| Box::pin(async move { crate::orders::execute(&context).await }))
}

pub fn timeout_of(order: &Order) -> Duration {
    match order.timeout_seconds {
        0 => DEFAULT_TIMEOUT,
        seconds => Duration::from_secs(u64::from(seconds)).min(MAX_TIMEOUT),
    }
}

impl Executor {
    pub async fn run(
        &self,
        mut order: Order,
        material: Option<JoinMaterial>,
        progress: Arc<dyn Progress>,
    ) -> (OrderResult, Option<JoinMaterial>) {
        let began = Instant::now();
        let timeout = timeout_of(&order);
        let id = order.id.clone();
        let node = order.node.as_ref().map(|node| node.name.clone());
        let restored = restore(&mut order, material.as_ref());
        let censor = Arc::new(Censor::new(material.as_ref(), progress));
        let context = Context {
            paths: self.paths.clone(),
            order: Arc::new(order),
            material: material.map(Arc::new),
            progress: censor.clone(),
            artifacts: self.artifacts.clone(),
            deadline: began + timeout,
        };
        // On its own thread, a panic fails only the order, and a CPU-bound order does not delay heartbeats.
        let execute = self.execute.clone();
        let runtime = Handle::current();
        let done = tokio::task::spawn_blocking(move || {
            let paths = context.paths.clone();
            let order = Arc::clone(&context.order);
            if let Err(problem) = restored {
                return Ok(Err(problem));
            }
            // An order that times out or is cancelled is dropped here, which kills its child processes.
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = cancel::requested(&paths, &order) => Ok(Err(cancelled())),
                    done = tokio::time::timeout(timeout, execute(context)) => done,
                }
            })
        });
        let done = match done.await {
            Ok(Ok(done)) => done,
            Ok(Err(_)) => Err(timed_out(timeout)),
            Err(_) => Err(panicked()),
        };
        let (mut result, sealed) = match done {
            Ok(outcome) => (outcome.result, outcome.sealed),
            Err(problem) => (failed(&id, problem), None),
        };
        if result.status == OrderStatus::Unspecified as i32 {
            result.status = OrderStatus::Succeeded as i32;
        }
        censor.result(&mut result);
        if let Some(node) = node {
            insert_node_name(&mut result, &node);
        }
        result.id = id;
        result.duration_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        (result, sealed)
    }
}

/// Puts back the parts that the order was journaled without.
fn restore(order: &mut Order, material: Option<&JoinMaterial>) -> Result<(), Problem> {
    let Some(action) = order.action.as_mut().filter(|it| it.withheld().is_some()) else {
        return Ok(());
    };
    let parts = material
        .and_then(|it| it.withheld.as_ref())
        .ok_or_else(|| {
            Problem::new(Code::OrderOutdated, "the order came without its secrets")
                .because("the cluster file has changed since the order was made")
        })?;
    action.restore(parts);
    Ok(())
}

pub fn failed(id: &str, problem: Problem) -> OrderResult {
    OrderResult::unsuccessful(id, OrderStatus::Failed, problem)
}

pub(super) fn insert_node_name(result: &mut OrderResult, node: &str) {
    let findings = result.findings.iter_mut();
    let problems = findings.filter_map(|finding| finding.problem.as_mut());
    for problem in problems.chain(&mut result.problem) {
        problem.insert_node_name(node);
    }
}

fn cancelled() -> Problem {
    Problem::new(Code::OrderCancelled, "the step was cancelled")
}

fn panicked() -> Problem {
    // The panic message could contain a secret, so it goes only to the systemd journal.
    Problem::new(
        Code::AgentBug,
        "the order failed because of a bug in the agent",
    )
    .next("report it with the output of: quorate logs NODE")
}

fn timed_out(timeout: Duration) -> Problem {
    Problem::new(
        Code::OrderTimeout,
        format!("the order did not finish within {} s", timeout.as_secs()),
    )
    .because("the last progress line shows what it was waiting for")
}
