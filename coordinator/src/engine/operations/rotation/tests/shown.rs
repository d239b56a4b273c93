//! What operators see of a rotation.

use super::*;

#[tokio::test(start_paused = true)]
async fn how_long_the_soak_lasts() {
    let (_world, _store, engine) = formed().await;
    rotate(&engine, 600).await;
    until_stage(&engine, "soak").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let rotation = show(&engine).await.rotation.expect("a rotation");
    assert!(rotation.soak_ends_unix_ms > 0, "{rotation:?}");
    let unknown = |it: &String| it.contains("not known");
    assert!(!rotation.waiting_on.iter().any(unknown), "{rotation:?}");
}
