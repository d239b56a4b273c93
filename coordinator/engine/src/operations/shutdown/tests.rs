//! Tests stopping and starting a cluster against fake nodes, in virtual time.

use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_planner::operations::shutdown::BOOT_DEADLINE_MS;
use quorate_proto::v1::*;
use std::time::Duration;

/// Long enough for the engine to notice a silent agent.
const DETECTION_TIME: Duration = Duration::from_secs(60);

async fn formed() -> Cluster {
    bootstrap(World::new(&["n1", "n2", "n3", "lb"]), file(3, true)).await
}

async fn request_power(engine: &Engine, on: bool) -> Result<ApplyResponse, Problem> {
    engine.set_power(WHO, power_request(on)).await
}

async fn set(engine: &Engine, on: bool) -> String {
    request_power(engine, on).await.expect("accepted").operation
}

/// Starts or stops the cluster, and waits until that has succeeded.
async fn switch(engine: &Engine, on: bool) {
    done(engine, &set(engine, on).await).await;
}

async fn health(engine: &Engine) -> String {
    status(engine).await.health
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
    let plan = accepted(engine.plan_power(WHO, power_request(false))).await;
    let stages: Vec<Vec<String>> = plan
        .stages
        .iter()
        .map(|stage| stage.steps.iter().map(|it| it.node.clone()).collect())
        .collect();
    assert_eq!(stages, [["lb"], ["n3"], ["n2"], ["n1"]]);
    switch(&engine, false).await;
    assert_eq!(recipients(&world, "take-snapshot").len(), 2);
    assert_eq!(recipients(&world, "stop-node"), ["lb", "n3", "n2", "n1"]);
    assert_eq!(running_nodes(&world), Vec::<String>::new());
    assert_eq!(health(&engine).await, "stopped");
    set_alive(&world, &["n3"], false);
    assert_eq!(health(&engine).await, "stopped", "and switched off");
    set_alive(&world, &["n3"], true);

    // A stopped cluster gets no orders and refuses other requests.
    let before = world.state().done.len();
    sleep_secs(3_600).await;
    assert_eq!(world.state().done.len(), before);
    assert_code(apply(&engine, file(3, true)).await, "refused-stopped");
    let refusal = refused_removal(&engine, removal("n3")).await;
    assert_eq!(refusal.code, "refused-stopped", "{refusal}");
    let again = request_power(&engine, false).await.expect("accepted");
    assert!(again.nothing_to_do);

    switch(&engine, true).await;
    let started = recipients(&world, "start-node");
    assert_eq!(started.len(), 4, "{started:?}");
    assert_eq!(started[3], "lb", "before its members: {started:?}");
    tokio::time::sleep(DETECTION_TIME).await;
    assert_eq!(health(&engine).await, "healthy");
    let again = request_power(&engine, true).await.expect("accepted");
    assert!(again.nothing_to_do);
}

/// The coordinator is killed during the stop and during the start, and resumes each after a restart.
#[tokio::test(start_paused = true)]
async fn stop_and_start_resume_after_a_coordinator_restart() {
    for ms in [200, 500, 900, 1_700] {
        let (world, store, mut engine) = formed().await;
        for on in [false, true] {
            let operation = set(&engine, on).await;
            sleep_ms(ms).await;
            engine = restart(&world, &store, &engine, &["n1", "n2", "n3", "lb"]).await;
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
    power_off(&world, &["n3"]).await;
    switch(&engine, false).await;
    assert_eq!(recipients(&world, "stop-node"), ["lb", "n2", "n1"]);
    // n3 boots with its services running.
    set_alive(&world, &["n3"], true);
    tokio::time::sleep(DETECTION_TIME).await;
    assert_eq!(recipients(&world, "stop-node"), ["lb", "n2", "n1", "n3"]);
    assert_eq!(running_nodes(&world), Vec::<String>::new());

    // The start completes without n3 after the boot deadline, and n3 is started when it returns.
    power_off(&world, &["n3"]).await;
    let operation = set(&engine, true).await;
    sleep_ms(BOOT_DEADLINE_MS).await;
    done(&engine, &operation).await;
    assert_eq!(running_nodes(&world), ["lb", "n1", "n2"]);
    set_alive(&world, &["n3"], true);
    tokio::time::sleep(DETECTION_TIME).await;
    assert_eq!(running_nodes(&world), ["lb", "n1", "n2", "n3"]);
    assert_eq!(health(&engine).await, "healthy");
}

#[tokio::test(start_paused = true)]
async fn a_failed_snapshot_stops_nothing() {
    let (world, _store, engine) = formed().await;
    world.state().refused.insert("take-snapshot");
    let refused = request_power(&engine, false).await;
    assert_code(refused, "refused-no-snapshot");
    assert_eq!(running_nodes(&world).len(), 4);
    let request = PowerRequest {
        without_snapshot: true,
        ..power_request(false)
    };
    succeeds(&engine, engine.set_power(WHO, request)).await;
    assert_eq!(running_nodes(&world), Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn a_failed_storage_check_stops_nothing() {
    let (world, _, engine) = unformed(&["n1", "n2", "n3", "lb"]);
    let text = file(3, true) + "storage: {check: {command: [/usr/local/sbin/storage-ok]}}\n";
    converge(&engine, text).await;
    world.state().storage = Some("1 of 3 copies".to_owned());
    let refused = request_power(&engine, false).await.expect_err("refused");
    assert_eq!(refused.code, "refused-storage", "{refused}");
    assert!(refused.what.contains("1 of 3 copies"), "{refused}");
    assert_eq!(running_nodes(&world).len(), 4);
    world.state().storage = None;
    switch(&engine, false).await;
    assert_eq!(running_nodes(&world), Vec::<String>::new());
}
