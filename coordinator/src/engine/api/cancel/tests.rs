//! Tests cancellation against fake nodes, in virtual time.

use super::refusal;
use crate::engine::agents::AgentEvent;
use crate::engine::api::Engine;
use crate::engine::operations::rotation::admit::repair_rotation;
use crate::engine::state::ClusterRecord;
use crate::engine::testing::World;
use crate::engine::tests::{apply, end, ends, start, until, voters};
use crate::store::Store;
use quorate_planner::model::{
    ActiveOperation, Address, Drill, DrillTarget, NodeName, Recovery, Removal, Rotation,
    RotationStage, Shutdown, ShutdownTarget, Time,
};
use quorate_proto::v1::{
    CancelOperationRequest, OperationInfo, PowerRequest, Problem, RemovalRequest,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const CALLER: &str = "operator/test";
const TICK: Duration = Duration::from_millis(20);
/// Long enough for any pending step to start.
const QUIET: Duration = Duration::from_secs(60);

fn file(members: usize) -> String {
    let nodes =
        (1..=members).map(|n| format!("  - {{name: n{n}, address: 10.0.0.{n}, roles: [etcd]}}\n"));
    let nodes: String = nodes.collect();
    format!(
        "name: c\ndistribution: etcd\nstorage: {{check: {{command: [/usr/bin/may-go]}}}}\nnodes:\n{nodes}"
    )
}

/// Bootstraps a cluster on the first `members` of four machines.
async fn formed(members: usize) -> (Arc<World>, Arc<Engine>) {
    let world = World::new(&["n1", "n2", "n3", "n4"]);
    let engine = start(&world, &Arc::new(Store::in_memory()));
    let (operation, _) = apply(&engine, file(members)).await.expect("applied");
    ends(&engine, &operation, "done").await;
    (world, engine)
}

async fn cancel(engine: &Engine, operation: &str) -> Result<OperationInfo, Problem> {
    let request = CancelOperationRequest {
        id: operation.to_owned(),
    };
    let answer = engine.cancel_operation(CALLER, request).await?;
    Ok(answer.operation.unwrap_or_default())
}

fn ordered(world: &World, node: &str, kind: &str) -> bool {
    let state = world.state();
    let mut done = state.done.iter();
    done.any(|it| it.0 == node && it.1 == kind)
}

#[tokio::test(start_paused = true)]
async fn cancel_stops_waiting_for_an_unreachable_node() {
    let (world, engine) = formed(3).await;
    world.state().nodes.get_mut("n4").expect("n4").dies_at = Some("install");
    let (operation, _) = apply(&engine, file(4)).await.expect("applied");
    until("n4 to die", || !world.state().nodes["n4"].alive).await;
    tokio::time::sleep(QUIET).await;
    let cancelled_ms = world.now_ms();
    let found = cancel(&engine, &operation).await.expect("accepted");
    assert_eq!(found.state, "running");
    let problem = ends(&engine, &operation, "cancelled").await;
    assert!(problem.what.contains(CALLER), "{problem}");
    assert!(world.now_ms() - cancelled_ms < 5_000, "it waited for n4");

    // When n4 reconnects, it gets no new orders.
    world.state().nodes.get_mut("n4").expect("n4").alive = true;
    let events = world.state().events.clone().expect("events");
    let back = AgentEvent::Connected("n4".to_owned(), Default::default());
    events.send(back).await.expect("engine");
    tokio::time::sleep(QUIET).await;
    assert!(!ordered(&world, "n4", "prepare-member"));
    let (operation, _) = apply(&engine, file(4)).await.expect("applied");
    ends(&engine, &operation, "done").await;
    assert_eq!(voters(&world), ["n1", "n2", "n3", "n4"]);
}

#[tokio::test(start_paused = true)]
async fn cancel_completes_the_current_join_and_starts_no_other() {
    let (world, engine) = formed(2).await;
    let (operation, _) = apply(&engine, file(4)).await.expect("applied");
    let is_locked = || engine.shared.membership_lock("c").expect("store").is_some();
    until("a join", is_locked).await;
    for _ in 0..2 {
        cancel(&engine, &operation).await.expect("accepted");
    }
    ends(&engine, &operation, "cancelled").await;
    assert!(!is_locked(), "it ended before the join did");
    assert_eq!(voters(&world).len(), 3);
    tokio::time::sleep(QUIET).await;
    assert_eq!(world.state().members().len(), 3, "another one was added");
}

/// Cancels at each of many points in time.
#[tokio::test(start_paused = true)]
async fn no_order_is_sent_after_a_cancelled_operation_ends() {
    for tick in 0..40 {
        let (world, engine) = formed(2).await;
        let orders = || {
            let state = world.state();
            state.done.iter().filter(|it| it.0 == "n3").count()
        };
        let (operation, _) = apply(&engine, file(3)).await.expect("applied");
        tokio::time::sleep(TICK * tick).await;
        cancel(&engine, &operation).await.expect("accepted");
        let ended = end(&engine, &operation).await.state.as_str();
        assert!(ended == "cancelled" || tick > 0, "{ended}");
        let before = orders();
        tokio::time::sleep(QUIET).await;
        assert_eq!(orders(), before, "{ended}, cancelled after {tick} ticks");
        engine.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn apply_during_a_cancellation_starts_a_new_operation() {
    let (world, engine) = formed(2).await;
    let (operation, _) = apply(&engine, file(4)).await.expect("applied");
    let is_locked = || engine.shared.membership_lock("c").expect("store").is_some();
    until("a join", is_locked).await;
    cancel(&engine, &operation).await.expect("accepted");
    let (again, _) = apply(&engine, file(4)).await.expect("applied");
    assert_ne!(again, operation);
    ends(&engine, &operation, "cancelled").await;
    ends(&engine, &again, "done").await;
    assert_eq!(voters(&world).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn cancelling_a_removal_blocked_by_storage_keeps_the_node() {
    let (world, engine) = formed(3).await;
    world.state().storage = Some("1 of 3 copies".to_owned());
    let removal = || RemovalRequest {
        node: "n3".to_owned(),
        ..RemovalRequest::default()
    };
    let started = engine
        .remove_node(CALLER, removal())
        .await
        .expect("started");
    tokio::time::sleep(QUIET).await;
    cancel(&engine, &started.operation).await.expect("accepted");
    ends(&engine, &started.operation, "cancelled").await;
    world.state().storage = None;
    tokio::time::sleep(QUIET).await;
    assert!(!ordered(&world, "n3", "stop-serving"));
    let record = engine.shared.cluster("c").expect("store").expect("cluster");
    assert!(
        record.active.removal().is_none(),
        "{:?}",
        record.active.removal()
    );
    let started = engine
        .remove_node(CALLER, removal())
        .await
        .expect("started");
    ends(&engine, &started.operation, "done").await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn cancelling_a_finished_operation_changes_nothing() {
    let (_world, engine) = formed(1).await;
    let (operation, _) = apply(&engine, file(2)).await.expect("applied");
    ends(&engine, &operation, "done").await;
    let found = cancel(&engine, &operation).await.expect("no failure");
    assert_eq!(found.state, "done");
    ends(&engine, &operation, "done").await;
    let unknown = cancel(&engine, "other").await.expect_err("unknown");
    assert_eq!(unknown.code, "not-found-operation");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_stop_cannot_be_cancelled() {
    let (_world, engine) = formed(3).await;
    let stop = PowerRequest {
        cluster: "c".to_owned(),
        without_snapshot: true,
        ..PowerRequest::default()
    };
    let started = engine.set_power(CALLER, stop).await.expect("started");
    let refused = cancel(&engine, &started.operation).await;
    let refused = refused.expect_err("refused");
    assert_eq!(refused.code, "refused-cancel");
    assert_eq!(refused.next, "quorate cluster start c");
    ends(&engine, &started.operation, "done").await;
}

fn recovery() -> Recovery {
    Recovery {
        id: "r".to_owned(),
        node: NodeName("n1".to_owned()),
        snapshot: None,
        lost: BTreeSet::new(),
        lost_when_silent: BTreeSet::new(),
        stopped: BTreeSet::new(),
        forced: false,
    }
}

fn drill() -> Drill {
    Drill {
        part: DrillTarget::Node,
        node: NodeName("n1".to_owned()),
        pod: String::new(),
        observer: NodeName("n2".to_owned()),
        seconds: 30,
        accept_downtime: false,
        since: Time(0),
        answered: false,
        returned: false,
        measured: false,
    }
}

fn removal_state(stopped: bool) -> Removal {
    Removal {
        removed: false,
        node: NodeName("n3".to_owned()),
        identity: String::new(),
        dead: false,
        replacement: None,
        without_storage: false,
        drained: true,
        stopped,
        reset: false,
        deleted: false,
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_cancel_names_the_command_to_use_instead() {
    let (_world, engine) = formed(1).await;
    let plain = engine.shared.cluster("c").expect("store").expect("cluster");
    let with = |change: &dyn Fn(&mut ClusterRecord)| {
        let mut record = plain.clone();
        change(&mut record);
        refusal(&record).map(|problem| problem.next)
    };
    let during_shutdown = |wanted| {
        let since = Time(0);
        with(&|it| {
            it.active
                .set(ActiveOperation::Shutdown(Shutdown { wanted, since }))
        })
    };
    let during_rotation = |stage, other: Option<Address>| {
        let rotation = Rotation {
            stage,
            previous: other,
            ..repair_rotation(&plain)
        };
        with(&|it| it.active.set(ActiveOperation::Rotation(rotation.clone())))
    };
    let other = Some(Address::default());
    for (next, expected) in [
        (with(&|_| {}), None),
        (
            with(&|it| {
                it.active
                    .set(ActiveOperation::Removal(removal_state(false)))
            }),
            None,
        ),
        (during_rotation(RotationStage::Switch, None), None),
        (
            with(&|it| it.active.set(ActiveOperation::Removal(removal_state(true)))),
            Some("quorate node remove n3"),
        ),
        (
            during_rotation(RotationStage::Switch, other.clone()),
            Some("quorate endpoint rollback --cluster c"),
        ),
        (
            during_rotation(RotationStage::Drop, other),
            Some("quorate endpoint show --cluster c"),
        ),
        (
            during_shutdown(ShutdownTarget::Running),
            Some("quorate cluster stop c"),
        ),
        (
            during_shutdown(ShutdownTarget::Forgotten),
            Some("quorate cluster forget c"),
        ),
        (
            with(&|it| it.active.set(ActiveOperation::Recovery(recovery()))),
            Some("quorate recover --cluster c"),
        ),
        (
            with(&|it| it.active.set(ActiveOperation::Drill(drill()))),
            Some("quorate status c"),
        ),
    ] {
        assert_eq!(next.is_some(), expected.is_some(), "{next:?} {expected:?}");
        let (next, expected) = (next.unwrap_or_default(), expected.unwrap_or_default());
        assert!(next.contains(expected), "{next:?} lacks {expected:?}");
    }
}
