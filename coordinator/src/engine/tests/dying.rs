//! A coordinator that dies again and again while a cluster forms.

use super::*;
use quorate_planner::model::StepKind;
use std::collections::BTreeMap;
use tokio::time::Instant;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const TICK: Duration = Duration::from_millis(50);
/// More would be a loop: there are some thirty things to write.
const MOST_LIVES: u64 = 200;

/// Agents that lose their coordinator over and over look for it within half a minute, each at a moment of its own.
fn away_for(life: u64, node: u64) -> Duration {
    Duration::from_secs((life * 7 + node * 11) % 30 + 1)
}

fn mute(world: &World, node: &str, muted: bool) {
    world.state().nodes.get_mut(node).expect("a node").muted = muted;
}

/// To the coordinator that there is now.
async fn comes_back(world: &World, node: &str) {
    mute(world, node, false);
    let events = world.state().events.clone().expect("events");
    let back = AgentEvent::Connected(node.to_owned(), Default::default());
    events.send(back).await.expect("engine");
}

/// After everything that it writes. Nobody is taken for dead because his agent has not come back yet, and no restart counts as a try.
#[tokio::test(start_paused = true)]
async fn a_cluster_forms_although_its_coordinator_dies_at_every_write() {
    let world = World::new(&NODES);
    let store = Arc::new(Store::in_memory());
    let mut engine = start(&world, &store);
    let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
    let mut away: BTreeMap<&str, Instant> = BTreeMap::new();
    let (mut lives, mut written) = (1, store.revision());
    let record = loop {
        tokio::time::sleep(TICK).await;
        let record = engine.shared.operation(&operation).expect("store");
        let record = record.expect("operation");
        if record.finished_ms != 0 {
            break record;
        }
        if store.revision() != written {
            engine.stop();
            lives += 1;
            assert!(lives < MOST_LIVES, "{:?}", world.state().done);
            for (at, node) in (0..).zip(NODES) {
                mute(&world, node, true);
                // Who was still looking for the one before looks on.
                away.entry(node)
                    .or_insert_with(|| Instant::now() + away_for(lives, at));
            }
            engine = start(&world, &store);
            written = store.revision();
        }
        for node in NODES {
            if away.get(node).is_some_and(|at| *at <= Instant::now()) {
                away.remove(node);
                comes_back(&world, node).await;
            }
        }
    };
    assert_eq!(record.state.word(), "done", "{:?}", record.problem);
    assert_eq!(voters(&world), NODES);
    assert!(lives > 10, "it died {lives} times only");
    let state = world.state();
    let given_up = |kind: &str| kind == "remove-member" || kind == "reset";
    let given_up = state.done.iter().any(|(_, kind)| given_up(kind));
    assert!(!given_up, "{:?}", state.done);
    assert_eq!(record.troubles, []);
}

/// What was ordered has long been done: the results are told to whoever comes next.
#[tokio::test(start_paused = true)]
async fn an_order_is_not_lost_because_nobody_was_there_for_its_result() {
    let world = World::new(&NODES);
    let store = Arc::new(Store::in_memory());
    let engine = start(&world, &store);
    let (operation, _) = apply(&engine, file(3, false)).await.expect("applied");
    let installs = || {
        let pending = engine.shared.pending("c").expect("store");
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
        comes_back(&world, node).await;
    }
    done(&engine, &operation).await;
    let state = world.state();
    let installed = state.done.iter().filter(|(_, kind)| kind == "install");
    assert_eq!(installed.count(), NODES.len(), "{:?}", state.done);
}
