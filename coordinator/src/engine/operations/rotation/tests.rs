//! Tests rotations against fake nodes, in virtual time.

use crate::engine::agents::AgentEvent;
use crate::engine::api::Engine;
use crate::engine::testing::World;
use crate::engine::tests::{Cluster, apply, bootstrap, done, end, etcd_nodes, start};
use crate::store::Store;
use quorate_proto::v1::*;
use std::sync::Arc;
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
const NEW: &str = "10.0.0.99";
const WHO: &str = "admin/test";
const TICK: Duration = Duration::from_millis(20);

fn file() -> String {
    let nodes = etcd_nodes(["n1", "n2", "n3"]);
    let lb = format!("  - {{name: lb, address: {NEW}, roles: [load-balancer]}}\n");
    format!(
        "name: c\ndistribution: etcd\nendpoint: {OLD}:2379\nloadBalancer: {{mode: managed}}\nnodes:\n{nodes}{lb}"
    )
}

async fn formed() -> Cluster {
    bootstrap(World::new(&["n1", "n2", "n3", "lb"]), file()).await
}

fn to_new(soak_seconds: u32) -> RotateEndpointRequest {
    RotateEndpointRequest {
        cluster: "c".into(),
        to: Some(Endpoint {
            host: NEW.into(),
            port: 0,
        }),
        soak_seconds,
        ..RotateEndpointRequest::default()
    }
}

async fn show(engine: &Engine) -> ShowEndpointResponse {
    let request = ShowEndpointRequest {
        cluster: "c".into(),
    };
    engine
        .show_endpoint(WHO, request)
        .await
        .expect("the endpoint")
}

