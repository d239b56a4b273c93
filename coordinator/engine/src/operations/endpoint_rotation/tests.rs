//! Tests rotations against fake nodes, in virtual time.

use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_proto::v1::*;
use std::time::Duration;

mod certificates;
mod cluster_files;
mod failures;
mod kubernetes;
mod ports;
mod probes;
mod status;
mod unreachable;

const OLD: &str = "10.0.0.1";
/// The address of the load balancer.
const NEW: &str = "10.0.0.99";
const TICK: Duration = Duration::from_millis(20);

fn file() -> String {
    format!("endpoint: {OLD}:2379\n{}", crate::tests::file(3, true))
}

async fn formed() -> Cluster {
    bootstrap(World::new(&["n1", "n2", "n3", "lb"]), file()).await
}

fn to_new(soak_seconds: u32) -> RotateEndpointRequest {
    RotateEndpointRequest {
        soak_seconds,
        ..rotation_to(NEW, 0)
    }
}

fn set_names(add: &[&str], drop: &[&str]) -> SetNamesRequest {
    SetNamesRequest {
        cluster: "c".into(),
        add: owned(add),
        drop: owned(drop),
    }
}

/// Changes the SANs, and waits until that has succeeded.
async fn change_names(engine: &Engine, request: SetNamesRequest) {
    succeeds(engine, engine.set_names(WHO, request)).await;
}

async fn show(engine: &Engine) -> ShowEndpointResponse {
    let request = ShowEndpointRequest {
        cluster: "c".into(),
    };
    accepted(engine.show_endpoint(WHO, request)).await
}

async fn rotate(engine: &Engine, soak: u32) -> String {
    let begun = engine.rotate_endpoint(WHO, to_new(soak)).await;
    begun.expect("begun").operation
}

async fn roll_back(engine: &Engine) -> String {
    let request = RollBackEndpointRequest {
        cluster: "c".into(),
    };
    let begun = engine.roll_back_endpoint(WHO, request).await;
    begun.expect("begun").operation
}

/// Drops the old address without the unreachable nodes, and waits until that has succeeded.
async fn drop_without_absent(engine: &Engine) {
    let request = DropEndpointRequest {
        cluster: "c".into(),
        without_absent: true,
    };
    succeeds(engine, engine.drop_endpoint(WHO, request)).await;
}

/// Waits until this many orders have run in total, or the rotation has ended.
async fn until_orders(world: &World, engine: &Engine, total: usize) {
    let is_rotating = || cluster_record(engine).active.endpoint_rotation().is_some();
    while world.state().done.len() < total && is_rotating() {
        tokio::time::sleep(5 * TICK).await;
    }
}

/// Waits until the rotation has entered the stage, or has ended.
async fn until_stage(engine: &Engine, stage: &str) {
    let reached = async {
        while show(engine)
            .await
            .rotation
            .is_some_and(|it| it.stage != stage)
        {
            tokio::time::sleep(TICK).await;
        }
    };
    let waited = tokio::time::timeout(Duration::from_secs(120), reached).await;
    assert!(waited.is_ok(), "{stage}: {:#?}", show(engine).await);
}

/// Starts a rotation, and waits until it soaks.
async fn soaking(engine: &Engine, soak: u32) -> String {
    let operation = rotate(engine, soak).await;
    until_stage(engine, "soak").await;
    operation
}

fn serving(world: &World, node: &str) -> Vec<String> {
    world.state().nodes[node].serving.iter().cloned().collect()
}

fn serves(world: &World, node: &str, name: &str) -> bool {
    serving(world, node).iter().any(|it| it == name)
}

