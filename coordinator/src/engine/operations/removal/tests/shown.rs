//! What `status` says that a removal waits for.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_time_for_connections_is_counted_down() {
    let (world, _store, engine) = formed(&THREE).await;
    begin(&engine, removal("n3")).await;
    until("n3 to leave the pool", || !in_pool(&world, "n3")).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let status = engine.status(WHO, StatusRequest::default()).await;
    let waits = status.expect("status").clusters[0].waiting_on.join("; ");
    assert!(
        waits.contains("another 2 s") || waits.contains("another 3 s"),
        "{waits}"
    );
}
