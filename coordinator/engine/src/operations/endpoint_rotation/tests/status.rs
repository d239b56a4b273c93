//! Tests the status of a rotation.

use super::*;

#[tokio::test(start_paused = true)]
async fn the_status_shows_when_the_soak_ends() {
    let (_world, _store, engine) = formed().await;
    soaking(&engine, 600).await;
    sleep_secs(2).await;
    let rotation = show(&engine).await.rotation.expect("a rotation");
    assert!(rotation.soak_ends_unix_ms > 0, "{rotation:?}");
    let unknown = |it: &String| it.contains("not yet known") || it.contains("unknown");
    assert!(!rotation.waiting_on.iter().any(unknown), "{rotation:?}");
}
