//! A defect in what decides.

use super::*;
use std::sync::atomic::{AtomicBool, Ordering};

#[tokio::test(start_paused = true)]
async fn a_cluster_whose_loop_panicked_is_gone_on_with() {
    let world = World::new(&["n1"]);
    let panicked = AtomicBool::new(false);
    let decide: Decide = Arc::new(move |facts, intent, now| {
        assert!(panicked.swap(true, Ordering::Relaxed), "the first time");
        round::next(facts, intent, now)
    });
    let engine = start_with(&world, &Arc::new(Store::in_memory()), decide);
    converge(&engine, file(1, false)).await;
    assert_eq!(voters(&world), ["n1"]);
}
