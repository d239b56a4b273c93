//! Tests drills against fake nodes, in virtual time.

use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_proto::v1::*;

const ALL: [&str; 4] = ["n1", "n2", "n3", "lb"];

async fn formed() -> Cluster {
    bootstrap(World::new(&ALL), file(3, true)).await
}

fn on(part: DrillPart, subject: &str) -> DrillRequest {
    DrillRequest {
        cluster: "c".into(),
        part: part as i32,
        subject: subject.into(),
        seconds: 30,
        ..DrillRequest::default()
    }
}

async fn start_drill(engine: &Engine, request: DrillRequest) -> String {
    let answer = engine.run_drill(WHO, request).await.expect("accepted");
    answer.operation
}

async fn refused(engine: &Engine, request: DrillRequest) -> Vec<String> {
    let plan = engine.plan_drill(WHO, request.clone()).await;
    let plan = plan.expect("a plan");
    let codes: Vec<String> = plan.refusals.iter().map(|it| it.code.clone()).collect();
    let begun = engine.run_drill(WHO, request).await;
    let refusal = begun.expect_err("refused as well");
    assert_eq!(Some(&refusal.code), codes.first());
    codes
}

/// Asserts that the drill has left the record, and that no node is still down.
fn assert_restored(world: &World, engine: &Engine, operation: &str) {
    let cluster = cluster_record(engine);
    assert!(cluster.active.drill().is_none() && cluster.operation.is_none());
    let down = world.state().nodes.values().filter(|it| it.down).count();
    assert_eq!(down, 0, "{:?}", operation_record(engine, operation));
}

#[tokio::test(start_paused = true)]
async fn the_leader_goes_down_while_another_measures() {
    let (world, _store, engine) = formed().await;
    let request = on(DrillPart::ControlPlane, "");
    let plan = engine.plan_drill(WHO, request.clone()).await.expect("plan");
    assert_eq!(
        (plan.subject.as_str(), plan.observer.as_str()),
        ("n1", "n2")
    );
    assert_eq!(plan.stages.len(), 3, "{plan:?}");
    let operation = start_drill(&engine, request).await;

    // Other operations are refused during the drill.
    assert_code(apply(&engine, file(3, true)).await, "refused-busy");
    let codes = refused(&engine, on(DrillPart::LoadBalancer, "lb")).await;
    assert_eq!(codes, ["refused-busy"]);

    let record = end(&engine, &operation).await;
    assert_eq!(record.state.as_str(), "done", "{:?}", record.problem);
    assert_eq!(record.measured.as_ref().map(|it| it.writes), Some(100));
    assert_restored(&world, &engine, &operation);
    let state = world.state();
    let of_drill = |kind: &str| ["measure", "take-down"].contains(&kind);
    let orders = state.done.iter().filter(|it| of_drill(&it.1));
    let orders: Vec<_> = orders.map(|it| (it.0.as_str(), it.1.as_str())).collect();
    assert_eq!(orders, [("n1", "take-down"), ("n2", "measure")]);
    assert!(
        state.measured_before_down,
        "n1 went down before the measurement started"
    );
}

#[tokio::test(start_paused = true)]
async fn a_network_drill_says_what_follows() {
    let (world, _store, engine) = formed().await;
    let request = on(DrillPart::Network, "n2");
    let plan = engine.plan_drill(WHO, request.clone()).await.expect("plan");
    assert_eq!(plan.part(), DrillPart::Network);
    assert_contains(&plan.warnings.join("; "), "connections to n2 hang");
    let operation = start_drill(&engine, request).await;
    done(&engine, &operation).await;
    assert_eq!(count_orders(&world, "take-down"), 1);
}

