//! The coordinator dies after it has revoked a node's certificate, but before the removal ends.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_revoked_node_that_needed_no_reset_is_not_waited_for() {
    let (world, store, engine) = formed(&THREE).await;
    if let Some(node) = world.state().nodes.get_mut("n3") {
        node.wipe();
        node.etcd.stop();
    }
    sleep_secs(60).await;
    world.state().refused.insert("revoke");
    let operation = begin_removal(&engine, removal("n3")).await;
    until("n3 to be revoked", || world.state().revoked == ["n3"]).await;
    engine.stop();
    world.state().refused.clear();
    let engine = start(&world, &store);
    done(&engine, &operation).await;
    assert_eq!(desired_nodes(&engine), ["n1", "n2", "lb"]);
}
