//! Tests cancellation against fake nodes, in virtual time.

use super::refusal;
use crate::api::Engine;
use crate::operations::endpoint_rotation::admit::repair_rotation;
use crate::testing::World;
use crate::tests::*;
use quorate_planner::model::{
    ActiveOperation, Address, Drill, EndpointRotation, EndpointRotationStage, NodeName, Recovery,
    Removal, Shutdown, ShutdownTarget, Time,
};
use quorate_proto::v1::{CancelOperationRequest, OperationInfo, PowerRequest, Problem};
use quorate_state::ClusterRecord;
use std::sync::Arc;
use std::time::Duration;

const CALLER: &str = "operator/test";
const TICK: Duration = Duration::from_millis(20);
/// Long enough for any pending step to start.
const QUIET: Duration = Duration::from_secs(60);

fn file(members: usize) -> String {
    crate::tests::file(members, false) + "storage: {check: {command: [/usr/bin/may-go]}}\n"
}

/// Bootstraps a cluster on the first `members` of four machines.
async fn formed(members: usize) -> (Arc<World>, Arc<Engine>) {
    let (world, _, engine) = unformed(&["n1", "n2", "n3", "n4"]);
    converge(&engine, file(members)).await;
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
    recipients(world, kind).iter().any(|it| it == node)
}

#[tokio::test(start_paused = true)]
async fn cancel_stops_waiting_for_an_unreachable_node() {
    let (world, engine) = formed(3).await;
    edit_node(&world, "n4", |it| it.dies_at = Some("install"));
    let operation = begin_apply(&engine, file(4)).await;
    until("n4 to die", || !world.state().nodes["n4"].alive).await;
    tokio::time::sleep(QUIET).await;
    let cancelled_ms = world.now_ms();
    let found = cancel(&engine, &operation).await.expect("accepted");
    assert_eq!(found.state, "running");
    let problem = ends(&engine, &operation, "cancelled").await;
    assert!(problem.what.contains(CALLER), "{problem}");
    assert!(world.now_ms() - cancelled_ms < 5_000, "it waited for n4");

    // When n4 reconnects, it gets no new orders.
    set_alive(&world, &["n4"], true);
    reconnect(&world, &["n4"]).await;
    tokio::time::sleep(QUIET).await;
    assert!(!ordered(&world, "n4", "prepare-member"));
    converge(&engine, file(4)).await;
    assert_eq!(voters(&world), ["n1", "n2", "n3", "n4"]);
}

#[tokio::test(start_paused = true)]
async fn cancel_completes_the_current_join_and_starts_no_other() {
    let (world, engine) = formed(2).await;
    let operation = begin_apply(&engine, file(4)).await;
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
        let operation = begin_apply(&engine, file(3)).await;
        tokio::time::sleep(TICK * tick).await;
        cancel(&engine, &operation).await.expect("accepted");
        let ended = end(&engine, &operation).await.state.as_str();
        assert!(ended == "cancelled" || tick > 0, "{ended}");
        let before = orders();
        // Longer than any backoff.
        sleep_secs(15).await;
        assert_eq!(orders(), before, "{ended}, cancelled after {tick} ticks");
        engine.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn apply_during_a_cancellation_starts_a_new_operation() {
    let (world, engine) = formed(2).await;
    let operation = begin_apply(&engine, file(4)).await;
    let is_locked = || engine.shared.membership_lock("c").expect("store").is_some();
    until("a join", is_locked).await;
    cancel(&engine, &operation).await.expect("accepted");
    let again = begin_apply(&engine, file(4)).await;
    assert_ne!(again, operation);
    ends(&engine, &operation, "cancelled").await;
    done(&engine, &again).await;
    assert_eq!(voters(&world).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn cancelling_a_removal_blocked_by_storage_keeps_the_node() {
    let (world, engine) = formed(3).await;
    world.state().storage = Some("1 of 3 copies".to_owned());
    let start_removal = async || {
        let started = engine.remove_node(CALLER, removal("n3")).await;
        started.expect("started")
    };
    let started = start_removal().await;
    tokio::time::sleep(QUIET).await;
    cancel(&engine, &started.operation).await.expect("accepted");
    ends(&engine, &started.operation, "cancelled").await;
    world.state().storage = None;
    tokio::time::sleep(QUIET).await;
    assert!(!ordered(&world, "n3", "stop-serving"));
    assert_eq!(cluster_record(&engine).active.removal(), None);
    let started = start_removal().await;
    done(&engine, &started.operation).await;
    assert_eq!(voters(&world), ["n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn cancelling_a_finished_operation_changes_nothing() {
    let (_world, engine) = formed(1).await;
    let operation = begin_apply(&engine, file(2)).await;
    done(&engine, &operation).await;
    let found = cancel(&engine, &operation).await.expect("no failure");
    assert_eq!(found.state, "done");
    done(&engine, &operation).await;
    let unknown = cancel(&engine, "other").await.expect_err("unknown");
    assert_eq!(unknown.code, "not-found-operation");
}

#[tokio::test(start_paused = true)]
async fn a_cluster_stop_cannot_be_cancelled() {
    let (_world, engine) = formed(3).await;
    let stop = PowerRequest {
        without_snapshot: true,
        ..power_request(false)
    };
    let started = engine.set_power(CALLER, stop).await.expect("started");
    let refused = cancel(&engine, &started.operation).await;
    let refused = refused.expect_err("refused");
    assert_eq!(refused.code, "refused-cancel");
    assert_eq!(refused.next, "quorate cluster start c");
    done(&engine, &started.operation).await;
}

fn removal_state(stopped: bool) -> Removal {
    Removal {
        drained: true,
        stopped,
        ..Removal::new(NodeName("n3".to_owned()), String::new())
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_cancel_names_the_command_to_use_instead() {
    let (_world, engine) = formed(1).await;
    let plain = cluster_record(&engine);
    let next = |record: &ClusterRecord| refusal(record).map(|problem| problem.next);
    let during = |operation| {
        let mut record = plain.clone();
        record.active.set(operation);
        next(&record)
    };
    let during_removal = |stopped| during(ActiveOperation::Removal(removal_state(stopped)));
    let since = Time(0);
    let during_shutdown = |wanted| during(ActiveOperation::Shutdown(Shutdown::new(wanted, since)));
    let rotating = |stage, other: Option<Address>| {
        let rotation = EndpointRotation {
            stage,
            previous: other,
            ..repair_rotation(&plain)
        };
        during(ActiveOperation::EndpointRotation(rotation))
    };
    let other = Some(Address::default());
    for (next, expected) in [
        (next(&plain), None),
        (during_removal(false), None),
        (rotating(EndpointRotationStage::Switch, None), None),
        (during_removal(true), Some("quorate node remove n3")),
        (
            rotating(EndpointRotationStage::Switch, other.clone()),
            Some("quorate endpoint rollback --cluster c"),
        ),
        (
            rotating(EndpointRotationStage::Drop, other),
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
            during(ActiveOperation::Recovery(Recovery::default())),
            Some("quorate cluster recover c"),
        ),
        (
            during(ActiveOperation::Drill(Drill::default())),
            Some("quorate status c"),
        ),
    ] {
        assert_eq!(next.is_some(), expected.is_some(), "{next:?} {expected:?}");
        let next = next.unwrap_or_default();
        let expected = expected.unwrap_or_default();
        assert!(next.contains(expected), "{next:?} lacks {expected:?}");
    }
}
