//! The activities that agents report during an order.

use super::*;
use quorate_proto::v1::WatchOperationRequest;
use tokio_stream::StreamExt;

/// A fake order reports one activity when it begins to hang.
#[tokio::test(start_paused = true)]
async fn watchers_see_an_activity_until_the_agent_stops_repeating_it() {
    let (world, _, engine) = unformed(&["n1"]);
    edit_node(&world, "n1", |it| it.hangs_at = Some("install"));
    let id = begin_apply(&engine, file(1, false)).await;
    let request = WatchOperationRequest { id };
    let events = engine.watch_operation(WHO, request).await;
    let events = events.expect("watched").timeout(Duration::from_secs(30));
    let events: Vec<_> = events.map_while(|it| it.ok()?.ok()).collect().await;
    assert!(
        events
            .iter()
            .all(|it| it.line_node.is_empty() || !it.line.is_empty())
    );
    let nodes = events.iter().flat_map(|it| &it.nodes);
    let installing = nodes.filter(|it| it.phase == "install");
    let tasks = Vec::from_iter(installing.map(|it| Some(it.activity.as_ref()?.task.as_str())));
    assert!(tasks.ends_with(&[Some("install"), None]), "{tasks:?}");
}
