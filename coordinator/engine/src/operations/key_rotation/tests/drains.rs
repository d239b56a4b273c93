use super::*;
use quorate_proto::v1::order::Action;

#[tokio::test(start_paused = true)]
async fn a_node_is_drained_before_its_daemon_sets_restart_if_its_pods_can_move() {
    for (workers, expected) in [
        (2, "drain n1, n1, drain n2, n2, drain n3, n3"),
        (1, "drain n1, n1, n2"),
        (0, "n1"),
    ] {
        let (world, _, engine) = formed(stacked(1, workers, "")).await;
        let shown = plan(&engine, Begin, &[]).await;
        let planned = planned_for(&shown.stages, "drain");
        assert_eq!(planned.len(), expected.matches("drain").count());
        rotate(&engine, Begin, &[]).await;
        let mut orders = Vec::new();
        for (order, _) in &world.state().deliveries {
            if let Some(Action::DrainNode(drain)) = &order.action {
                assert!(drain.temporary && drain.before_unix > 0, "{drain:?}");
                orders.push(format!("drain {}", drain.name));
            } else if let Some(Action::RestartPods(restart)) = &order.action {
                assert!(restart.keep_mounts);
                orders.push(restart.node.clone());
            }
        }
        assert_eq!(orders.join(", "), expected);
        assert!(!is_any_cordoned(&world) && world.state().kubernetes.evicted.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_rotation_that_fails_after_a_drain_uncordons_the_node_and_drains_it_again() {
    let (world, _, engine) = formed(stacked(1, 1, "")).await;
    edit_node(&world, "n1", |node| node.refuses = Some("restart-pods"));
    fails(&engine, Begin).await;
    sleep_secs(30).await;
    assert!(!is_any_cordoned(&world));
    let stored = serde_json::to_value(cluster_record(&engine).keys.rotation).expect("JSON");
    assert!(
        stored["part"] == "Pods" && stored.get("drained").is_none(),
        "{stored}"
    );
    edit_node(&world, "n1", |node| node.refuses = None);
    rotate(&engine, Begin, &[]).await;
    assert_eq!(count_orders(&world, "drain-node"), 2);
}

#[tokio::test(start_paused = true)]
async fn a_worker_is_not_drained_if_the_only_other_one_is_cordoned() {
    let (world, _, engine) = formed(stacked(1, 2, "")).await;
    cordon_by_hand(&world, "n3");
    sleep_secs(60).await;
    rotate(&engine, Begin, &[]).await;
    assert_eq!(count_orders(&world, "drain-node"), 1, "only n1");
    assert_eq!(count_orders(&world, "restart-pods"), 3);
}
