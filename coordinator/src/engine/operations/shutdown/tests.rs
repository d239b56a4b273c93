//! Tests stopping and starting a cluster against fake nodes, in virtual time.

use crate::engine::agents::AgentEvent;
use crate::engine::api::Engine;
use crate::engine::testing::World;
use crate::engine::tests::{Cluster, apply, bootstrap, converge, done, file, start};
use crate::store::Store;
use quorate_planner::operations::shutdown::BOOT_DEADLINE_MS;
use quorate_proto::v1::*;
use std::sync::Arc;
use std::time::Duration;

const CALLER: &str = "admin/test";
/// Long enough for the engine to notice a silent agent.
const DETECTION_TIME: Duration = Duration::from_secs(60);

async fn formed() -> Cluster {
    bootstrap(World::new(&["n1", "n2", "n3", "lb"]), file(3, true)).await
}

fn power_request(on: bool) -> PowerRequest {
    PowerRequest {
        cluster: "c".into(),
        on,
        ..PowerRequest::default()
    }
}

async fn set(engine: &Engine, on: bool) -> String {
    let answer = engine
        .set_power(CALLER, power_request(on))
        .await
        .expect("accepted");
    answer.operation
}

async fn health(engine: &Engine) -> String {
    let status = engine.status(CALLER, StatusRequest::default()).await;
    status.expect("a status").clusters[0].health.clone()
}

fn orders(world: &World, kind: &str) -> Vec<String> {
    let state = world.state();
    let of = state.done.iter().filter(|it| it.1 == kind);
    of.map(|it| it.0.clone()).collect()
}

