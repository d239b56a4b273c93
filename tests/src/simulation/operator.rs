//! A patient operator, who repeats a request that got no answer and an operation that has failed.

use super::coordinator::Coordinators;
use super::faults;
use super::goals::{
    BALANCER, BALANCER_ADDRESS, Goal, NEW_VERSION, NodeState, address_of, name_of, peer_url_of,
    unmet,
};
use super::interventions::{is_revoked, prepare, replace_if_revoked, restart_as_advised};
use super::state::World;
use super::storage;
use quorate::engine::Engine;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

const WHO: &str = "admin/simulated";
const CLUSTER: &str = "c";
pub const POLL: Duration = Duration::from_millis(700);
const PAUSE: Duration = Duration::from_secs(2);
const SOAK_SECONDS: u32 = 5;
const FIRST_ENDPOINT: &str = "10.0.0.1:2379";

enum Reply {
    Operation(String),
    /// An operation that is only a part of the goal.
    Part(String),
    NothingToDo,
    /// No answer, or a refusal that may be temporary.
    Again,
}

impl Goal {
    async fn ask(&self, engine: &Engine, world: &World) -> Result<Reply, Problem> {
        let answer = match self {
            Goal::Members { count, balancer } => apply(engine, file(*count, *balancer)).await?,
            Goal::Upgrade { count, balancer } => {
                apply(
                    engine,
                    format!("version: {NEW_VERSION}\n{}", file(*count, *balancer)),
                )
                .await?
            }
            Goal::EndpointRotation => {
                let request = RotateEndpointRequest {
                    cluster: CLUSTER.to_owned(),
                    to: Some(Endpoint {
                        host: BALANCER_ADDRESS.to_owned(),
                        port: 0,
                    }),
                    soak_seconds: SOAK_SECONDS,
                    ..RotateEndpointRequest::default()
                };
                match engine.rotate_endpoint(WHO, request).await {
                    // The load balancer was reinstalled, and the refusal says to apply the file again.
                    Err(problem) if problem.code == "refused-load-balancer" => {
                        let answer = apply(engine, file(world.named_voters(), true)).await?;
                        return match answer.nothing_to_do {
                            true => Err(problem),
                            false => Ok(Reply::Part(answer.operation)),
                        };
                    }
                    answer => answer?,
                }
            }
            Goal::Power { on } => {
                let request = PowerRequest {
                    cluster: CLUSTER.to_owned(),
                    on: *on,
                    ..PowerRequest::default()
                };
                engine.set_power(WHO, request).await?
            }
            Goal::Snapshot => {
                let request = CreateSnapshotRequest {
                    cluster: CLUSTER.to_owned(),
                };
                // The call returns once the snapshot exists.
                engine.create_snapshot(WHO, request).await?;
                return Ok(Reply::NothingToDo);
            }
            Goal::Recovery { gone, back } => {
                let snapshot = match back {
                    true => newest(engine).await?,
                    false => String::new(),
                };
                if gone.is_empty() && snapshot.is_empty() {
                    return Ok(Reply::Again);
                }
                world.lock().checks.allow_recovery(&snapshot);
                let request = RecoveryRequest {
                    cluster: CLUSTER.to_owned(),
                    without: gone.iter().copied().map(name_of).collect(),
                    snapshot,
                    ..RecoveryRequest::default()
                };
                match engine.recover(WHO, request).await {
                    // An operation whose answer was lost has removed the nodes.
                    Err(problem) if problem.code == "not-found-node" => {
                        return match running_operation(engine).await? {
                            Some(operation) => Ok(Reply::Operation(operation)),
                            // A restore may have ended the operation before the other survivors joined again.
                            None => remove_gone(engine, world, gone).await,
                        };
                    }
                    // The old coordinator stopped a survivor for a recovery that the restored one does not know of.
                    Err(problem) if problem.code == "refused-better-copy" => {
                        restart_as_advised(world, &problem.next);
                        return Err(problem);
                    }
                    // The old coordinator has restored the snapshot and has reset the nodes that held it.
                    Err(problem)
                        if problem.code == "missing-snapshot"
                            && world.was_restored()
                            && world.are_out(gone) =>
                    {
                        return remove_gone(engine, world, gone).await;
                    }
                    // The old coordinator finished the recovery after the backup was taken.
                    Err(problem) if problem.code == "refused-quorum" && world.are_out(gone) => {
                        return remove_gone(engine, world, gone).await;
                    }
                    answer => answer?,
                }
            }
            Goal::Leave { node, .. } => match engine.remove_node(WHO, self.removal(world)).await {
                // An operation whose answer was lost has removed the node.
                Err(problem) if problem.code == "not-found-node" => return Ok(Reply::NothingToDo),
                // The successor joined in an operation that the coordinator's restore ended. The refusal says how to continue.
                Err(problem) if problem.next.ends_with(&removal_of(*node)) => {
                    let alone = RemovalRequest {
                        replace: false,
                        successor: String::new(),
                        address: String::new(),
                        ..self.removal(world)
                    };
                    engine.remove_node(WHO, alone).await?
                }
                answer => answer?,
            },
        };
        Ok(match answer.nothing_to_do {
            true => Reply::NothingToDo,
            false => Reply::Operation(answer.operation),
        })
    }

