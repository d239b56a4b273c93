use crate::api::Engine;
use crate::testing::World;
use crate::tests::*;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Code, MaintenanceAction, OrderResult, OrderStatus, Problem};

const FIVE: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

/// Three control planes and two workers that have updates, with a window that opens in a few minutes.
async fn before_a_window() -> Cluster {
    let world = World::new(&FIVE);
    let now = world.now_ms() / 60_000;
    let window = maintenance_window(now + 4, now + 120);
    let file = kubeadm_cluster("v1.33.4", &kubeadm_nodes(3, 2), &window);
    edit_nodes(&world, &["n4", "n5"], |node| node.wear.updates = Some(true));
    bootstrap(world, file).await
}

async fn reason(engine: &Engine, work: &str) -> String {
    let postponed = status(engine).await.postponed.into_iter();
    postponed
        .filter(|line| line.work == work)
        .map(|line| line.reason)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_window_waits_for_a_node_that_is_down() {
    let (world, _, engine) = before_a_window().await;
    power_off(&world, &["n5"]).await;
    sleep_secs(300).await;
    assert_eq!(count_orders(&world, "patch-node"), 0);
    assert_contains(&reason(&engine, "patch").await, "n5 is down");
    set_alive(&world, &["n5"], true);
    reconnect(&world, &["n5"]).await;
    sleep_secs(120).await;
    assert_eq!(recipients(&world, "reboot"), ["n4", "n5"]);
    assert_contains(&reason(&engine, "patch").await, "n1's own address");
}

#[tokio::test(start_paused = true)]
async fn a_failed_patch_ends_the_windows_until_one_succeeds() {
    let (world, _, engine) = before_a_window().await;
    edit_node(&world, "n4", |node| node.refuses = Some("reboot"));
    sleep_secs(400).await;
    assert_contains(
        &reason(&engine, "patch").await,
        "the patch of n4 did not finish",
    );
    edit_node(&world, "n4", |node| node.refuses = None);
    let request = maintenance_of(MaintenanceAction::Patch, &["n4"]);
    succeeds(&engine, engine.maintain_nodes(WHO, request)).await;
    sleep_secs(30).await;
    assert_eq!(reason(&engine, "patch").await, "");
}

#[tokio::test(start_paused = true)]
async fn a_drain_that_has_waited_is_admitted_again() {
    let (world, _, engine) = before_a_window().await;
    let hang = |kind: Option<&'static str>| {
        edit_nodes(&world, &FIVE, |node| node.hangs_at = kind);
    };
    let drains = || -> Vec<String> {
        let state = world.state();
        let orders = state.deliveries.iter().map(|(order, _)| order);
        orders.filter(|order| matches!(&order.action, Some(Action::DrainNode(drain)) if drain.name == "n5")).map(|order| order.id.clone()).collect()
    };
    sleep_secs(150).await;
    until("n4 reboots", || count_orders(&world, "reboot") == 1).await;
    hang(Some("drain-node"));
    until("the drain of n5 waits", || !drains().is_empty()).await;
    power_off(&world, &["n4"]).await;
    let id = drains().remove(0);
    let result = OrderResult {
        id: id.clone(),
        status: OrderStatus::Failed.into(),
        problem: Some(Problem::new(Code::DrainPostponed, "it has waited")),
        ..OrderResult::default()
    };
    for node in FIVE {
        edit_node(&world, node, |node| {
            node.results.extend([(id.clone(), result.clone())])
        });
    }
    hang(None);
    // This ends the wait, with the recorded result.
    world.state().cancelled.extend([id.clone()]);
    sleep_secs(30).await;
    assert!(drains().iter().all(|other| *other == id));
    let running = cluster_record(&engine).operation.expect("the patch waits");
    assert!(operation_record(&engine, &running).failures.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_kubelet_is_renewed_while_a_failed_operation_waits() {
    let (world, _, engine) = bootstrap(World::new(&THREE), kubeadm_file(2, "")).await;
    edit_node(&world, "n1", |node| node.refuses = Some("delete-node"));
    ends(
        &engine,
        &begin_removal(&engine, removal("n3")).await,
        "failed",
    )
    .await;
    edit_node(&world, "n2", |node| node.wear.kubelet_expired = true);
    sleep_secs(25 * 60).await;
    assert_eq!(count_orders(&world, "repair"), 0);
    sleep_secs(8 * 60).await;
    assert_eq!(recipients(&world, "repair"), ["n2"]);
    assert!(!world.state().nodes["n2"].wear.kubelet_expired);
}
