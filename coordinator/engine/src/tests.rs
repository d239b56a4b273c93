//! Tests of whole operations against fake agents, in virtual time.

pub use crate::testing::harness::*;

use crate::agents::AgentEvent;
use crate::api::Engine;
use crate::shared::{Decide, Shared};
use crate::testing::World;
use quorate_planner::model::{NodeName, StepFailure, StepKind, Time};
use quorate_planner::round;
use quorate_proto::v1::{ApplyRequest, PlanRequest, Problem, StatusRequest};
use quorate_state::{ClusterRecord, OperationRecord};
use quorate_store::{Key, Store, Transaction};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

mod activities;
mod adopted;
mod coordinator_crashes;
mod coordinators;
mod crash_loops;
mod defaults;
mod external_etcd;
mod first_reports;
mod forged_results;
mod frontends;
mod high_availability;
mod history;
mod image_archives;
mod interrupted;
pub mod large_clusters;
mod multiple_clusters;
mod node_index;
mod packages;
mod panics;
mod power_loss;
mod repeated_bootstrap;
mod restores;
mod retention;
mod secrets;
mod services;
mod starting_over;
mod token_scope;
mod updates;
mod versions;
mod viewers;
mod volumes;

/// Simulates restoring a backup that contains `record`.
async fn restore(world: &World, store: &Store, record: &ClusterRecord) {
    let put = Transaction::new().put(Key::cluster(&record.name), record);
    store.commit(put).await.expect("written");
    let forgotten =
        quorate_setup::backup::discard_work_in_progress(store, world.now_ms()).expect("store");
    store.commit(forgotten.change).await.expect("written");
}

#[tokio::test(start_paused = true)]
async fn creates_three_members_and_grows_to_five() {
    let world = World::new(&["n1", "n2", "n3", "n4", "n5", "lb"]);
    let (world, _, engine) = bootstrap(world, file(3, true)).await;
    assert_eq!(voters(&world), THREE);

    let (none, nothing) = apply(&engine, file(3, true)).await.expect("again");
    assert!(
        nothing && none.is_empty(),
        "the same file again does nothing"
    );

    converge(&engine, file(5, true)).await;
    assert_eq!(voters(&world), ["n1", "n2", "n3", "n4", "n5"]);
    assert_eq!(world.state().worst_in_flight, 1, "one learner at a time");
    let cluster = status(&engine).await;
    assert_eq!(cluster.health, "healthy", "{cluster:#?}");
    assert_eq!(cluster.etcd.map(|e| e.failure_tolerance), Some(2));
    assert_eq!(cluster.load_balancers[0].backends.len(), 5);
}

/// Latency makes a clock seem behind, so only the node itself can detect that case.
#[tokio::test(start_paused = true)]
async fn preflight_orders_include_how_far_the_clock_is_ahead() {
    let (world, _, engine) = unformed(&THREE);
    for (node, offset) in [("n1", 7_200_000), ("n2", -9_000)] {
        edit_node(&world, node, |it| it.clock_offset_ms = offset);
    }
    apply_and_wait(&engine, file(3, false)).await;
    let state = world.state();
    let reported = state.nodes.values().map(|node| node.reported_ahead_ms);
    assert_eq!(reported.collect::<Vec<_>>(), [7_200_000, 0, 0]);
}

/// A peer that may be booting is checked three times within half a minute.
#[tokio::test(start_paused = true)]
async fn a_briefly_unreachable_peer_does_not_fail_an_operation() {
    for (times, word) in [(2, "done"), (3, "failed")] {
        let (world, _, engine) = unformed(&THREE);
        edit_node(&world, "n2", |it| it.peer_away = times);
        let record = apply_and_wait(&engine, file(3, false)).await;
        assert_eq!(record.state.as_str(), word, "{times}: {:?}", record.problem);
        let cause = record.problem.unwrap_or_default().cause;
        assert_eq!(cause.contains("n9 is not reachable"), times == 3, "{cause}");
    }
}

/// The operator must act anyway, so all problems are reported before the third attempt.
#[tokio::test(start_paused = true)]
async fn a_permanent_preflight_failure_does_not_wait_for_retries() {
    let (world, _, engine) = unformed(&THREE);
    edit_node(&world, "n1", |it| it.unfit = true);
    edit_node(&world, "n2", |it| it.peer_away = 3);
    let cause = fail_to_converge(&engine, file(3, false)).await.cause;
    for part in ["port 2380 is in use", "n9 is not reachable"] {
        assert!(cause.contains(part), "no {part:?} in: {cause}");
    }
    assert!(
        world.state().nodes["n2"].peer_away > 0,
        "checked three times"
    );
}

/// Only the members can check that a new node accepts their connections.
#[tokio::test(start_paused = true)]
async fn members_check_the_ports_of_a_new_node() {
    for (times, word) in [(2, "done"), (3, "failed")] {
        let (world, _, engine) =
            bootstrap(World::new(&["n1", "n2", "n3", "n4"]), file(3, false)).await;
        edit_node(&world, "n2", |it| it.peer_away = times);
        let record = apply_and_wait(&engine, file(4, false)).await;
        assert_eq!(record.state.as_str(), word, "{times}: {:?}", record.problem);
        let cause = record.problem.unwrap_or_default().cause;
        let reported = cause.contains("from n2, n4 is not reachable");
        assert_eq!(reported, times == 3, "{cause}");
    }
}

