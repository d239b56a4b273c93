//! Tests control planes that are unreachable for part of a rotation.

use super::*;
use crate::engine::tests::done;

/// The node already has the new SAN, so it could be mistaken for one that is up to date.
#[tokio::test(start_paused = true)]
async fn a_control_plane_that_missed_only_the_drop_loses_the_old_san_later() {
    let (world, _store, engine) = formed().await;
    rotate(&engine, 600).await;
    until_stage(&engine, "soak").await;
    world.state().nodes.get_mut("n3").expect("n3").alive = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let request = DropEndpointRequest {
        cluster: "c".into(),
        without_absent: true,
    };
    let begun = engine.drop_endpoint(WHO, request).await.expect("accepted");
    done(&engine, &begun.operation).await;
    assert!(serving(&world, "n3").contains(&OLD.to_owned()));
    world.state().nodes.get_mut("n3").expect("n3").alive = true;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_at(&world, &show(&engine).await, NEW, OLD);
}
