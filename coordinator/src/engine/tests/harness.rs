//! Starts an engine over fake agents, and waits for its operations.

use crate::engine::agents::AgentEvent;
use crate::engine::api::Engine;
use crate::engine::shared::{Decide, Shared};
use crate::engine::state::desired::ArtifactNeeds;
use crate::engine::state::{ArtifactChoice, OperationRecord};
use crate::engine::testing::{Node, World};
use crate::store::Store;
use quorate_planner::round;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

pub type Cluster = (Arc<World>, Arc<Store>, Arc<Engine>);

pub struct NoArtifacts;

impl ArtifactChoice for NoArtifacts {
    fn choose(&self, _: &ArtifactNeeds) -> Vec<ArtifactRef> {
        Vec::new()
    }
}

/// Longer than any operation in these tests takes, even with three attempts of every step.
pub const OPERATION_DEADLINE: Duration = Duration::from_secs(600);

pub fn start(world: &Arc<World>, store: &Arc<Store>) -> Arc<Engine> {
    start_with(world, store, Arc::new(round::next))
}

pub fn start_with(world: &Arc<World>, store: &Arc<Store>, decide: Decide) -> Arc<Engine> {
    let (sender, events) = mpsc::channel::<AgentEvent>(1_024);
    world.state().events = Some(sender);
    let clock_of = Arc::clone(world);
    let shared = Shared::new(
        Arc::clone(store),
        world.clone(),
        Arc::new(NoArtifacts),
        1,
        "test",
        Arc::new(move || clock_of.now_ms()),
    );
    Engine::start_with(shared.with_decide(decide), events).expect("an engine")
}

/// The lines of a cluster file for these etcd members. The node `nN` has the address 10.0.0.N.
pub fn etcd_nodes(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let line = |name: &str| {
        format!(
            "  - {{name: {name}, address: 10.0.0.{}, roles: [etcd]}}\n",
            &name[1..]
        )
    };
    names.into_iter().map(|it| line(it.as_ref())).collect()
}

pub fn file(members: usize, balancer: bool) -> String {
    let nodes = etcd_nodes((1..=members).map(|n| format!("n{n}")));
    if !balancer {
        return format!("name: c\ndistribution: etcd\nnodes:\n{nodes}");
    }
    let lb = "  - {name: lb, address: 10.0.0.99, roles: [load-balancer]}\n";
    format!("name: c\ndistribution: etcd\nloadBalancer: {{mode: managed}}\nnodes:\n{nodes}{lb}")
}

/// Polls until the condition holds.
pub async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let wait = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let limit = Duration::from_secs(300);
    assert!(tokio::time::timeout(limit, wait).await.is_ok(), "{what}");
}

pub async fn apply(engine: &Engine, text: String) -> Result<(String, bool), Problem> {
    let plan = PlanRequest {
        file: text,
        ..PlanRequest::default()
    };
    apply_with_attachments(engine, plan).await
}

pub async fn apply_with_attachments(
    engine: &Engine,
    plan: PlanRequest,
) -> Result<(String, bool), Problem> {
    let shown = engine.plan("admin/test", plan.clone()).await?;
    let request = ApplyRequest {
        plan: Some(plan),
        expected_revision: shown.revision,
    };
    let answer = engine.apply("admin/test", request).await?;
    Ok((answer.operation, answer.nothing_to_do))
}

/// Waits for the operation to finish, and returns its record.
pub async fn end(engine: &Engine, operation: &str) -> OperationRecord {
    let wait = async {
        loop {
            let record = engine.shared.operation(operation).expect("store");
            let record = record.expect("operation");
            if record.finished_ms != 0 {
                return record;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    match tokio::time::timeout(OPERATION_DEADLINE, wait).await {
        Ok(record) => record,
        Err(_) => {
            let status = engine.status("admin/test", StatusRequest::default()).await;
            panic!("the operation does not end: {status:#?}");
        }
    }
}

/// The voters' names, sorted because the order of joins varies.
pub fn voters(world: &World) -> Vec<String> {
    let state = world.state();
    let voters = state.members().iter().filter(|m| !m.learner);
    let mut names: Vec<String> = voters.map(|m| m.name.clone()).collect();
    names.sort();
    names
}

/// Waits for the operation, checks the state in which it ended, and returns its problem.
pub async fn ends(engine: &Engine, operation: &str, state: &str) -> Problem {
    let record = end(engine, operation).await;
    assert_eq!(record.state.as_str(), state, "{:?}", record.problem);
    record.problem.unwrap_or_default()
}

pub async fn done(engine: &Engine, operation: &str) {
    ends(engine, operation, "done").await;
}

/// Applies the file, and waits until that has succeeded.
pub async fn converge(engine: &Engine, file: String) {
    let (operation, _) = apply(engine, file).await.expect("applied");
    done(engine, &operation).await;
}

/// Starts an engine with an empty store, and bootstraps the file's cluster.
pub async fn bootstrap(world: Arc<World>, file: String) -> Cluster {
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    converge(&engine, file).await;
    (world, store, engine)
}

/// The status of the first cluster.
pub async fn status(engine: &Engine) -> ClusterStatus {
    let status = engine.status("admin/test", StatusRequest::default()).await;
    status.expect("status").clusters.remove(0)
}

pub fn edit_node(world: &World, name: &str, change: impl FnOnce(&mut Node)) {
    change(world.state().nodes.get_mut(name).expect("a node"));
}
