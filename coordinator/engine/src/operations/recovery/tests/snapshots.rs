//! Tests recoveries from a snapshot.

use super::*;

fn restore(snapshot: &str, from: &str, without: &[&str]) -> RecoveryRequest {
    RecoveryRequest {
        snapshot: snapshot.into(),
        ..recovery(from, without)
    }
}

fn add_snapshot(world: &World, node: &str, id: &str) {
    let info = SnapshotInfo {
        id: id.into(),
        revision: 990,
        ..SnapshotInfo::default()
    };
    edit_node(world, node, |it| it.snapshots.push(info));
}

/// All members are running, and all have the bad data.
#[tokio::test(start_paused = true)]
async fn a_running_cluster_is_restored_from_a_snapshot() {
    let (world, _store, engine) = formed(&THREE).await;
    add_snapshot(&world, "n2", "S1");
    add_snapshot(&world, "n3", "S1");
    sleep_secs(2).await;
    assert_refused(&engine, restore("S2", "", &[]), &["missing-snapshot"]).await;
    assert_refused(&engine, restore("S1", "n1", &[]), &["missing-snapshot"]).await;
    assert_refused(&engine, restore("S1", "", &["n2"]), &["refused-alive"]).await;

    let request = restore("S1", "n3", &[]);
    let plan = plan_recovery(&engine, request.clone()).await;
    let id = plan.snapshot.expect("a snapshot").id;
    assert_eq!((id.as_str(), plan.last_revision), ("S1", 1_000));
    let warnings = plan.warnings.join("\n");
    assert_contains(
        &warnings,
        "10 revisions, up to the last known revision 1000",
    );
    assert_contains(&warnings, "has quorum");
    let begun = begin_recovery(&engine, request.clone()).await;
    let again = begin_recovery(&engine, request).await;
    assert_eq!(begun, again);
    done(&engine, &begun).await;
    assert_recovered(&world, &engine, &THREE, "n3");
    assert_eq!(world.state().restored, ["S1"]);
    assert_eq!(count_orders(&world, "stop-serving"), 2);
}

/// etcd is stopped on every member, and one machine that holds the snapshot is unreachable.
#[tokio::test(start_paused = true)]
async fn a_snapshot_is_restored_on_a_reachable_member() {
    let (world, _store, engine) = formed(&THREE).await;
    add_snapshot(&world, "n1", "S1");
    add_snapshot(&world, "n2", "S1");
    edit_nodes(&world, &THREE, |it| it.etcd.stop());
    power_off(&world, &["n1"]).await;
    assert_refused(&engine, restore("S1", "", &[]), &["refused-away"]).await;
    assert_refused(&engine, restore("S1", "n1", &["n1"]), &["missing-snapshot"]).await;
    recover(&engine, restore("S1", "", &["n1"])).await;
    assert_recovered(&world, &engine, &["n2", "n3"], "n2");
}

/// The restore would fail on that node, after all other members had been stopped.
#[tokio::test(start_paused = true)]
async fn a_node_that_was_only_prepared_is_not_chosen_for_a_snapshot() {
    let (world, _store, engine) = formed(&THREE).await;
    for (node, id) in [("n2", "S1"), ("n3", "S1"), ("n2", "S2")] {
        add_snapshot(&world, node, id);
    }
    if let Some(node) = world.state().nodes.get_mut("n2") {
        node.etcd.stop();
        node.markers.finished.clear();
    }
    tokio::time::sleep(SILENCE_TIMEOUT).await;
    let plan = engine.plan_recovery(WHO, restore("S1", "", &[])).await;
    assert_eq!(plan.expect("plan").source, "n3");
    assert_refused(&engine, restore("S2", "", &[]), &["missing-snapshot"]).await;
    let refused = plan_recovery(&engine, restore("S2", "", &[])).await;
    assert_contains(&refused.refusals[0].next, "--from-member n2");
    let named = engine.plan_recovery(WHO, restore("S2", "n2", &[])).await;
    assert_eq!(named.expect("plan").source, "n2");
}

/// n1 and n2 still look joined after the first restore, because the reset of one has failed, and that of the other runs.
#[tokio::test(start_paused = true)]
async fn a_second_restore_does_not_use_a_node_that_awaits_its_reset() {
    let (world, _store, engine) = formed(&THREE).await;
    for node in THREE {
        add_snapshot(&world, node, "S1");
    }
    add_snapshot(&world, "n1", "S2");
    edit_node(&world, "n1", |node| node.refuses = Some("reset"));
    edit_node(&world, "n2", |node| node.hangs_at = Some("reset"));
    sleep_secs(20).await;
    begin_recovery(&engine, restore("S1", "n3", &[])).await;
    until("the resets", || count_received(&world, "reset") >= 2).await;
    sleep_ms(500).await;
    assert!(cluster_record(&engine).active.recovery().is_none());
    let plan = plan_recovery(&engine, restore("S1", "", &[])).await;
    assert_eq!(plan.source, "n3");
    for (snapshot, node, next) in [
        ("S1", "n1", "--from-member n3"),
        ("S1", "n2", "--from-member n3"),
        ("S2", "", "has joined again"),
    ] {
        let refused = plan_recovery(&engine, restore(snapshot, node, &[])).await;
        assert_contains(&refused.refusals[0].next, next);
        let begun = engine.recover(WHO, restore(snapshot, node, &[])).await;
        assert_code(begun, "missing-snapshot");
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_that_fails_its_check_stops_nothing() {
    let (world, _store, engine) = formed(&THREE).await;
    add_snapshot(&world, "n2", "S1");
    add_snapshot(&world, "n3", "S1");
    edit_node(&world, "n2", |node| node.refuses = Some("verify-snapshot"));
    sleep_secs(20).await;
    assert_code(
        engine.recover(WHO, restore("S1", "n2", &[])).await,
        "refused-here",
    );
    sleep_secs(20).await;
    assert!(cluster_record(&engine).active.recovery().is_none());
    assert!(recipients(&world, "stop-serving").is_empty());
    recover(&engine, restore("S1", "n3", &[])).await;
    assert_recovered(&world, &engine, &THREE, "n3");
}
