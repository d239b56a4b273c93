//! Recoveries from a snapshot.

use super::*;
use crate::engine::tests::done;

fn back_to(snapshot: &str, from: &str, without: &[&str]) -> RecoveryRequest {
    RecoveryRequest {
        snapshot: snapshot.into(),
        ..request(from, without)
    }
}

fn lies_on(world: &World, node: &str, id: &str) {
    let info = SnapshotInfo {
        id: id.into(),
        revision: 990,
        ..SnapshotInfo::default()
    };
    let mut state = world.state();
    let node = state.nodes.get_mut(node).expect("node");
    node.snapshots.push(info);
}

/// Bad data is on all members, and they all run.
#[tokio::test(start_paused = true)]
async fn a_cluster_goes_back_to_a_snapshot() {
    let (world, _store, engine) = formed(&THREE).await;
    lies_on(&world, "n2", "S1");
    lies_on(&world, "n3", "S1");
    tokio::time::sleep(Duration::from_secs(2)).await;
    let unknown = refused(&engine, back_to("S2", "", &[])).await;
    assert_eq!(unknown, ["missing-snapshot"]);
    let elsewhere = refused(&engine, back_to("S1", "n1", &[])).await;
    assert_eq!(elsewhere, ["missing-snapshot"]);
    let alive = refused(&engine, back_to("S1", "", &["n2"])).await;
    assert_eq!(alive, ["refused-alive"]);

    let updated = back_to("S1", "n3", &[]);
    let plan = engine
        .plan_recovery(WHO, updated.clone())
        .await
        .expect("plan");
    let id = plan.snapshot.expect("a snapshot").id;
    assert_eq!((id.as_str(), plan.last_revision), ("S1", 1_000));
    let told = plan.warnings.join("\n");
    assert!(told.contains("10 revisions, of 1000"), "{told}");
    assert!(told.contains("has its quorum"), "{told}");
    let begun = engine.recover(WHO, updated.clone()).await.expect("begun");
    let again = engine.recover(WHO, updated).await.expect("begun");
    assert_eq!(begun.operation, again.operation);
    done(&engine, &begun.operation).await;
    whole(&world, &engine, &THREE, "n3");
    assert_eq!(world.state().restored, ["S1"]);
    assert_eq!(count(&world, "stop-serving"), 2);
}

/// Nobody's etcd runs any more; one machine that held a copy is away.
#[tokio::test(start_paused = true)]
async fn a_snapshot_is_used_where_it_can_be_reached() {
    let (world, _store, engine) = formed(&THREE).await;
    lies_on(&world, "n1", "S1");
    lies_on(&world, "n2", "S1");
    for node in THREE {
        let mut state = world.state();
        state.nodes.get_mut(node).expect("node").etcd.stop();
    }
    power_off(&world, &["n1"]).await;
    let away = refused(&engine, back_to("S1", "", &[])).await;
    assert_eq!(away, ["refused-away"]);
    let gone = refused(&engine, back_to("S1", "n1", &["n1"])).await;
    assert_eq!(gone, ["missing-snapshot"]);
    let begun = engine.recover(WHO, back_to("S1", "", &["n1"])).await;
    done(&engine, &begun.expect("begun").operation).await;
    whole(&world, &engine, &["n2", "n3"], "n2");
}

/// It would fail to start the snapshot, after all other members had been stopped for it.
#[tokio::test(start_paused = true)]
async fn a_node_that_was_only_prepared_is_not_chosen_for_a_snapshot() {
    let (world, _store, engine) = formed(&THREE).await;
    for (node, id) in [("n2", "S1"), ("n3", "S1"), ("n2", "S2")] {
        lies_on(&world, node, id);
    }
    if let Some(node) = world.state().nodes.get_mut("n2") {
        node.etcd.stop();
        node.marks.finished.clear();
    }
    tokio::time::sleep(NOTICED).await;
    let plan = engine.plan_recovery(WHO, back_to("S1", "", &[])).await;
    assert_eq!(plan.expect("plan").source, "n3");
    let alone = refused(&engine, back_to("S2", "", &[])).await;
    assert_eq!(alone, ["missing-snapshot"]);
    let named = engine.plan_recovery(WHO, back_to("S2", "n2", &[])).await;
    assert_eq!(named.expect("plan").source, "n2");
}