async fn assert_at(world: &World, engine: &Engine, current: &str, dropped: &str) {
    let endpoint = show(engine).await;
    let host = endpoint.endpoint.as_ref().map(|it| it.host.as_str());
    assert_eq!(host, Some(current));
    assert!(endpoint.rotation.is_none(), "{endpoint:#?}");
    for node in THREE {
        let names = serving(world, node);
        assert!(names.iter().any(|it| it == current), "{node}: {names:?}");
        let own = node == "n1" && dropped == OLD;
        assert_eq!(
            names.iter().any(|it| it == dropped),
            own,
            "{node}: {names:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn moves_to_the_load_balancer_and_drops_the_old_name_last() {
    let (world, _store, engine) = formed().await;
    let before = world.state().done.len();
    let operation = soaking(&engine, 5).await;
    for node in THREE {
        assert!(serves(&world, node, OLD) && serves(&world, node, NEW));
    }
    assert_code(apply(&engine, file()).await, "refused-busy");
    done(&engine, &operation).await;
    assert_at(&world, &engine, NEW, OLD).await;
    let orders = orders_since(&world, before);
    let positions = |kind: &str| -> Vec<usize> {
        let all = 0..orders.len();
        all.filter(|at| orders[*at].starts_with(kind)).collect()
    };
    let probes = positions("probe-endpoint ");
    let sets = positions("set-serving-names ");
    assert_eq!(
        (probes.len(), sets.len()),
        (3, 6 - 1),
        "n1 keeps its own name: {orders:?}"
    );
    assert!(sets[2] < probes[0] && probes[2] < sets[3], "{orders:?}");
}

fn pools_changed(world: &World) -> usize {
    count_orders(world, "configure-load-balancer")
}

/// Agents reconnect to a restarted coordinator one by one. A node that has not reconnected yet does not count as unreachable.
#[tokio::test(start_paused = true)]
async fn a_restart_removes_no_backend_from_the_load_balancers() {
    for kill_after in [1, 3, 4, 7] {
        let (world, store, engine) = formed().await;
        let before = world.state().done.len();
        let pools = pools_changed(&world);
        let operation = rotate(&engine, 1).await;
        while world.state().done.len() < before + kill_after {
            tokio::time::sleep(TICK).await;
        }
        let mute = |muted| edit_node(&world, "n1", |it| it.muted = muted);
        mute(true);
        let engine = restart(&world, &store, &engine, &["n2", "n3", "lb"]).await;
        sleep_secs(25).await;
        mute(false);
        reconnect(&world, &["n1"]).await;
        done(&engine, &operation).await;
        assert_at(&world, &engine, NEW, OLD).await;
        assert_eq!(pools_changed(&world), pools, "killed after {kill_after}");
        engine.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn rolls_back_from_every_stage_before_the_drop() {
    // An etcd cluster has no steps in the switch stage, so that stage cannot be observed.
    for stage in ["accept", "soak"] {
        let (world, _store, engine) = formed().await;
        rotate(&engine, 60).await;
        until_stage(&engine, stage).await;
        let rollback = roll_back(&engine).await;
        done_in_case(&engine, &rollback, stage).await;
        assert_at(&world, &engine, OLD, NEW).await;
        let operations = list_operations(&engine).await;
        let running = operations.iter().find(|it| it.state == "running");
        assert!(running.is_none(), "{running:?}");
        // The load balancer, which is now unused, is not reconfigured.
        let before = pools_changed(&world);
        sleep_secs(60).await;
        assert_eq!(pools_changed(&world), before, "{stage}");
        engine.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_node_blocks_only_the_drop() {
    let (world, _store, engine) = formed().await;
    power_off(&world, &["n3"]).await;
    let operation = soaking(&engine, 1).await;
    sleep_secs(30).await;
    let status = show(&engine).await.rotation.expect("it waits for n3");
    assert_eq!(
        (status.stage.as_str(), &status.behind[..]),
        ("soak", &["n3".to_owned()][..])
    );
    assert!(!serves(&world, "n3", NEW));
    // The node returns and is updated, and the drop follows.
    set_alive(&world, &["n3"], true);
    done(&engine, &operation).await;
    assert_at(&world, &engine, NEW, OLD).await;
}

#[tokio::test(start_paused = true)]
async fn without_absent_skips_unreachable_nodes_and_updates_them_later() {
    let (world, _store, engine) = formed().await;
    power_off(&world, &["n3"]).await;
    soaking(&engine, 600).await;
    drop_without_absent(&engine).await;

    assert!(
        !in_pool(&world, "n3"),
        "a node without the new SAN must not be a backend"
    );
    set_alive(&world, &["n3"], true);
    let has = |name| serves(&world, "n3", name);
    sleep_secs(120).await;
    assert!(has(NEW) && !has(OLD), "{:#?}", show(&engine).await);
    assert!(in_pool(&world, "n3"));
}

#[tokio::test(start_paused = true)]
async fn the_old_address_is_kept_while_clients_use_it() {
    let (world, _store, engine) = formed().await;
    edit_node(&world, "n2", |it| it.dials = 3);
    let operation = soaking(&engine, 2).await;
    sleep_secs(60).await;
    let status = show(&engine).await.rotation.expect("still in progress");
    assert_eq!(status.stage, "soak");
    edit_node(&world, "n2", |it| it.dials = 0);
    done(&engine, &operation).await;
    assert_at(&world, &engine, NEW, OLD).await;
}

fn renewals(world: &World) -> Vec<String> {
    recipients(world, "renew-certificates")
}

#[tokio::test(start_paused = true)]
async fn invalid_rotations_are_refused_before_anything_changes() {
    let (world, _store, engine) = formed().await;
    let warns_of_health_check =
        |plan: &PlanRotationResponse| plan.warnings.iter().any(|it| it.contains("health check"));
    let external = RotateEndpointRequest {
        external: true,
        ..to_new(0)
    };
    let plan = engine.plan_rotation(WHO, external).await.expect("a plan");
    assert!(warns_of_health_check(&plan), "{plan:?}");
    let before = world.state().done.len();
    for (request, code) in [
        (rotation_to("not a host", 0), "invalid-endpoint"),
        (rotation_to("127.0.0.1", 0), "invalid-endpoint"),
        (rotation_to(NEW, 70_000), "invalid-endpoint"),
        (rotation_to(NEW, 8080), "refused-port"),
        (to_new(u32::MAX), "invalid-soak"),
    ] {
        let refused = engine.rotate_endpoint(WHO, request.clone()).await;
        assert_eq!(refused.expect_err(code).code, code, "{request:?}");
    }
    let plan = engine.plan_rotation(WHO, to_new(0)).await.expect("a plan");
    assert!(!warns_of_health_check(&plan), "{plan:?}");
    let stale = RotateEndpointRequest {
        expected_revision: plan.revision + 1,
        ..to_new(0)
    };
    assert_code(engine.rotate_endpoint(WHO, stale).await, "refused-conflict");
    power_off(&world, &["lb"]).await;
    let refused = engine.rotate_endpoint(WHO, to_new(0)).await;
    assert_code(refused, "refused-load-balancer");
    let unchanged = engine
        .rotate_endpoint(WHO, rotation_to(OLD, 2379))
        .await
        .expect("the current endpoint");
    assert!(unchanged.nothing_to_do);
    assert_eq!(world.state().done.len(), before, "no order was sent");
}
