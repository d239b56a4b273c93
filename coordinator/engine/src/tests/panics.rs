//! The engine survives a panic in the planner.

use super::*;
use std::sync::atomic::{AtomicBool, Ordering};

#[tokio::test(start_paused = true)]
async fn a_loop_that_panicked_is_restarted() {
    let world = World::new(&["n1"]);
    let panicked = AtomicBool::new(false);
    let decide: Decide = Arc::new(move |facts, desired, now| {
        assert!(panicked.swap(true, Ordering::Relaxed), "the first time");
        round::next(facts, desired, now)
    });
    let engine = start_with(&world, &Arc::new(Store::in_memory()), decide);
    converge(&engine, file(1, false)).await;
    assert_eq!(voters(&world), ["n1"]);
}
