//! What is asked of the coordinator, by somebody patient: who asks again when no answer came, and again when an operation failed.

use super::coordinator::Desk;
use super::faults;
use super::hands::{come_back, is_shut_out, prepare, restart_as_advised};
use super::storage;
use super::wish::{
    BALANCER, BALANCER_ADDRESS, Leaver, Wish, address_of, name_of, peer_url_of, unmet,
};
use super::world::World;
use quorate::engine::Engine;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

const WHO: &str = "admin/simulated";
const CLUSTER: &str = "c";
pub const LOOK: Duration = Duration::from_millis(700);
const PAUSE: Duration = Duration::from_secs(2);
const SOAK_SECONDS: u32 = 5;
const FIRST_ENDPOINT: &str = "10.0.0.1:2379";

/// What came of asking.
enum Asked {
    Operation(String),
    /// After which there is more to ask for.
    Part(String),
    NothingToDo,
    /// No answer, or a refusal that time may change.
    Again,
}

impl Wish {
    async fn ask(&self, engine: &Engine, world: &World) -> Result<Asked, Problem> {
        let answer = match self {
            Wish::Members { count, balancer } => apply(engine, file(*count, *balancer)).await?,
            Wish::Rotation => {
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
                    // The load balancer has been reinstalled, and the refusal says to apply the file again.
                    Err(problem) if problem.code == "refused-load-balancer" => {
                        let answer = apply(engine, file(world.named_voters(), true)).await?;
                        return match answer.nothing_to_do {
                            true => Err(problem),
                            false => Ok(Asked::Part(answer.operation)),
                        };
                    }
                    answer => answer?,
                }
            }
            Wish::Power { on } => {
                let request = PowerRequest {
                    cluster: CLUSTER.to_owned(),
                    on: *on,
                    ..PowerRequest::default()
                };
                engine.set_power(WHO, request).await?
            }
            Wish::Snapshot => {
                let request = CreateSnapshotRequest {
                    cluster: CLUSTER.to_owned(),
                };
                // It answers once there is one.
                engine.create_snapshot(WHO, request).await?;
                return Ok(Asked::NothingToDo);
            }
            Wish::Recovery { gone, back } => {
                let snapshot = match back {
                    true => newest(engine).await?,
                    false => String::new(),
                };
                if gone.is_empty() && snapshot.is_empty() {
                    return Ok(Asked::Again);
                }
                world.lock().checks.gives_up(&snapshot);
                let request = RecoveryRequest {
                    cluster: CLUSTER.to_owned(),
                    without: gone.iter().copied().map(name_of).collect(),
                    snapshot,
                    ..RecoveryRequest::default()
                };
                match engine.recover(WHO, request).await {
                    // They have left with an operation whose answer was lost.
                    Err(problem) if problem.code == "not-found-node" => {
                        return match under_way(engine).await? {
                            Some(operation) => Ok(Asked::Operation(operation)),
                            // A restore may have ended the operation before the other survivors joined again.
                            None => take_out(engine, world, gone).await,
                        };
                    }
                    // The old coordinator had stopped a survivor for a recovery that the restored one has forgotten.
                    Err(problem) if problem.code == "refused-better-copy" => {
                        restart_as_advised(world, &problem.next);
                        return Err(problem);
                    }
                    // The old coordinator has gone back to the snapshot, and has reset the nodes that hold it.
                    Err(problem)
                        if problem.code == "missing-snapshot"
                            && world.was_restored()
                            && world.are_out(gone) =>
                    {
                        return take_out(engine, world, gone).await;
                    }
                    // The old coordinator has come to its end after the backup.
                    Err(problem) if problem.code == "refused-quorum" && world.are_out(gone) => {
                        return take_out(engine, world, gone).await;
                    }
                    answer => answer?,
                }
            }
            Wish::Leave { node, .. } => match engine.remove_node(WHO, self.removal(world)).await {
                // It has left with an operation whose answer was lost.
                Err(problem) if problem.code == "not-found-node" => return Ok(Asked::NothingToDo),
                // Its successor has joined with an operation that ended when the coordinator was restored: the refusal says how to go on.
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
            true => Asked::NothingToDo,
            false => Asked::Operation(answer.operation),
        })
    }

    fn removal(&self, world: &World) -> RemovalRequest {
        let Wish::Leave {
            node,
            state,
            successor,
        } = self
        else {
            return RemovalRequest::default();
        };
        let (name, other) = (name_of(*node), successor.filter(|it| it != node));
        // Not once a successor of the same name answers: whoever missed the answer to their first word is told to ask without it.
        let is_gone = world.lock().machines.get(&name).is_some_and(|it| it.gone);
        RemovalRequest {
            // As the refusal advises, after a restore from the moment in which it had been shut out and was still in the file.
            dead: (*state == Leaver::Dead && is_gone) || is_shut_out(world, &name),
            node: name,
            replace: successor.is_some(),
            successor: other.map(name_of).unwrap_or_default(),
            address: other.map(address_of).unwrap_or_default(),
            ..RemovalRequest::default()
        }
    }
}

