//! Tests control planes that are unreachable for part of a rotation.

use super::*;

/// The node already has the new SAN, so it could be mistaken for one that is up to date.
#[tokio::test(start_paused = true)]
async fn a_control_plane_that_missed_only_the_drop_loses_the_old_san_later() {
    let (world, _store, engine) = formed().await;
    soaking(&engine, 600).await;
    power_off(&world, &["n3"]).await;
    drop_without_absent(&engine).await;
    assert!(serves(&world, "n3", OLD));
    set_alive(&world, &["n3"], true);
    sleep_secs(60).await;
    assert_at(&world, &engine, NEW, OLD).await;
}
