//! Tests agents of another protocol. The simulation upgrades them beside operations and faults.

use super::*;
use crate::shared::machines::Machines;
use quorate_planner::coordinators::{CoordinatorFacts, CoordinatorStep};
use quorate_proto::limits::{AGENT_PACKAGE, PROTOCOL};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{ArtifactKind, ArtifactRef, Check, MaintenanceAction};

/// The versions sort around the harness's own, which is "test".
const OLDER: (&str, u32) = ("old", PROTOCOL - 1);
const NEWER: (&str, u32) = ("very-new", PROTOCOL + 1);

struct Alone;

#[tonic::async_trait]
impl Machines for Alone {
    fn observe(&self) -> Result<CoordinatorFacts, Problem> {
        Ok(CoordinatorFacts {
            has_settled: true,
            ..CoordinatorFacts::default()
        })
    }

    async fn execute(&self, step: &CoordinatorStep) -> Result<(), Problem> {
        panic!("a single coordinator has the step {step:?}")
    }
}

fn install(world: &World, name: &str, (version, protocol): (&'static str, u32)) {
    edit_node(world, name, |node| {
        (node.version, node.protocol) = (Some(version), Some(protocol))
    });
}

async fn add_package(store: &Store, version: &str) {
    let package = ArtifactRef {
        digest: format!("sha256:{version}"),
        kind: ArtifactKind::Deb.into(),
        package: AGENT_PACKAGE.to_owned(),
        version: version.to_owned(),
        ..ArtifactRef::default()
    };
    store
        .put(Key::artifact(&package.digest), &package)
        .await
        .unwrap();
}

async fn conditions(engine: &Engine) -> String {
    format!("{:?}", status(engine).await.conditions)
}

#[tokio::test(start_paused = true)]
async fn an_older_agent_gets_only_the_leaders_package_and_status_says_if_that_is_missing() {
    let (world, store, engine) = three_members().await;
    let _operating = engine.operate(Arc::new(Alone));
    install(&world, "n2", OLDER);
    add_package(&store, NEWER.0).await;
    let before = world.state().done.len();
    sleep_secs(60).await;
    assert_contains(
        &conditions(&engine).await,
        "quorate artifacts add quorate-agent_test_",
    );
    let check = engine.shared.order(5, Action::Check(Check::default()));
    assert_code(engine.shared.query("n2", check).await, "agent-too-old");
    assert_eq!(orders_since(&world, before), [""; 0]);

    let installations = recipients(&world, "install").len();
    add_package(&store, "test").await;
    sleep_secs(12).await;
    assert_eq!(recipients(&world, "install")[installations..], ["n2"]);
    install(&world, "n2", ("test", PROTOCOL));
    sleep_secs(60).await;
    assert_eq!(conditions(&engine).await, "[]");
    assert_eq!(recipients(&world, "install").len(), installations + 1);
}

#[tokio::test(start_paused = true)]
async fn a_newer_agent_is_not_downgraded() {
    let (world, store, engine) = three_members().await;
    let _operating = engine.operate(Arc::new(Alone));
    install(&world, "n2", NEWER);
    add_package(&store, "test").await;
    let before = world.state().done.len();
    sleep_secs(60).await;
    assert_eq!(orders_since(&world, before), [""; 0]);
    assert_contains(&conditions(&engine).await, "quorate coordinator upgrade");
}

#[tokio::test(start_paused = true)]
async fn a_requested_upgrade_keeps_the_leaders_release_and_stops_at_the_agent_that_does_not_come_back()
 {
    let (world, store, engine) = three_members().await;
    let _operating = engine.operate(Arc::new(Alone));
    add_package(&store, NEWER.0).await;
    let request = maintenance_of(MaintenanceAction::UpgradeAgent, &["n1", "n2", "n3"]);
    let of_later_release = engine
        .maintain_nodes("operator/olga", request.clone())
        .await;
    assert_code(of_later_release, "refused-coordinators");
    add_package(&store, "test+1").await;
    let installations = recipients(&world, "install").len();
    let plan = accepted(engine.plan_maintenance("operator/olga", request.clone())).await;
    assert_eq!(
        planned_for(&plan.stages, "upgrade-agent"),
        ["n1", "n2", "n3"]
    );
    let begun = accepted(engine.maintain_nodes("operator/olga", request)).await;
    until("the installation", || {
        recipients(&world, "install").len() > installations
    })
    .await;
    edit_node(&world, "n1", |node| node.muted = true);
    let problem = ends(&engine, &begun.operation, "failed").await;
    assert_eq!(
        (problem.code.as_str(), problem.r#where.as_str()),
        ("package-not-running", "n1")
    );
    assert_eq!(recipients(&world, "install")[installations..], ["n1"]);
}
