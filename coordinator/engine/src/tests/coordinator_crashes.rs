//! The coordinator crashes repeatedly while it creates a cluster.

use super::*;
use quorate_planner::model::StepKind;
use std::collections::BTreeMap;
use tokio::time::Instant;

const TICK: Duration = Duration::from_millis(50);
/// More restarts would indicate an endless loop, because there are about thirty writes.
const MAX_STARTS: u64 = 200;

/// Agents that keep losing their coordinator reconnect within half a minute, each at a different time.
fn reconnect_delay(life: u64, node: u64) -> Duration {
    Duration::from_secs((life * 7 + node * 11) % 30 + 1)
}

fn mute(world: &World, node: &str, muted: bool) {
    edit_node(world, node, |it| it.muted = muted);
}

/// Reconnects the node to the current coordinator.
async fn come_back(world: &World, node: &str) {
    mute(world, node, false);
    reconnect(world, &[node]).await;
}

/// No node counts as dead because its agent has not reconnected yet, and no restart counts as a failed attempt.
#[tokio::test(start_paused = true)]
async fn a_cluster_is_created_although_the_coordinator_crashes_after_every_write() {
    let (world, store, mut engine) = unformed(&THREE);
    let operation = begin_apply(&engine, file(3, false)).await;
    let mut away: BTreeMap<&str, Instant> = BTreeMap::new();
    let mut starts = 1;
    let mut written = store.revision();
    let record = loop {
        tokio::time::sleep(TICK).await;
        let record = operation_record(&engine, &operation);
        if record.finished_ms != 0 {
            break record;
        }
        if store.revision() != written {
            engine.stop();
            starts += 1;
            assert!(starts < MAX_STARTS, "{:?}", world.state().done);
            for (at, node) in (0..).zip(THREE) {
                mute(&world, node, true);
                // An agent that was already reconnecting keeps its backoff.
                away.entry(node)
                    .or_insert_with(|| Instant::now() + reconnect_delay(starts, at));
            }
            engine = start(&world, &store);
            written = store.revision();
        }
        for node in THREE {
            if away.get(node).is_some_and(|at| *at <= Instant::now()) {
                away.remove(node);
                come_back(&world, node).await;
            }
        }
    };
    assert_eq!(record.state.as_str(), "done", "{:?}", record.problem);
    assert_eq!(voters(&world), THREE);
    assert!(starts > 10, "it died {starts} times only");
    assert_no_join_abandoned(&world);
    assert_eq!(record.failures, []);
}

/// The orders finished long ago, and their results are reported to the next coordinator.
#[tokio::test(start_paused = true)]
async fn an_order_that_finishes_while_the_coordinator_is_down_is_not_lost() {
    let (world, store, engine) = unformed(&THREE);
    let operation = begin_apply(&engine, file(3, false)).await;
    let installs = || {
        let pending = engine.shared.pending_orders("c").expect("store");
        pending.iter().any(|it| it.step == StepKind::Install)
    };
    while !installs() {
        tokio::time::sleep(TICK).await;
    }
    engine.stop();
    THREE.iter().for_each(|node| mute(&world, node, true));
    sleep_secs(3_600).await;
    let engine = start(&world, &store);
    for node in THREE {
        come_back(&world, node).await;
    }
    done(&engine, &operation).await;
    let installed = recipients(&world, "install");
    assert_eq!(installed.len(), THREE.len(), "{installed:?}");
}
