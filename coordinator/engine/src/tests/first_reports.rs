//! The progress that watchers see before idle agents have started to report faster.

use super::*;
use quorate_proto::v1::WatchOperationRequest;
use tokio_stream::StreamExt;

#[tokio::test(start_paused = true)]
async fn a_connected_node_is_not_called_disconnected() {
    let (world, _, engine) = unformed(&["n1"]);
    let idle = |idle| edit_node(&world, "n1", |it| (it.muted, it.lingers) = (idle, idle));
    sleep_secs(1).await;
    idle(true);
    sleep_secs(10).await;
    let id = begin_apply(&engine, file(1, false)).await;
    let request = WatchOperationRequest { id };
    let events = engine.watch_operation(WHO, request).await;
    let events = events.expect("watched").collect::<Vec<_>>();
    let (events, ()) = tokio::join!(events, async {
        sleep_secs(2).await;
        idle(false);
    });
    let nodes = events.into_iter().flat_map(|it| it.expect("event").nodes);
    let nodes: Vec<_> = nodes.collect();
    assert_eq!(nodes.last().expect("progress").phase, "ready");
    let is_true = |detail: &str| !detail.contains("not connected");
    assert!(nodes.iter().all(|it| is_true(&it.detail)), "{nodes:?}");
}