/// The last nodes wait for more than half a minute before their etcd can start.
#[tokio::test(start_paused = true)]
async fn a_long_wait_for_the_membership_lock_does_not_abandon_a_join() {
    let names = ["n1", "n2", "n3", "n4", "n5", "n6", "n7"];
    let (world, _, engine) = unformed(&names);
    sleep_secs(60).await;
    let shown = plan_file(&engine, file(7, false)).await;
    let voters_shown: Vec<u32> = shown.quorum.iter().map(|effect| effect.voters).collect();
    assert_eq!(voters_shown, [1, 2, 3, 4, 5, 6, 7], "{shown:#?}");
    converge(&engine, file(7, false)).await;
    assert_eq!(voters(&world), names);
    assert_no_join_abandoned(&world);
}

#[tokio::test(start_paused = true)]
async fn a_joiner_that_dies_leaves_nothing_and_joins_when_it_is_back() {
    let (world, _, engine) = unformed(&THREE);
    edit_node(&world, "n2", |it| it.dies_at = Some("start-member"));
    let operation = begin_apply(&engine, file(3, false)).await;
    let has_learner = || world.state().members().iter().any(|m| m.learner);
    let tick = || sleep_ms(50);
    while !has_learner() || world.state().nodes["n2"].alive {
        tick().await;
    }
    let died = world.now_ms();
    while has_learner() {
        tick().await;
    }
    let gone_after_ms = world.now_ms() - died;
    assert!(gone_after_ms <= 15_000, "it stayed for {gone_after_ms} ms");

    // The other nodes join without it, and it joins when it returns.
    until("the others join without the dead one", || {
        voters(&world) == ["n1", "n3"]
    })
    .await;
    set_alive(&world, &["n2"], true);
    edit_node(&world, "n2", |it| it.etcd.stop());
    done(&engine, &operation).await;
    assert_eq!(voters(&world), THREE);
    let resets = recipients(&world, "reset");
    let resets = resets.iter().filter(|it| *it == "n2");
    assert_eq!(resets.count(), 1, "reset before it joined again");
}

#[tokio::test(start_paused = true)]
async fn a_failed_join_keeps_the_node_object_whose_pods_may_run() {
    let (world, _, engine) = bootstrap(World::new(&THREE), kubeadm_file(0, "")).await;
    {
        let mut state = world.state();
        let object = state.kubernetes.nodes.entry("n2".to_owned()).or_default();
        (object.node.name, object.pods) = ("n2".to_owned(), 1);
    }
    edit_node(&world, "n2", |node| node.dies_at = Some("start-member"));
    begin_apply(&engine, three_control_planes()).await;
    until("the join is abandoned", || {
        count_orders(&world, "remove-member") > 0
    })
    .await;
    sleep_secs(60).await;
    assert_eq!(count_orders(&world, "delete-node"), 0);
}

/// The engine is killed after each order in turn, and restarted on the same store.
#[tokio::test(start_paused = true)]
async fn a_killed_engine_resumes_from_the_store() {
    for kill_after in 1..22 {
        let (world, store, engine) = unformed(&THREE);
        let operation = begin_apply(&engine, file(3, false)).await;
        while world.state().done.len() < kill_after && !has_finished(&engine, &operation) {
            sleep_ms(20).await;
        }
        let engine = restart(&world, &store, &engine, &THREE).await;
        let case = format!("killed after {kill_after}");
        done_in_case(&engine, &operation, &case).await;
        assert_eq!(voters(&world), THREE, "{case}");
        assert_eq!(world.state().worst_in_flight, 1);
        engine.stop();
    }
}

/// The clock was hours ahead before the restart.
#[tokio::test(start_paused = true)]
async fn a_stored_backoff_is_capped_after_a_restart() {
    let (world, store, engine) = unformed(&["n1"]);
    let operation = begin_apply(&engine, file(1, false)).await;
    engine.stop();
    let mut record = operation_record(&engine, &operation);
    record.failures = vec![StepFailure {
        subject: NodeName("n1".to_owned()),
        kind: StepKind::Bootstrap,
        attempts: 1,
        last_error: "no".to_owned(),
        retry_at: Time(world.now_ms() + 7_200_000),
        permanent: false,
    }];
    let put = Transaction::new().put(Key::operation(&operation), &record);
    store.commit(put).await.expect("written");
    let engine = start(&world, &store);
    reconnect(&world, &["n1"]).await;
    done(&engine, &operation).await;
}

#[tokio::test(start_paused = true)]
async fn refusals_name_the_numbers() {
    let (world, _, engine) = unformed(&THREE);
    set_alive(&world, &["n2"], false);
    let refused = apply(&engine, file(2, false))
        .await
        .expect_err("n2 is away");
    assert_eq!(refused.code, "refused-unreachable");
    let numbers = "2 voters need 2 healthy ones";
    assert!(refused.cause.contains(numbers), "{refused}");

    set_alive(&world, &["n2"], true);
    sleep_secs(1).await;
    apply_and_wait(&engine, file(3, false)).await;
    assert_code(apply(&engine, file(2, false)).await, "refused-omission");
    let names = file(3, false) + "certificateNames: [other]\n";
    let names = apply(&engine, names).await.expect_err("a name");
    let command = "quorate certificates set-names --cluster c --add other";
    assert!(names.next.contains(command), "{names}");
    assert_eq!(voters(&world).len(), 3);

    // The plan was made before another apply.
    let changed = file(3, false) + "snapshots: {every: never}\n";
    let stale = ApplyRequest {
        plan: Some(plan_request(changed)),
        expected_revision: 0,
    };
    let conflict = engine.apply(WHO, stale).await.expect_err("stale");
    assert_eq!(conflict.code, "refused-conflict");
}