    fn removal(&self, world: &World) -> RemovalRequest {
        let Goal::Leave {
            node,
            state,
            successor,
        } = self
        else {
            return RemovalRequest::default();
        };
        let (name, other) = (name_of(*node), successor.filter(|it| it != node));
        // A successor with the same name is not dead. An operator who missed the first answer is told to ask again without `dead`.
        let is_gone = world.machine(&name, |it| it.gone);
        RemovalRequest {
            // The refusal advises `dead` after a restore of a backup in which the node was revoked but still in the file.
            dead: (*state == NodeState::Dead && is_gone) || is_revoked(world, &name),
            node: name,
            replace: successor.is_some(),
            successor: other.map(name_of).unwrap_or_default(),
            address: other.map(address_of).unwrap_or_default(),
            ..RemovalRequest::default()
        }
    }
}

/// Finds an operation whose answer was lost.
async fn running_operation(engine: &Engine) -> Result<Option<String>, Problem> {
    let request = ListOperationsRequest::default();
    let listed = engine.list_operations(WHO, request).await?.operations;
    let running = listed.into_iter().find(|it| it.state == "running");
    Ok(running.map(|it| it.id))
}

fn removal_of(node: usize) -> String {
    format!("quorate node remove {}", name_of(node))
}

/// Removes the dead nodes, which are no longer members, from the file, one per call. Then it lets the others join again.
async fn remove_gone(engine: &Engine, world: &World, gone: &[usize]) -> Result<Reply, Problem> {
    for node in gone {
        let request = RemovalRequest {
            node: name_of(*node),
            dead: true,
            ..RemovalRequest::default()
        };
        match engine.remove_node(WHO, request).await {
            Err(problem) if problem.code == "not-found-node" => {}
            answer => return Ok(Reply::Part(answer?.operation)),
        }
    }
    let status = engine.status(WHO, StatusRequest::default()).await?;
    let endpoint = status.clusters.into_iter().find_map(|it| it.endpoint);
    let balancer = world.lock().model.nodes.contains_key(BALANCER);
    let left = world.lock().model.nodes.len() - usize::from(balancer) - gone.len();
    let mut file = file(left, balancer);
    if let Some(now) = endpoint.filter(|_| balancer) {
        file = file.replace(FIRST_ENDPOINT, &format!("{}:{}", now.host, now.port));
    }
    let answer = apply(engine, file).await?;
    Ok(match answer.nothing_to_do {
        true => Reply::NothingToDo,
        false => Reply::Operation(answer.operation),
    })
}

impl World {
    /// Members that were added by hand never start, so they have no name.
    fn named_voters(&self) -> usize {
        let state = self.lock();
        let members = state.model.members().iter();
        members
            .filter(|it| !it.learner && !it.name.is_empty())
            .count()
    }

    /// Whether none of these nodes is a member any more.
    fn are_out(&self, nodes: &[usize]) -> bool {
        let state = self.lock();
        let urls: Vec<String> = nodes.iter().copied().map(peer_url_of).collect();
        let mut members = state.model.members().iter();
        !members.any(|it| urls.contains(&it.peer_url))
    }
}

/// The newest snapshot on a connected member.
async fn newest(engine: &Engine) -> Result<String, Problem> {
    let request = ListSnapshotsRequest {
        cluster: CLUSTER.to_owned(),
    };
    let listed = engine.list_snapshots(WHO, request).await?.snapshots;
    let left = listed.into_iter().find(|it| it.connected);
    let info = left.and_then(|it| it.snapshot);
    Ok(info.map(|it| it.id).unwrap_or_default())
}

async fn apply(engine: &Engine, file: String) -> Result<ApplyResponse, Problem> {
    let plan = PlanRequest {
        file,
        ..PlanRequest::default()
    };
    let shown = engine.plan(WHO, plan.clone()).await?;
    let request = ApplyRequest {
        plan: Some(plan),
        expected_revision: shown.revision,
    };
    engine.apply(WHO, request).await
}

fn file(members: usize, balancer: bool) -> String {
    let mut text = format!("name: {CLUSTER}\ndistribution: etcd\norphans: {{after: 30s}}\n");
    text.push_str("storage: {check: {command: [/usr/local/sbin/may-go]}}\n");
    if balancer {
        text.push_str(&format!(
            "endpoint: {FIRST_ENDPOINT}\nloadBalancer: {{mode: managed}}\n"
        ));
    }
    text.push_str("nodes:\n");
    for n in 1..=members {
        let (name, address) = (name_of(n), address_of(n));
        text.push_str(&format!(
            "  - {{name: {name}, address: {address}, roles: [etcd]}}\n"
        ));
    }
    if balancer {
        text.push_str(&format!(
            "  - {{name: {BALANCER}, address: {BALANCER_ADDRESS}, roles: [load-balancer]}}\n"
        ));
    }
    text
}

