//! Tests recoveries from a snapshot.

use super::*;
use crate::engine::tests::done;

fn restore(snapshot: &str, from: &str, without: &[&str]) -> RecoveryRequest {
    RecoveryRequest {
        snapshot: snapshot.into(),
        ..request(from, without)
    }
}

fn add_snapshot(world: &World, node: &str, id: &str) {
    let info = SnapshotInfo {
        id: id.into(),
        revision: 990,
        ..SnapshotInfo::default()
    };
    let mut state = world.state();
    let node = state.nodes.get_mut(node).expect("node");
    node.snapshots.push(info);
}

/// All members are running, and all have the bad data.
#[tokio::test(start_paused = true)]
async fn a_running_cluster_is_restored_from_a_snapshot() {
    let (world, _store, engine) = formed(&THREE).await;
    add_snapshot(&world, "n2", "S1");
    add_snapshot(&world, "n3", "S1");
    tokio::time::sleep(Duration::from_secs(2)).await;
    let unknown = refused(&engine, restore("S2", "", &[])).await;
    assert_eq!(unknown, ["missing-snapshot"]);
    let elsewhere = refused(&engine, restore("S1", "n1", &[])).await;
    assert_eq!(elsewhere, ["missing-snapshot"]);
    let alive = refused(&engine, restore("S1", "", &["n2"])).await;
    assert_eq!(alive, ["refused-alive"]);

    let recovery = restore("S1", "n3", &[]);
    let plan = engine
        .plan_recovery(WHO, recovery.clone())
        .await
        .expect("plan");
    let id = plan.snapshot.expect("a snapshot").id;
    assert_eq!((id.as_str(), plan.last_revision), ("S1", 1_000));
    let warnings = plan.warnings.join("\n");
    assert!(
        warnings.contains("10 revisions, up to the last known revision 1000"),
        "{warnings}"
    );
    assert!(warnings.contains("has quorum"), "{warnings}");
    let begun = engine.recover(WHO, recovery.clone()).await.expect("begun");
    let again = engine.recover(WHO, recovery).await.expect("begun");
    assert_eq!(begun.operation, again.operation);
    done(&engine, &begun.operation).await;
    assert_recovered(&world, &engine, &THREE, "n3");
    assert_eq!(world.state().restored, ["S1"]);
    assert_eq!(count(&world, "stop-serving"), 2);
}

/// etcd is stopped on every member, and one machine that holds the snapshot is unreachable.
#[tokio::test(start_paused = true)]
async fn a_snapshot_is_restored_on_a_reachable_member() {
    let (world, _store, engine) = formed(&THREE).await;
    add_snapshot(&world, "n1", "S1");
    add_snapshot(&world, "n2", "S1");
    for node in THREE {
        let mut state = world.state();
        state.nodes.get_mut(node).expect("node").etcd.stop();
    }
    power_off(&world, &["n1"]).await;
    let away = refused(&engine, restore("S1", "", &[])).await;
    assert_eq!(away, ["refused-away"]);
    let gone = refused(&engine, restore("S1", "n1", &["n1"])).await;
    assert_eq!(gone, ["missing-snapshot"]);
    let begun = engine.recover(WHO, restore("S1", "", &["n1"])).await;
    done(&engine, &begun.expect("begun").operation).await;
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
    let alone = refused(&engine, restore("S2", "", &[])).await;
    assert_eq!(alone, ["missing-snapshot"]);
    let named = engine.plan_recovery(WHO, restore("S2", "n2", &[])).await;
    assert_eq!(named.expect("plan").source, "n2");
}