fn running_nodes(world: &World) -> Vec<String> {
    let state = world.state();
    let running_nodes = state.nodes.iter().filter(|(_, it)| {
        it.etcd.runs()
            || it
                .balancer
                .as_ref()
                .is_some_and(|balancer| balancer.running)
    });
    running_nodes.map(|(name, _)| name.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_cluster_stops_in_order_stays_stopped_and_starts() {
    let (world, _store, engine) = formed().await;
    let plan = engine
        .plan_power(CALLER, power_request(false))
        .await
        .expect("a plan");
    let stages: Vec<Vec<String>> = plan
        .stages
        .iter()
        .map(|stage| stage.steps.iter().map(|it| it.node.clone()).collect())
        .collect();
    assert_eq!(stages, [["lb"], ["n3"], ["n2"], ["n1"]]);
    let operation = set(&engine, false).await;
    done(&engine, &operation).await;
    assert_eq!(orders(&world, "take-snapshot").len(), 2);
    assert_eq!(orders(&world, "stop-node"), ["lb", "n3", "n2", "n1"]);
    assert_eq!(running_nodes(&world), Vec::<String>::new());
    assert_eq!(health(&engine).await, "stopped");
    let power = |on| world.state().nodes.get_mut("n3").expect("n3").alive = on;
    power(false);
    assert_eq!(health(&engine).await, "stopped", "and switched off");
    power(true);

    // A stopped cluster gets no orders and refuses other requests.
    let before = world.state().done.len();
    tokio::time::sleep(Duration::from_secs(3_600)).await;
    assert_eq!(world.state().done.len(), before);
    let refused = apply(&engine, file(3, true)).await.expect_err("stopped");
    assert_eq!(refused.code, "refused-stopped", "{refused}");
    let removal = RemovalRequest {
        node: "n3".into(),
        ..RemovalRequest::default()
    };
    let plan = engine.plan_removal(CALLER, removal).await.expect("a plan");
    assert_eq!(plan.refusals[0].code, "refused-stopped", "{plan:?}");
    let again = engine
        .set_power(CALLER, power_request(false))
        .await
        .expect("accepted");
    assert!(again.nothing_to_do);

    let operation = set(&engine, true).await;
    done(&engine, &operation).await;
    let started = orders(&world, "start-node");
    assert_eq!(started.len(), 4, "{started:?}");
    assert_eq!(started[3], "lb", "before its members: {started:?}");
    tokio::time::sleep(DETECTION_TIME).await;
    assert_eq!(health(&engine).await, "healthy");
    let again = engine
        .set_power(CALLER, power_request(true))
        .await
        .expect("accepted");
    assert!(again.nothing_to_do);
}

/// The coordinator is killed during the stop and during the start, and resumes each after a restart.
#[tokio::test(start_paused = true)]
async fn stop_and_start_resume_after_a_coordinator_restart() {
    for ms in [200, 500, 900, 1_700] {
        let (world, store, engine) = formed().await;
        let mut engine = engine;
        for on in [false, true] {
            let operation = set(&engine, on).await;
            tokio::time::sleep(Duration::from_millis(ms)).await;
            engine.stop();
            engine = start(&world, &store);
            let events = world.state().events.clone().expect("events");
            for node in ["n1", "n2", "n3", "lb"] {
                let back = AgentEvent::Connected(node.to_owned(), Default::default());
                events.send(back).await.expect("a router");
            }
            done(&engine, &operation).await;
            let all = if on { 4 } else { 0 };
            assert_eq!(
                running_nodes(&world).len(),
                all,
                "killed after {ms} ms, on: {on}"
            );
        }
    }
}

/// A machine that was powered off is stopped or started to match the cluster when it returns.
#[tokio::test(start_paused = true)]
async fn a_returning_node_follows_the_state_of_the_cluster() {
    let (world, _store, engine) = formed().await;
    let alive = |name: &str, alive: bool| {
        world.state().nodes.get_mut(name).expect("node").alive = alive;
    };
    alive("n3", false);
    tokio::time::sleep(DETECTION_TIME).await;
    let operation = set(&engine, false).await;
    done(&engine, &operation).await;
    assert_eq!(orders(&world, "stop-node"), ["lb", "n2", "n1"]);
    // n3 boots with its services running.
    alive("n3", true);
    tokio::time::sleep(DETECTION_TIME).await;
    assert_eq!(orders(&world, "stop-node"), ["lb", "n2", "n1", "n3"]);
    assert_eq!(running_nodes(&world), Vec::<String>::new());

    // The start completes without n3 after the boot deadline, and n3 is started when it returns.
    alive("n3", false);
    tokio::time::sleep(DETECTION_TIME).await;
    let operation = set(&engine, true).await;
    tokio::time::sleep(Duration::from_millis(BOOT_DEADLINE_MS)).await;
    done(&engine, &operation).await;
    assert_eq!(running_nodes(&world), ["lb", "n1", "n2"]);
    alive("n3", true);
    tokio::time::sleep(DETECTION_TIME).await;
    assert_eq!(running_nodes(&world), ["lb", "n1", "n2", "n3"]);
    assert_eq!(health(&engine).await, "healthy");
}

#[tokio::test(start_paused = true)]
async fn a_failed_snapshot_stops_nothing() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("take-snapshot");
    let refused = engine.set_power(CALLER, power_request(false)).await;
    assert_eq!(refused.expect_err("refused").code, "refused-no-snapshot");
    assert_eq!(running_nodes(&world).len(), 4);
    let request = PowerRequest {
        without_snapshot: true,
        ..power_request(false)
    };
    let answer = engine.set_power(CALLER, request).await.expect("accepted");
    done(&engine, &answer.operation).await;
    assert_eq!(running_nodes(&world), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_failed_storage_check_stops_nothing() {
    let world = World::new(&["n1", "n2", "n3", "lb"]);
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    let text = file(3, true) + "storage: {check: {command: [/usr/local/sbin/storage-ok]}}\n";
    converge(&engine, text).await;
    world.state().storage = Some("1 of 3 copies".to_owned());
    let refused = engine
        .set_power(CALLER, power_request(false))
        .await
        .expect_err("refused");
    assert_eq!(refused.code, "refused-storage", "{refused}");
    assert!(refused.what.contains("1 of 3 copies"), "{refused}");
    assert_eq!(running_nodes(&world).len(), 4);
    world.state().storage = None;
    let operation = set(&engine, false).await;
    done(&engine, &operation).await;
    assert_eq!(running_nodes(&world), Vec::<String>::new());
}
