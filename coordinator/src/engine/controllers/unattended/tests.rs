use crate::engine::api::Engine;
use crate::engine::testing::World;
use crate::engine::tests::*;
use quorate_proto::v1::{MaintenanceAction, MaintenanceRequest};

const FIVE: [&str; 5] = ["n1", "n2", "n3", "n4", "n5"];

/// Three control planes and two workers that have updates, with a window that opens in a few minutes.
async fn before_a_window() -> Cluster {
    let world = World::new(&FIVE);
    let now = world.now_ms() / 60_000;
    let at = |minutes: u64| {
        format!(
            "{:02}:{:02}",
            (now + minutes) / 60 % 24,
            (now + minutes) % 60
        )
    };
    let (opens, closes, nodes) = (at(4), at(120), kubeadm_nodes(3, 2));
    let file = format!(
        "name: c\ndistribution: kubeadm\nversion: v1.33.4\nmaintenance: {{window: {opens}-{closes}}}\nnodes:\n{nodes}"
    );
    for worker in ["n4", "n5"] {
        edit_node(&world, worker, |node| node.wear.updates = Some(true));
    }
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
    let request = MaintenanceRequest {
        action: MaintenanceAction::Patch.into(),
        nodes: owned(&["n4"]),
        ..Default::default()
    };
    let started = engine.maintain_nodes(WHO, request).await.expect("admitted");
    done(&engine, &started.operation).await;
    sleep_secs(30).await;
    assert_eq!(reason(&engine, "patch").await, "");
}
