//! Starts an engine over fake agents, and waits for its operations.

use crate::agents::{AgentEvent, Agents};
use crate::api::Engine;
use crate::shared::{Clock, Decide, Shared};
use crate::testing::{Node, World};
use quorate_access::auth::{JoinRecord, JoinState, NodeRecord, Placement};
use quorate_planner::round;
use quorate_proto::v1::*;
use quorate_spec::file::Role;
use quorate_state::desired::ArtifactNeeds;
use quorate_state::{ArtifactChoice, ClusterRecord, OperationRecord};
use quorate_store::{Key, Store, Transaction};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

pub const WHO: &str = "admin/test";
pub const THREE: [&str; 3] = ["n1", "n2", "n3"];
/// The line of a cluster file for the load balancer `lb`.
pub const BALANCER: &str = "  - {name: lb, address: 10.0.0.99, roles: [load-balancer]}\n";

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

/// Empty machines with these names, and an engine with an empty store.
pub fn unformed(names: &[&str]) -> Cluster {
    let world = World::new(names);
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    (world, store, engine)
}

/// Restarts the engine on the same store, and reconnects `nodes`.
pub async fn restart(
    world: &Arc<World>,
    store: &Arc<Store>,
    engine: &Engine,
    nodes: &[&str],
) -> Arc<Engine> {
    engine.stop();
    let engine = start(world, store);
    reconnect(world, nodes).await;
    engine
}

pub fn start_with(world: &Arc<World>, store: &Arc<Store>, decide: Decide) -> Arc<Engine> {
    let (sender, events) = mpsc::channel::<AgentEvent>(1_024);
    world.state().events = Some(sender);
    let shared = shared_with(world, store, Arc::new(NoArtifacts));
    Engine::start_with(shared.with_decide(decide), events).expect("an engine")
}

pub fn shared_with(
    world: &Arc<World>,
    store: &Arc<Store>,
    artifacts: Arc<dyn ArtifactChoice>,
) -> Shared {
    let clock_of = Arc::clone(world);
    let clock = Arc::new(move || clock_of.now_ms());
    Shared::new(store.clone(), world.clone(), artifacts, 1, "test", clock)
}

