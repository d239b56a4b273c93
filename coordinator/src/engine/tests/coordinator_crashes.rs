//! The coordinator crashes repeatedly while it creates a cluster.

use super::*;
use quorate_planner::model::StepKind;
use std::collections::BTreeMap;
use tokio::time::Instant;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const TICK: Duration = Duration::from_millis(50);
/// More restarts would indicate an endless loop, because there are about thirty writes.
const MAX_STARTS: u64 = 200;

/// Agents that keep losing their coordinator reconnect within half a minute, each at a different time.
fn reconnect_delay(life: u64, node: u64) -> Duration {
    Duration::from_secs((life * 7 + node * 11) % 30 + 1)
}

fn mute(world: &World, node: &str, muted: bool) {
    world.state().nodes.get_mut(node).expect("a node").muted = muted;
}

/// Reconnects the node to the current coordinator.
async fn reconnect(world: &World, node: &str) {
    mute(world, node, false);
    let events = world.state().events.clone().expect("events");
    let back = AgentEvent::Connected(node.to_owned(), Default::default());
    events.send(back).await.expect("engine");
}

/// No node counts as dead because its agent has not reconnected yet, and no restart counts as a failed attempt.
#[tokio::test(start_paused = true)]
async fn a_cluster_is_created_although_the_coordinator_crashes_after_every_write() {
    let world = World::new(&NODES);
    let store = Arc::new(Store::in_memory());
    let mut engine = start(&world, &store);
    let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
    let mut away: BTreeMap<&str, Instant> = BTreeMap::new();
    let (mut starts, mut written) = (1, store.revision());
    let record = loop {
        tokio::time::sleep(TICK).await;
        let record = engine.shared.operation(&operation).expect("store");
        let record = record.expect("operation");
        if record.finished_ms != 0 {
            break record;
        }
        if store.revision() != written {
            engine.stop();
            starts += 1;
            assert!(starts < MAX_STARTS, "{:?}", world.state().done);
            for (at, node) in (0..).zip(NODES) {
                mute(&world, node, true);
                // An agent that was already reconnecting keeps its backoff.
                away.entry(node)
                    .or_insert_with(|| Instant::now() + reconnect_delay(starts, at));
            }
            engine = start(&world, &store);
            written = store.revision();
        }
        for node in NODES {
            if away.get(node).is_some_and(|at| *at <= Instant::now()) {
                away.remove(node);
                reconnect(&world, node).await;
            }
        }
    };
    assert_eq!(record.state.as_str(), "done", "{:?}", record.problem);
    assert_eq!(voters(&world), NODES);
    assert!(starts > 10, "it died {starts} times only");
    let state = world.state();
    let abandoned = |kind: &str| kind == "remove-member" || kind == "reset";
    let abandoned = state.done.iter().any(|(_, kind)| abandoned(kind));
    assert!(!abandoned, "{:?}", state.done);
    assert_eq!(record.failures, []);
}

/// The orders finished long ago, and their results are reported to the next coordinator.
#[tokio::test(start_paused = true)]
async fn an_order_that_finishes_while_the_coordinator_is_down_is_not_lost() {
    let world = World::new(&NODES);
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
    let installs = || {
        let pending = engine.shared.pending_orders("c").expect("store");
        pending.iter().any(|it| it.step == StepKind::Install)
    };
    while !installs() {
        tokio::time::sleep(TICK).await;
    }
    engine.stop();
    NODES.iter().for_each(|node| mute(&world, node, true));
    tokio::time::sleep(Duration::from_secs(3_600)).await;
    let engine = start(&world, &store);
    for node in NODES {
        reconnect(&world, node).await;
    }
    done(&engine, &operation).await;
    let state = world.state();
    let installed = state.done.iter().filter(|(_, kind)| kind == "install");
    assert_eq!(installed.count(), NODES.len(), "{:?}", state.done);
}