/// What is left of an operation whose answer was lost.
async fn under_way(engine: &Engine) -> Result<Option<String>, Problem> {
    let request = ListOperationsRequest::default();
    let listed = engine.list_operations(WHO, request).await?.operations;
    let running = listed.into_iter().find(|it| it.state == "running");
    Ok(running.map(|it| it.id))
}

fn removal_of(node: usize) -> String {
    format!("quorate node remove {}", name_of(node))
}

/// Dead machines that are no members any more, out of the file as well; one is asked for at a time. Then the others join again.
async fn take_out(engine: &Engine, world: &World, gone: &[usize]) -> Result<Asked, Problem> {
    for node in gone {
        let request = RemovalRequest {
            node: name_of(*node),
            dead: true,
            ..RemovalRequest::default()
        };
        match engine.remove_node(WHO, request).await {
            Err(problem) if problem.code == "not-found-node" => {}
            answer => return Ok(Asked::Part(answer?.operation)),
        }
    }
    let status = engine.status(WHO, StatusRequest::default()).await?;
    let endpoint = status.clusters.into_iter().find_map(|it| it.endpoint);
    let balancer = world.lock().machines.contains_key(BALANCER);
    let left = world.lock().machines.len() - usize::from(balancer) - gone.len();
    let mut file = file(left, balancer);
    if let Some(now) = endpoint.filter(|_| balancer) {
        file = file.replace(FIRST_ENDPOINT, &format!("{}:{}", now.host, now.port));
    }
    let answer = apply(engine, file).await?;
    Ok(match answer.nothing_to_do {
        true => Asked::NothingToDo,
        false => Asked::Operation(answer.operation),
    })
}

impl World {
    /// Members that were added by hand never start, and so have no name.
    fn named_voters(&self) -> usize {
        let state = self.lock();
        let voters = state.clusters.iter().flat_map(|it| it.voters());
        voters.filter(|it| !it.name.is_empty()).count()
    }

    /// Whether etcd knows none of these any more.
    fn are_out(&self, nodes: &[usize]) -> bool {
        let state = self.lock();
        let urls: Vec<String> = nodes.iter().copied().map(peer_url_of).collect();
        let mut members = state.clusters.iter().flat_map(|it| &it.members);
        !members.any(|it| urls.contains(&it.peer_url))
    }
}

/// The newest snapshot that lies on a member that is left.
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

/// One wish after the other; ends when the last is met.
pub async fn operate(world: Arc<World>, desk: Arc<Desk>, wishes: Vec<Wish>) {
    for (at, wish) in wishes.iter().enumerate() {
        world.say(&format!("wish: {wish:?}"));
        prepare(&world, wish).await;
        let leaver = match wish {
            Wish::Leave { node, .. } => Some((name_of(*node), peer_url_of(*node))),
            Wish::Members { .. }
            | Wish::Rotation
            | Wish::Snapshot
            | Wish::Recovery { .. }
            | Wish::Power { .. } => None,
        };
        world.lock().checks.leaves(leaver);
        if *wish == (Wish::Power { on: true }) {
            world.lock().checks.stands(false);
        }
        meet(&world, &desk, wish).await;
        if let Some(why) = unmet(&wishes[..=at], &world) {
            let mut state = world.lock();
            state
                .checks
                .violated(format!("{wish:?} is said to be done: {why}"));
        }
    }
    let stop = Wish::Power { on: false };
    if world.addresses > 1 && wishes.last() == Some(&stop) {
        // The restored coordinator starts what stood still, unless it is told once more.
        let mut charge = world.in_charge.subscribe();
        if charge.wait_for(|it| *it == Some(1)).await.is_ok() {
            meet(&world, &desk, &stop).await;
        }
    }
}