/// Pursues the goals one after the other, and returns when the last is met.
pub async fn operate(world: Arc<World>, coordinators: Arc<Coordinators>, goals: Vec<Goal>) {
    for (at, goal) in goals.iter().enumerate() {
        world.trace(&format!("goal: {goal:?}"));
        prepare(&world, goal).await;
        let removed = goal.removed().map(|it| (name_of(it), peer_url_of(it)));
        world.lock().checks.expect_removal(removed);
        if *goal == (Goal::Power { on: true }) {
            world.lock().checks.expect_shutdown(false);
        }
        meet(&world, &coordinators, goal).await;
        if let Some(why) = unmet(&goals[..=at], &world) {
            world.violated(format!("{goal:?} is reported as done, but {why}"));
        }
    }
    let stop = Goal::Power { on: false };
    if world.addresses > 1 && goals.last() == Some(&stop) {
        // The restored coordinator starts a cluster that was shut down, unless the shutdown is requested again.
        let mut active = world.active.subscribe();
        if active.wait_for(|it| *it == Some(1)).await.is_ok() {
            meet(&world, &coordinators, &stop).await;
        }
    }
}

/// Repeats the request until the goal is met.
async fn meet(world: &Arc<World>, coordinators: &Arc<Coordinators>, goal: &Goal) {
    loop {
        match ask(world, coordinators, goal).await {
            Reply::Again => {
                // The operation may be running although its answer was lost.
                replace_if_revoked(world, goal).await;
                tokio::time::sleep(PAUSE).await;
            }
            Reply::NothingToDo => return,
            Reply::Part(id) => {
                world.lock().checks.acknowledged(&id);
                let how = ended(world, coordinators, goal, &id).await;
                world.lock().checks.operation_ended(&id, &how);
            }
            Reply::Operation(id) => {
                world.trace(&format!("operation {id} is acknowledged"));
                world.lock().checks.acknowledged(&id);
                during_operation(world, coordinators, goal);
                let asked_at = *world.active.borrow();
                let how = ended(world, coordinators, goal, &id).await;
                world.trace(&format!("operation {id}: {how}"));
                world.lock().checks.operation_ended(&id, &how);
                if how == "done" {
                    // A coordinator that was restored meanwhile has the operation's record, but has forgotten the shutdown.
                    let remembered = *world.active.borrow() == asked_at;
                    if *goal == (Goal::Power { on: false }) && remembered {
                        world.lock().checks.expect_shutdown(true);
                    }
                    return;
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Injects the faults that accompany an operation, whenever it begins.
fn during_operation(world: &Arc<World>, coordinators: &Arc<Coordinators>, goal: &Goal) {
    if let Goal::Leave { node, .. } = goal {
        let removed = name_of(*node);
        tokio::spawn(faults::another_member_dies(Arc::clone(world), removed));
        let world = Arc::clone(world);
        tokio::spawn(async move { storage::disturb(&world).await });
    }
    // A restored coordinator may still be starting the cluster, so the shutdown does not count from its request there.
    if *goal == (Goal::Power { on: false }) && *world.active.borrow() == Some(0) {
        world.lock().checks.expect_shutdown(true);
    }
    // The schedule's own faults already hit the first operations.
    if !matches!(goal, Goal::Members { .. }) {
        let power = matches!(goal, Goal::Power { .. });
        tokio::spawn(faults::during_operation(
            Arc::clone(world),
            Arc::clone(coordinators),
            power,
        ));
    }
}

/// A call ends without an answer when the coordinator dies, or is restored elsewhere.
async fn ask(world: &World, coordinators: &Coordinators, goal: &Goal) -> Reply {
    let mut active = world.active.subscribe();
    let Some(coordinator) = coordinators.active() else {
        return Reply::Again;
    };
    let mut restarts = coordinator.site().run.subscribe();
    let Some(engine) = coordinator.engine() else {
        return Reply::Again;
    };
    let answer = tokio::select! {
        biased;
        _ = restarts.changed() => return Reply::Again,
        _ = active.changed() => return Reply::Again,
        answer = goal.ask(&engine, world) => answer,
    };
    match answer {
        Ok(asked) => asked,
        Err(problem) => {
            let shown = problem.to_string();
            world
                .lock()
                .checks
                .no_secret_in("a refusal", shown.as_bytes());
            world.trace(&format!("refused: {} {}", problem.code, problem.what));
            Reply::Again
        }
    }
}

async fn ended(world: &Arc<World>, coordinators: &Coordinators, goal: &Goal, id: &str) -> String {
    loop {
        tokio::time::sleep(POLL).await;
        replace_if_revoked(world, goal).await;
        let Some(engine) = coordinators.engine() else {
            continue;
        };
        let request = ListOperationsRequest::default();
        let Ok(listed) = engine.list_operations(WHO, request).await else {
            continue;
        };
        let Some(operation) = listed.operations.into_iter().find(|it| it.id == id) else {
            world.violated(format!("the acknowledged operation {id} is unknown"));
            return "lost".to_owned();
        };
        if let Some(problem) = &operation.problem {
            let shown = problem.to_string();
            world
                .lock()
                .checks
                .no_secret_in("a problem", shown.as_bytes());
        }
        if operation.state != "running" {
            return operation.state;
        }
    }
}