/// The engine's handle to other agents than those of one [`World`], with an empty store.
pub fn shared_over(agents: Arc<dyn Agents>, clock: Clock) -> Shared {
    let store = Arc::new(Store::in_memory());
    Shared::new(store, agents, Arc::new(NoArtifacts), 1, "test", clock)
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

/// The lines of a cluster file for the nodes n1 and up: control planes first, then workers.
pub fn kubeadm_nodes(control_planes: usize, workers: usize) -> String {
    let names = || (1..).map(|n| format!("n{n}"));
    etcd_nodes(names().take(control_planes)).replace("[etcd]", "[control-plane]")
        + &etcd_nodes(names().skip(control_planes).take(workers)).replace("[etcd]", "[worker]")
}

pub fn file(members: usize, balancer: bool) -> String {
    let nodes = etcd_nodes((1..=members).map(|n| format!("n{n}")));
    if !balancer {
        return format!("name: c\ndistribution: etcd\nnodes:\n{nodes}");
    }
    format!(
        "name: c\ndistribution: etcd\nloadBalancer: {{mode: managed}}\nnodes:\n{nodes}{BALANCER}"
    )
}

pub async fn sleep_secs(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

pub async fn sleep_ms(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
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
    apply_with_attachments(engine, plan_request(text)).await
}

/// Applies the file, and returns the operation's ID.
pub async fn begin_apply(engine: &Engine, file: String) -> String {
    apply(engine, file).await.expect("applied").0
}

/// Applies the file, and waits until the operation has ended in any state.
pub async fn apply_and_wait(engine: &Engine, file: String) -> OperationRecord {
    end(engine, &begin_apply(engine, file).await).await
}

pub fn plan_request(file: String) -> PlanRequest {
    PlanRequest {
        file,
        ..PlanRequest::default()
    }
}

pub async fn plan_file(engine: &Engine, file: String) -> PlanResponse {
    engine.plan(WHO, plan_request(file)).await.expect("a plan")
}

pub async fn apply_with_attachments(
    engine: &Engine,
    plan: PlanRequest,
) -> Result<(String, bool), Problem> {
    let shown = engine.plan(WHO, plan.clone()).await?;
    let request = ApplyRequest {
        plan: Some(plan),
        expected_revision: shown.revision,
    };
    let answer = engine.apply(WHO, request).await?;
    Ok((answer.operation, answer.nothing_to_do))
}

/// Applies the request without a plan, and returns the operation's ID.
pub async fn submit(engine: &Engine, caller: &str, plan: PlanRequest) -> Result<String, Problem> {
    let stored = engine.shared.cluster("c")?;
    let request = ApplyRequest {
        plan: Some(plan),
        expected_revision: stored.map_or(0, |record| record.revision),
    };
    Ok(engine.apply(caller, request).await?.operation)
}

pub async fn export_as(engine: &Engine, caller: &str) -> Result<ExportClusterResponse, Problem> {
    let cluster = "c".into();
    engine
        .export_cluster(caller, ExportClusterRequest { cluster })
        .await
}

/// Waits for the operation to finish, and returns its record.
pub async fn end(engine: &Engine, operation: &str) -> OperationRecord {
    let wait = async {
        loop {
            let record = operation_record(engine, operation);
            if record.finished_ms != 0 {
                return record;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    match tokio::time::timeout(OPERATION_DEADLINE, wait).await {
        Ok(record) => record,
        Err(_) => {
            let status = engine.status(WHO, StatusRequest::default()).await;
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

/// The answer to a call that must not be refused.
pub async fn accepted<T>(call: impl Future<Output = Result<T, Problem>>) -> T {
    call.await.expect("accepted")
}

/// Waits until the operation that the call starts has succeeded.
pub async fn succeeds(engine: &Engine, call: impl Future<Output = Result<ApplyResponse, Problem>>) {
    done(engine, &accepted(call).await.operation).await;
}

/// Applies the file successfully, and returns the actions of the orders that were stored meanwhile.
pub async fn actions_during(engine: &Engine, request: PlanRequest) -> Vec<order::Action> {
    let (operation, _) = accepted(apply_with_attachments(engine, request)).await;
    let mut actions = Vec::new();
    until("the end", || {
        let orders = engine.shared.pending_orders("c").expect("store");
        actions.extend(orders.into_iter().filter_map(|stored| stored.order.action));
        has_finished(engine, &operation)
    })
    .await;
    done(engine, &operation).await;
    actions
}

/// The nodes for which a plan has a step with this action.
pub fn planned_for(stages: &[PlanStage], action: &str) -> Vec<String> {
    let steps = stages.iter().flat_map(|stage| &stage.steps);
    let steps = steps.filter(|step| step.action == action);
    steps.map(|step| step.node.clone()).collect()
}

/// Like [`done`], but names the case on failure and returns the record.
pub async fn done_in_case(engine: &Engine, operation: &str, case: &str) -> OperationRecord {
    let record = end(engine, operation).await;
    let problem = &record.problem;
    assert_eq!(record.state.as_str(), "done", "{case}: {problem:?}");
    record
}

pub fn has_finished(engine: &Engine, operation: &str) -> bool {
    let record = engine.shared.operation(operation).expect("store");
    record.is_some_and(|record| record.finished_ms != 0)
}

/// Applies the file, and waits until that has succeeded.
pub async fn converge(engine: &Engine, file: String) {
    done(engine, &begin_apply(engine, file).await).await;
}

/// Applies the file, waits until that has failed, and returns the problem.
pub async fn fail_to_converge(engine: &Engine, file: String) -> Problem {
    ends(engine, &begin_apply(engine, file).await, "failed").await
}

/// Starts an engine with an empty store, and bootstraps the file's cluster.
pub async fn bootstrap(world: Arc<World>, file: String) -> Cluster {
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    converge(&engine, file).await;
    (world, store, engine)
}

/// Bootstraps an etcd cluster on [`THREE`].
pub async fn three_members() -> Cluster {
    bootstrap(World::new(&THREE), file(3, false)).await
}

pub fn removal(node: &str) -> RemovalRequest {
    RemovalRequest {
        node: node.into(),
        ..RemovalRequest::default()
    }
}

/// Adds `--dead` to the request.
pub fn dead(request: RemovalRequest) -> RemovalRequest {
    RemovalRequest {
        dead: true,
        ..request
    }
}

pub async fn begin_removal(engine: &Engine, request: RemovalRequest) -> String {
    let begun = engine.remove_node(WHO, request).await;
    begun.expect("begun").operation
}

/// Starts the removal, and waits until it has succeeded.
pub async fn remove(engine: &Engine, request: RemovalRequest) {
    done(engine, &begin_removal(engine, request).await).await;
}

/// Asserts that the removal is refused for the reason that its plan names first, and returns the refusal.
pub async fn refused_removal(engine: &Engine, request: RemovalRequest) -> Problem {
    let plan = accepted(engine.plan_removal(WHO, request.clone())).await;
    let problem = engine.remove_node(WHO, request).await.expect_err("refused");
    assert_eq!(plan.refusals[0].code, problem.code, "{plan:?}");
    problem
}

pub fn recovery(from: &str, without: &[&str]) -> RecoveryRequest {
    RecoveryRequest {
        cluster: "c".into(),
        from_member: from.into(),
        without: owned(without),
        ..RecoveryRequest::default()
    }
}

pub async fn begin_recovery(engine: &Engine, request: RecoveryRequest) -> String {
    engine.recover(WHO, request).await.expect("begun").operation
}

/// Starts the recovery, and waits until it has succeeded.
pub async fn recover(engine: &Engine, request: RecoveryRequest) {
    done(engine, &begin_recovery(engine, request).await).await;
}

/// Starts renewing all certificates, and returns the operation's ID.
pub async fn renew(engine: &Engine) -> Result<String, Problem> {
    let request = RenewClusterCertificatesRequest {
        cluster: "c".into(),
        nodes: Vec::new(),
    };
    let begun = engine.renew_cluster_certificates(WHO, request).await?;
    Ok(begun.operation)
}

pub fn cluster_record(engine: &Engine) -> ClusterRecord {
    engine.shared.cluster("c").expect("store").expect("cluster")
}

pub fn operation_record(engine: &Engine, id: &str) -> OperationRecord {
    let record = engine.shared.operation(id).expect("store");
    record.expect("operation")
}

pub async fn list_operations(engine: &Engine) -> Vec<OperationInfo> {
    let all = ListOperationsRequest::default();
    let listed = engine.list_operations(WHO, all).await;
    listed.expect("listed").operations
}

/// The problems that `quorate check` reports.
pub async fn check_problems(engine: &Engine) -> Vec<Problem> {
    let lines = check_lines(engine).await.into_iter();
    lines.filter_map(|line| line.finding?.problem).collect()
}

pub async fn check_lines(engine: &Engine) -> Vec<CheckLine> {
    let answer = engine.check(WHO, CheckRequest::default()).await;
    answer.expect("check").lines
}

/// The status of the first cluster.
pub async fn status(engine: &Engine) -> ClusterStatus {
    let status = engine.status(WHO, StatusRequest::default()).await;
    status.expect("status").clusters.remove(0)
}

/// The first cluster's wait reasons, one on each line.
pub async fn wait_reasons(engine: &Engine) -> String {
    status(engine).await.waiting_on.join("\n")
}

pub fn edit_node(world: &World, name: &str, change: impl FnOnce(&mut Node)) {
    change(world.state().nodes.get_mut(name).expect("a node"));
}

pub fn edit_nodes(world: &World, names: &[&str], change: impl Fn(&mut Node)) {
    for name in names {
        edit_node(world, name, &change);
    }
}

/// Changes the node's last report, until it sends the next one.
pub fn edit_report(world: &World, name: &str, change: impl FnOnce(&mut NodeReport)) {
    edit_node(world, name, |node| {
        change(Arc::make_mut(node.report.as_mut().expect("a report")))
    });
}

pub fn cordon_by_hand(world: &World, name: &str) {
    let objects = &mut world.state().kubernetes.nodes;
    objects.get_mut(name).expect("a Node").node.unschedulable = true;
}

pub fn is_any_cordoned(world: &World) -> bool {
    let objects = &world.state().kubernetes.nodes;
    objects.values().any(|object| object.node.unschedulable)
}

pub fn set_alive(world: &World, nodes: &[&str], alive: bool) {
    edit_nodes(world, nodes, |node| node.alive = alive);
}

/// Kills the nodes, and waits until they count as unreachable.
pub async fn power_off(world: &World, nodes: &[&str]) {
    set_alive(world, nodes, false);
    sleep_secs(60).await;
}

/// Tells the current engine that the agents of these nodes have connected.
pub async fn reconnect(world: &World, nodes: &[&str]) {
    for node in owned(nodes) {
        let event = AgentEvent::Connected(node, Default::default());
        world.emit(event).await.expect("the engine listens");
    }
}

/// Whether the node is a backend of the load balancer `lb`.
pub fn in_pool(world: &World, node: &str) -> bool {
    let view = world.state().nodes["lb"].balancer.clone();
    let backends = view.unwrap_or_default().backends;
    backends.iter().any(|it| it.name == node)
}

/// The orders that have run from index `since` on, as "kind node".
pub fn orders_since(world: &World, since: usize) -> Vec<String> {
    let state = world.state();
    let done = state.done[since..].iter();
    done.map(|(node, kind)| format!("{kind} {node}")).collect()
}

/// The node of each order of this kind that has run, oldest first.
pub fn recipients(world: &World, kind: &str) -> Vec<String> {
    let state = world.state();
    let of_kind = state.done.iter().filter(|it| it.1 == kind);
    of_kind.map(|it| it.0.clone()).collect()
}

pub fn count_orders(world: &World, kind: &str) -> usize {
    recipients(world, kind).len()
}

/// Unlike [`count_orders`], this includes the orders that were refused.
pub fn count_received(world: &World, kind: &str) -> usize {
    let received = &world.state().received;
    received.iter().filter(|order| order.1 == kind).count()
}

/// Asserts that there is an order that begins with each of these texts, and that the first ones are in this sequence.
#[track_caller]
pub fn assert_sequence(orders: &[String], expected: &[&str]) {
    let first = |text: &&str| orders.iter().position(|order| order.starts_with(text));
    let positions: Option<Vec<usize>> = expected.iter().map(first).collect();
    assert!(positions.is_some_and(|all| all.is_sorted()), "{orders:?}");
}

#[track_caller]
pub fn assert_bootstrapped_once(world: &World) {
    for kind in ["init", "create-authority"] {
        assert_eq!(count_orders(world, kind), 1, "{kind}");
    }
}

#[track_caller]
pub fn assert_no_join_abandoned(world: &World) {
    let done = &world.state().done;
    let abandoned = |kind: &str| kind == "remove-member" || kind == "reset";
    assert!(!done.iter().any(|(_, kind)| abandoned(kind)), "{done:?}");
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}

/// Asserts that a request was refused with this code.
#[track_caller]
pub fn assert_code(answer: Result<impl std::fmt::Debug, Problem>, code: &str) {
    let problem = answer.expect_err(code);
    assert_eq!(problem.code, code, "{problem}");
}

/// Asserts that a request was refused with an error that contains this text.
#[track_caller]
pub fn assert_error(answer: Result<impl std::fmt::Debug, Problem>, part: &str) {
    assert_contains(&answer.expect_err(part).to_string(), part);
}

pub fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|it| (*it).to_owned()).collect()
}

/// The file of a Kubernetes cluster. `more` has further nodes, then further settings.
pub fn kubeadm_cluster(version: &str, nodes: &str, more: &str) -> String {
    format!("name: c\ndistribution: kubeadm\nversion: {version}\nnodes:\n{nodes}{more}")
}

/// Like [`kubeadm_cluster`], behind the load balancer `lb`.
pub fn balanced_cluster(version: &str, nodes: &str, more: &str) -> String {
    let file = kubeadm_cluster(version, nodes, BALANCER);
    format!("loadBalancer: {{mode: managed}}\n{file}{more}")
}

/// A Kubernetes cluster with one control plane, and workers from n2 on.
pub fn kubeadm_file(workers: usize, more: &str) -> String {
    kubeadm_cluster("v1.33.13", &kubeadm_nodes(1, workers), more)
}

/// The setting of a maintenance window between these minutes since the epoch.
pub fn maintenance_window(opens: u64, closes: u64) -> String {
    let at = |minutes: u64| format!("{:02}:{:02}", minutes / 60 % 24, minutes % 60);
    format!("maintenance: {{window: {}-{}}}\n", at(opens), at(closes))
}

pub fn three_control_planes() -> String {
    kubeadm_file(2, "").replace("[worker]", "[control-plane]")
}

/// Stores what an enrollment with a token for this cluster and role leaves.
pub async fn enrolled_for(engine: &Engine, name: &str, cluster: &str, role: Role) {
    let placement = Placement {
        cluster: cluster.into(),
        cluster_id: cluster_record(engine).id,
        roles: vec![role],
        zone: String::new(),
    };
    let node = NodeRecord {
        id: name.into(),
        name: name.into(),
        placement: Some(placement.clone()),
        ..NodeRecord::default()
    };
    let join = JoinRecord {
        node_id: name.into(),
        placement,
        requested_by: WHO.into(),
        state: JoinState::Waiting,
        provider_id: String::new(),
    };
    let records = Transaction::new()
        .put(Key::node_name(name), name)
        .put(Key::node(name), &node)
        .put(Key::join(name), &join);
    engine.shared.commit(records).await.expect("stored");
}

/// The request for `quorate node replace NODE SUCCESSOR`, where the successor `nN` has the address 10.0.0.N.
pub fn replace_with(node: &str, successor: &str) -> RemovalRequest {
    RemovalRequest {
        replace: true,
        successor: successor.into(),
        address: format!("10.0.0.{}", &successor[1..]),
        ..removal(node)
    }
}

pub fn power_request(on: bool) -> PowerRequest {
    PowerRequest {
        cluster: "c".into(),
        on,
        ..PowerRequest::default()
    }
}

pub fn forgetting(reset: bool) -> PowerRequest {
    PowerRequest {
        forget: "c".into(),
        reset,
        ..PowerRequest::default()
    }
}

pub fn rotation_to(host: &str, port: u32) -> RotateEndpointRequest {
    let host = host.into();
    RotateEndpointRequest {
        cluster: "c".into(),
        to: Some(Endpoint { host, port }),
        ..RotateEndpointRequest::default()
    }
}

pub async fn move_endpoint(engine: &Engine, host: &str, port: u32) {
    let request = RotateEndpointRequest {
        soak_seconds: 1,
        ..rotation_to(host, port)
    };
    succeeds(engine, engine.rotate_endpoint(WHO, request)).await;
}

pub fn maintenance_of(action: MaintenanceAction, nodes: &[&str]) -> MaintenanceRequest {
    MaintenanceRequest {
        action: action.into(),
        nodes: owned(nodes),
        ..MaintenanceRequest::default()
    }
}

pub async fn cancel_operation(engine: &Engine, id: &str) -> CancelOperationResponse {
    let request = CancelOperationRequest { id: id.to_owned() };
    accepted(engine.cancel_operation(WHO, request)).await
}