#[tokio::test(start_paused = true)]
async fn refuses_unsafe_drills() {
    let (world, _store, engine) = formed().await;
    let load_balancer = on(DrillPart::LoadBalancer, "");
    let codes = refused(&engine, load_balancer.clone()).await;
    assert_eq!(codes, ["refused-downtime"]);
    for (request, code) in [
        (on(DrillPart::ControlPlane, "lb"), "missing-node"),
        (on(DrillPart::Node, "n9"), "missing-node"),
        (on(DrillPart::Pod, "a/b"), "invalid-drill"),
        (on(DrillPart::Unspecified, ""), "invalid-drill"),
        (
            DrillRequest {
                seconds: 3_600,
                ..on(DrillPart::Node, "n1")
            },
            "invalid-drill",
        ),
    ] {
        assert_eq!(refused(&engine, request).await, [code]);
    }

    // The operator accepts the downtime.
    let accepted = DrillRequest {
        accept_downtime: true,
        ..load_balancer
    };
    let plan = engine.plan_drill(WHO, accepted.clone()).await;
    let warnings = plan.expect("a plan").warnings.join("; ");
    assert_contains(&warnings, "lb's own address");
    let operation = start_drill(&engine, accepted).await;
    done(&engine, &operation).await;

    // With one of three members down, a second one must not go down, even with --accept-downtime.
    power_off(&world, &["n3"]).await;
    let request = DrillRequest {
        accept_downtime: true,
        ..on(DrillPart::ControlPlane, "n2")
    };
    let codes = refused(&engine, request).await;
    assert_eq!(
        codes.first().map(String::as_str),
        Some("refused-quorum-loss")
    );
}

/// Whenever the coordinator is killed, the node comes back without it, and the restarted coordinator ends the drill.
#[tokio::test(start_paused = true)]
async fn ends_after_the_coordinator_is_killed() {
    for ms in [0, 200, 700, 2_500, 20_000, 33_000] {
        let (world, store, engine) = formed().await;
        let operation = start_drill(&engine, on(DrillPart::ControlPlane, "n1")).await;
        sleep_ms(ms).await;
        let engine = restart(&world, &store, &engine, &ALL).await;
        done_in_case(&engine, &operation, &format!("{ms} ms")).await;
        assert_restored(&world, &engine, &operation);
        let downs = count_orders(&world, "take-down");
        assert_eq!(downs, 1, "killed after {ms} ms");
    }
}

/// A drill fails if writes are lost or the measurement fails, and it still restores everything.
#[tokio::test(start_paused = true)]
async fn fails_when_writes_are_lost_or_the_measurement_fails() {
    let (world, _store, engine) = formed().await;
    world.state().lost = 3;
    let operation = start_drill(&engine, on(DrillPart::ControlPlane, "n1")).await;
    assert_eq!(ends(&engine, &operation, "failed").await.code, "drill-lost");
    assert_restored(&world, &engine, &operation);

    world.state().refused.insert("measure");
    let operation = start_drill(&engine, on(DrillPart::ControlPlane, "n1")).await;
    ends(&engine, &operation, "failed").await;
    assert_restored(&world, &engine, &operation);
    let downs = count_orders(&world, "take-down");
    assert_eq!(downs, 1, "nothing goes down without a measurement");
}

#[tokio::test(start_paused = true)]
async fn a_volume_drill_cuts_off_a_worker_from_which_the_volume_can_move() {
    let file = kubeadm_cluster("v1.33.4", &kubeadm_nodes(1, 2), "");
    let (_world, _store, engine) = bootstrap(World::new(&["n1", "n2", "n3"]), file.clone()).await;
    let request = |subject: &str, seconds| DrillRequest {
        seconds,
        ..on(DrillPart::Volume, subject)
    };
    assert_eq!(refused(&engine, request("", 90)).await, ["invalid-drill"]);
    apply_and_wait(&engine, file + "deadNodes: {policy: fence}\n").await;
    for (subject, seconds) in [("n1", 90), ("n2", 20)] {
        assert_eq!(
            refused(&engine, request(subject, seconds)).await,
            ["invalid-drill"]
        );
    }
    let plan = accepted(engine.plan_drill(WHO, request("", 90))).await;
    assert_eq!(
        (
            plan.subject.as_str(),
            plan.observer.as_str(),
            &plan.refusals[..]
        ),
        ("n2", "n1", &[][..])
    );
}