/// Asks until it is done.
async fn meet(world: &Arc<World>, desk: &Arc<Desk>, wish: &Wish) {
    loop {
        match ask(world, desk, wish).await {
            Asked::Again => {
                // It may be under way for an answer that was lost.
                come_back(world, wish).await;
                tokio::time::sleep(PAUSE).await;
            }
            Asked::NothingToDo => return,
            Asked::Part(id) => {
                world.lock().checks.acknowledged(&id);
                let how = ended(world, desk, wish, &id).await;
                world.lock().checks.operation_ended(&id, &how);
            }
            Asked::Operation(id) => {
                world.say(&format!("operation {id} is acknowledged"));
                world.lock().checks.acknowledged(&id);
                amid(world, desk, wish);
                let asked_at = *world.in_charge.borrow();
                let how = ended(world, desk, wish, &id).await;
                world.say(&format!("operation {id}: {how}"));
                world.lock().checks.operation_ended(&id, &how);
                if how == "done" {
                    // A coordinator that was restored since has the operation's record, but has forgotten the stop.
                    let remembered = *world.in_charge.borrow() == asked_at;
                    if *wish == (Wish::Power { on: false }) && remembered {
                        world.lock().checks.stands(true);
                    }
                    return;
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// What gets in the way of this operation, whenever it is asked for.
fn amid(world: &Arc<World>, desk: &Arc<Desk>, wish: &Wish) {
    if let Wish::Leave { node, .. } = wish {
        let leaver = name_of(*node);
        tokio::spawn(faults::neighbour_dies(Arc::clone(world), leaver));
        let world = Arc::clone(world);
        tokio::spawn(async move { storage::objects(&world).await });
    }
    // Not from its word on where a restored coordinator has begun to start it: that is still under way.
    if *wish == (Wish::Power { on: false }) && *world.in_charge.borrow() == Some(0) {
        world.lock().checks.stands(true);
    }
    // Those of the schedule fall into the first ones.
    if !matches!(wish, Wish::Members { .. }) {
        let power = matches!(wish, Wish::Power { .. });
        tokio::spawn(faults::amid(Arc::clone(world), Arc::clone(desk), power));
    }
}

/// A call ends without an answer when the coordinator dies, or is restored elsewhere.
async fn ask(world: &World, desk: &Desk, wish: &Wish) -> Asked {
    let mut charge = world.in_charge.subscribe();
    let Some(coordinator) = desk.in_charge() else {
        return Asked::Again;
    };
    let mut life = coordinator.seat().run.subscribe();
    let Some(engine) = coordinator.engine() else {
        return Asked::Again;
    };
    let answer = tokio::select! {
        biased;
        _ = life.changed() => return Asked::Again,
        _ = charge.changed() => return Asked::Again,
        answer = wish.ask(&engine, world) => answer,
    };
    match answer {
        Ok(asked) => asked,
        Err(problem) => {
            let shown = problem.to_string();
            world.lock().checks.public("a refusal", shown.as_bytes());
            world.say(&format!("refused: {} {}", problem.code, problem.what));
            Asked::Again
        }
    }
}

async fn ended(world: &Arc<World>, desk: &Desk, wish: &Wish, id: &str) -> String {
    loop {
        tokio::time::sleep(LOOK).await;
        come_back(world, wish).await;
        let Some(engine) = desk.engine() else {
            continue;
        };
        let request = ListOperationsRequest::default();
        let Ok(listed) = engine.list_operations(WHO, request).await else {
            continue;
        };
        let Some(operation) = listed.operations.into_iter().find(|it| it.id == id) else {
            let mut state = world.lock();
            let line = format!("the acknowledged operation {id} is unknown");
            state.checks.violated(line);
            return "lost".to_owned();
        };
        if let Some(problem) = &operation.problem {
            let shown = problem.to_string();
            world.lock().checks.public("a problem", shown.as_bytes());
        }
        if operation.state != "running" {
            return operation.state;
        }
    }
}
