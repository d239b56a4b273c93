//! Tests the wait reasons that `quorate status` shows during a removal.

use super::*;

#[tokio::test(start_paused = true)]
async fn status_counts_down_the_connection_drain() {
    let (world, _store, engine) = formed(&THREE).await;
    begin_removal(&engine, removal("n3")).await;
    until("n3 to leave the pool", || !in_pool(&world, "n3")).await;
    sleep_secs(3).await;
    let waits = wait_reasons(&engine).await;
    assert!(
        waits.contains("another 2 s") || waits.contains("another 3 s"),
        "{waits}"
    );
}
