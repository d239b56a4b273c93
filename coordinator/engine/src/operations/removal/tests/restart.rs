//! Another voter dies after the member being removed has stopped, but before it is removed from etcd.

use super::*;

const FOUR: [&str; 4] = ["n1", "n2", "n3", "n4"];

#[tokio::test(start_paused = true)]
async fn the_stopped_member_restarts_so_that_the_dead_one_can_be_removed() {
    for has_failed in [false, true] {
        let (world, _store, engine) = formed(&FOUR).await;
        let runs = || world.state().nodes["n4"].etcd.runs();
        world.state().refused.insert("remove-member");
        let operation = begin_removal(&engine, removal("n4")).await;
        until("n4 to be stopped", || !runs()).await;
        if has_failed {
            end(&engine, &operation).await;
        }
        power_off(&world, &["n2"]).await;
        assert!(runs(), "two of four voters are no quorum");
        world.state().refused.clear();

        // The operation may have ended already.
        let cancel = CancelOperationRequest {
            id: operation.clone(),
        };
        let _ = engine.cancel_operation(WHO, cancel).await;
        end(&engine, &operation).await;
        remove(&engine, dead(removal("n2"))).await;
        assert_eq!(voters(&world), ["n1", "n3", "n4"]);
        assert!(in_pool(&world, "n4"));
    }
}
