//! Members that are away for a part of the rotation.

use super::*;
use crate::engine::tests::done;

/// It has the new name already, and would pass for one that missed nothing.
#[tokio::test(start_paused = true)]
async fn a_member_that_missed_only_the_drop_loses_the_old_name_too() {
    let (world, _store, engine) = formed().await;
    rotate(&engine, 600).await;
    until_stage(&engine, "soak").await;
    world.state().nodes.get_mut("n3").expect("n3").alive = false;
    tokio::time::sleep(Duration::from_secs(60)).await;
    let word = DropEndpointRequest {
        cluster: "c".into(),
        without_absent: true,
    };
    let begun = engine.drop_endpoint(WHO, word).await.expect("taken");
    done(&engine, &begun.operation).await;
    assert!(serving(&world, "n3").contains(&OLD.to_owned()));
    world.state().nodes.get_mut("n3").expect("n3").alive = true;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_at(&world, &show(&engine).await, NEW, OLD);
}