async fn rotate(engine: &Engine, soak: u32) -> String {
    let begun = engine.rotate_endpoint(WHO, to_new(soak)).await;
    begun.expect("begun").operation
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

fn serving(world: &World, node: &str) -> Vec<String> {
    world.state().nodes[node].serving.iter().cloned().collect()
}

fn assert_at(world: &World, endpoint: &ShowEndpointResponse, current: &str, dropped: &str) {
    let host = endpoint.endpoint.as_ref().map(|it| it.host.as_str());
    assert_eq!(host, Some(current));
    assert!(endpoint.rotation.is_none(), "{endpoint:#?}");
    for node in ["n1", "n2", "n3"] {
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
    let operation = rotate(&engine, 5).await;
    until_stage(&engine, "soak").await;
    for node in ["n1", "n2", "n3"] {
        let names = serving(&world, node);
        assert!(names.contains(&OLD.to_owned()) && names.contains(&NEW.to_owned()));
    }
    let refused = apply(&engine, file()).await.expect_err("joins wait");
    assert_eq!(refused.code, "refused-busy");
    done(&engine, &operation).await;
    assert_at(&world, &show(&engine).await, NEW, OLD);
    let state = world.state();
    let orders: Vec<&str> = state.done[before..]
        .iter()
        .map(|(_, kind)| kind.as_str())
        .collect();
    let probes: Vec<usize> = (0..orders.len())
        .filter(|at| orders[*at] == "probe-endpoint")
        .collect();
    let sets: Vec<usize> = (0..orders.len())
        .filter(|at| orders[*at] == "set-serving-names")
        .collect();
    assert_eq!(
        (probes.len(), sets.len()),
        (3, 6 - 1),
        "n1 keeps its own name: {orders:?}"
    );
    assert!(sets[2] < probes[0] && probes[2] < sets[3], "{orders:?}");
}

async fn connected(world: &World, nodes: &[&str]) {
    let events = world.state().events.clone().expect("events");
    for node in nodes {
        let event = AgentEvent::Connected((*node).to_owned(), Default::default());
        events.send(event).await.expect("engine");
    }
}

/// Restarts the engine on the same store, and reconnects `nodes`.
async fn restarted(
    world: &Arc<World>,
    store: &Arc<Store>,
    engine: &Engine,
    nodes: &[&str],
) -> Arc<Engine> {
    engine.stop();
    let engine = start(world, store);
    connected(world, nodes).await;
    engine
}

/// Kills the engine after each order in turn, and restarts it on the same store.
#[tokio::test(start_paused = true)]
async fn the_rotation_finishes_after_an_engine_restart() {
    for kill_after in 1..10 {
        let (world, store, engine) = formed().await;
        let before = world.state().done.len();
        let operation = rotate(&engine, 1).await;
        while world.state().done.len() < before + kill_after
            && show(&engine).await.rotation.is_some()
        {
            tokio::time::sleep(TICK).await;
        }
        let engine = restarted(&world, &store, &engine, &["n1", "n2", "n3", "lb"]).await;
        let record = end(&engine, &operation).await;
        assert_eq!(
            record.state.as_str(),
            "done",
            "{kill_after}: {:?}",
            record.problem
        );
        assert_at(&world, &show(&engine).await, NEW, OLD);
        engine.stop();
    }
}

fn pools_changed(world: &World) -> usize {
    let state = world.state();
    let done = state.done.iter();
    done.filter(|(_, kind)| kind == "configure-load-balancer")
        .count()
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
        let mute = |muted| world.state().nodes.get_mut("n1").expect("n1").muted = muted;
        mute(true);
        let engine = restarted(&world, &store, &engine, &["n2", "n3", "lb"]).await;
        tokio::time::sleep(Duration::from_secs(25)).await;
        mute(false);
        connected(&world, &["n1"]).await;
        done(&engine, &operation).await;
        assert_at(&world, &show(&engine).await, NEW, OLD);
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
        let request = RollBackEndpointRequest {
            cluster: "c".into(),
        };
        let begun = engine
            .roll_back_endpoint(WHO, request)
            .await
            .expect("begun");
        let record = end(&engine, &begun.operation).await;
        assert_eq!(
            record.state.as_str(),
            "done",
            "{stage}: {:?}",
            record.problem
        );
        let status = show(&engine).await;
        assert_eq!(
            status.endpoint.as_ref().map(|it| it.host.as_str()),
            Some(OLD)
        );
        for node in ["n1", "n2", "n3"] {
            let names = serving(&world, node);
            assert!(
                names.contains(&OLD.to_owned()) && !names.contains(&NEW.to_owned()),
                "{stage} {node}: {names:?}"
            );
        }
        let operations = engine
            .list_operations(WHO, ListOperationsRequest::default())
            .await
            .expect("listed");
        let running = operations
            .operations
            .iter()
            .find(|it| it.state == "running");
        assert!(running.is_none(), "{running:?}");
        // The load balancer, which is now unused, is not reconfigured.
        let before = pools_changed(&world);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(pools_changed(&world), before, "{stage}");
        engine.stop();
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_node_blocks_only_the_drop() {
    let (world, _store, engine) = formed().await;
    world.state().nodes.get_mut("n3").expect("n3").alive = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let operation = rotate(&engine, 1).await;
    until_stage(&engine, "soak").await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let status = show(&engine).await.rotation.expect("it waits for n3");
    assert_eq!(
        (status.stage.as_str(), &status.behind[..]),
        ("soak", &["n3".to_owned()][..])
    );
    assert!(!serving(&world, "n3").contains(&NEW.to_owned()));
    // The node returns and is updated, and the drop follows.
    world.state().nodes.get_mut("n3").expect("n3").alive = true;
    done(&engine, &operation).await;
    assert_at(&world, &show(&engine).await, NEW, OLD);
}

#[tokio::test(start_paused = true)]
async fn without_absent_skips_unreachable_nodes_and_updates_them_later() {
    let (world, _store, engine) = formed().await;
    world.state().nodes.get_mut("n3").expect("n3").alive = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
    rotate(&engine, 600).await;
    until_stage(&engine, "soak").await;
    let request = DropEndpointRequest {
        cluster: "c".into(),
        without_absent: true,
    };
    let begun = engine.drop_endpoint(WHO, request).await.expect("accepted");
    done(&engine, &begun.operation).await;
    let in_pool = |world: &World| {
        let view = world.state().nodes["lb"]
            .balancer
            .clone()
            .unwrap_or_default();
        view.backends.iter().any(|it| it.name == "n3")
    };
    assert!(
        !in_pool(&world),
        "a node without the new SAN must not be a backend"
    );
    world.state().nodes.get_mut("n3").expect("n3").alive = true;
    let updated = async {
        let names = || serving(&world, "n3");
        let has = |name: &str| names().iter().any(|it| it == name);
        while !has(NEW) || has(OLD) || !in_pool(&world) {
            tokio::time::sleep(TICK).await;
        }
    };
    let updated = tokio::time::timeout(Duration::from_secs(120), updated).await;
    assert!(
        updated.is_ok(),
        "{:?} {:#?}",
        serving(&world, "n3"),
        show(&engine).await
    );
}

#[tokio::test(start_paused = true)]
async fn the_old_address_is_kept_while_clients_use_it() {
    let (world, _store, engine) = formed().await;
    world.state().nodes.get_mut("n2").expect("n2").dials = 3;
    let operation = rotate(&engine, 2).await;
    until_stage(&engine, "soak").await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let status = show(&engine).await.rotation.expect("still in progress");
    assert_eq!(status.stage, "soak");
    world.state().nodes.get_mut("n2").expect("n2").dials = 0;
    done(&engine, &operation).await;
    assert_at(&world, &show(&engine).await, NEW, OLD);
}

fn renewals(world: &World) -> Vec<String> {
    let state = world.state();
    let done = state.done.iter();
    let renewed = done.filter(|(_, kind)| kind == "renew-certificates");
    renewed.map(|(node, _)| node.clone()).collect()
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
    let to = |host: &str, port: u32| RotateEndpointRequest {
        to: Some(Endpoint {
            host: host.into(),
            port,
        }),
        ..to_new(0)
    };
    for (request, code) in [
        (to("not a host", 0), "invalid-endpoint"),
        (to("127.0.0.1", 0), "invalid-endpoint"),
        (to(NEW, 70_000), "invalid-endpoint"),
        (to(NEW, 8080), "refused-port"),
        (
            RotateEndpointRequest {
                soak_seconds: u32::MAX,
                ..to_new(0)
            },
            "invalid-soak",
        ),
    ] {
        let refused = engine
            .rotate_endpoint(WHO, request.clone())
            .await
            .expect_err(code);
        assert_eq!(refused.code, code, "{request:?}");
    }
    let plan = engine.plan_rotation(WHO, to_new(0)).await.expect("a plan");
    assert!(!warns_of_health_check(&plan), "{plan:?}");
    let stale = RotateEndpointRequest {
        expected_revision: plan.revision + 1,
        ..to_new(0)
    };
    let refused = engine.rotate_endpoint(WHO, stale).await.expect_err("stale");
    assert_eq!(refused.code, "refused-conflict");
    world.state().nodes.get_mut("lb").expect("lb").alive = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let refused = engine
        .rotate_endpoint(WHO, to_new(0))
        .await
        .expect_err("no load balancer");
    assert_eq!(refused.code, "refused-load-balancer");
    let unchanged = engine
        .rotate_endpoint(WHO, to(OLD, 2379))
        .await
        .expect("the current endpoint");
    assert!(unchanged.nothing_to_do);
    assert_eq!(world.state().done.len(), before, "no order was sent");
}
