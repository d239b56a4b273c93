//! Drills over a small world, in virtual time.

use crate::engine::agents::AgentEvent;
use crate::engine::api::Engine;
use crate::engine::state::OperationRecord;
use crate::engine::testing::World;
use crate::engine::tests::{Cluster, apply, bootstrap, done, end, file, start};
use quorate_proto::v1::*;
use std::time::Duration;

const WHO: &str = "admin/test";
const ALL: [&str; 4] = ["n1", "n2", "n3", "lb"];
/// Until silence is noticed.
const NOTICED: Duration = Duration::from_secs(60);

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

async fn begun(engine: &Engine, request: DrillRequest) -> String {
    let answer = engine.run_drill(WHO, request).await.expect("taken");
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

/// Nothing is left of it, and the cluster is as it was.
async fn over(world: &World, engine: &Engine, record: &OperationRecord) {
    let cluster = engine.shared.cluster("c").expect("store").expect("c");
    assert!(cluster.active.drill().is_none() && cluster.operation.is_none());
    let down = world.state().nodes.values().filter(|it| it.down).count();
    assert_eq!(down, 0, "{record:?}");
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
    let operation = begun(&engine, request).await;

    // Meanwhile nothing else is taken.
    let busy = apply(&engine, file(3, true)).await.expect_err("a drill");
    assert_eq!(busy.code, "refused-busy", "{busy}");
    let codes = refused(&engine, on(DrillPart::LoadBalancer, "lb")).await;
    assert_eq!(codes, ["refused-busy"]);

    let record = end(&engine, &operation).await;
    assert_eq!(record.state.word(), "done", "{:?}", record.problem);
    assert_eq!(record.measured.as_ref().map(|it| it.writes), Some(100));
    over(&world, &engine, &record).await;
    let state = world.state();
    let of_drill = |kind: &str| ["measure", "take-down"].contains(&kind);
    let orders = state.done.iter().filter(|it| of_drill(&it.1));
    let orders: Vec<_> = orders.map(|it| (it.0.as_str(), it.1.as_str())).collect();
    assert_eq!(orders, [("n1", "take-down"), ("n2", "measure")]);
    assert!(state.measured_before_down, "n1 went down unseen");
}

#[tokio::test(start_paused = true)]
async fn refuses_what_is_not_safe() {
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

    // On the operator's word.
    let accepted = DrillRequest {
        accept_downtime: true,
        ..load_balancer
    };
    let plan = engine.plan_drill(WHO, accepted.clone()).await;
    let warnings = plan.expect("a plan").warnings.join("; ");
    assert!(warnings.contains("lb's own address"), "{warnings}");
    let operation = begun(&engine, accepted).await;
    done(&engine, &operation).await;

    // With one of three gone another one may not go down, whatever the operator says.
    world.state().nodes.get_mut("n3").expect("n3").alive = false;
    tokio::time::sleep(NOTICED).await;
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

/// The coordinator is killed at any time; what is down comes back without it, and its successor ends the drill.
#[tokio::test(start_paused = true)]
async fn ends_after_the_coordinator_is_killed() {
    for ms in [0, 200, 700, 2_500, 20_000, 33_000] {
        let (world, store, engine) = formed().await;
        let operation = begun(&engine, on(DrillPart::ControlPlane, "n1")).await;
        tokio::time::sleep(Duration::from_millis(ms)).await;
        engine.stop();
        let engine = start(&world, &store);
        let events = world.state().events.clone().expect("events");
        for node in ALL {
            let back = AgentEvent::Connected(node.to_owned(), Default::default());
            events.send(back).await.expect("a router");
        }
        let record = end(&engine, &operation).await;
        assert_eq!(record.state.word(), "done", "{ms} ms: {:?}", record.problem);
        over(&world, &engine, &record).await;
        let state = world.state();
        let downs = state.done.iter().filter(|it| it.1 == "take-down").count();
        assert_eq!(downs, 1, "killed after {ms} ms");
    }
}

/// What was not measured or is not there is no success; nothing stays behind of it.
#[tokio::test(start_paused = true)]
async fn fails_when_writes_are_lost_or_nobody_measured() {
    let (world, _store, engine) = formed().await;
    world.state().lost = 3;
    let operation = begun(&engine, on(DrillPart::ControlPlane, "n1")).await;
    let record = end(&engine, &operation).await;
    let problem = record.problem.clone().unwrap_or_default();
    assert_eq!(
        (record.state.word(), problem.code.as_str()),
        ("failed", "drill-lost")
    );
    over(&world, &engine, &record).await;

    world.state().refused.insert("measure");
    let operation = begun(&engine, on(DrillPart::ControlPlane, "n1")).await;
    let record = end(&engine, &operation).await;
    assert_eq!(record.state.word(), "failed");
    over(&world, &engine, &record).await;
    let downs = world
        .state()
        .done
        .iter()
        .filter(|it| it.1 == "take-down")
        .count();
    assert_eq!(downs, 1, "nothing goes down that nobody measures");
}
