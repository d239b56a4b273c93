//! Tests which events watchers receive, and when.

use super::*;
use crate::agents::AgentEvent;
use crate::events::status::MAX_WATCHERS;
use crate::pagination;
use crate::tests::large_clusters::{file, machines};
use crate::tests::{WHO, apply_and_wait, set_alive, unformed};
use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus, StatusRequest, WatchStatusRequest};
use quorate_store::{Key, Transaction};
use tokio_stream::StreamExt;

fn node(n: usize, phase: &str) -> ClusterNodeStatus {
    ClusterNodeStatus {
        name: format!("w{n:05}"),
        phase: phase.to_owned(),
        ..ClusterNodeStatus::default()
    }
}

fn snapshot(nodes: Vec<ClusterNodeStatus>) -> StatusSnapshot {
    let rest = ClusterStatus {
        name: "c".to_owned(),
        ..ClusterStatus::default()
    };
    StatusSnapshot { rest, nodes }
}

#[test]
fn only_changed_nodes_are_sent() {
    let all = || (0..10_000).map(|n| node(n, "ready")).collect::<Vec<_>>();
    let before = snapshot(all());
    let first = difference("c", &StatusSnapshot::default(), &before);
    let sizes: Vec<usize> = first.iter().map(|event| event.nodes.len()).collect();
    assert_eq!(sizes, [pagination::STATUS_NODES; 2]);
    assert!(first[0].status.is_some() && first[1].status.is_none());
    assert_eq!(difference("c", &before, &snapshot(all())), []);
    let mut now = all();
    now[7] = node(7, "failed");
    now.swap(1, 2);
    now.remove(9);
    let changes = difference("c", &before, &snapshot(now));
    let expected = StatusEvent {
        cluster: "c".to_owned(),
        nodes: vec![node(7, "failed")],
        gone: vec!["w00009".to_owned()],
        ..StatusEvent::default()
    };
    assert_eq!(changes, [expected]);
}

/// A node that disconnects produces an event for that node only, and the watchers share one snapshot of its cluster.
#[tokio::test(start_paused = true)]
async fn a_disconnect_sends_only_that_node() {
    const BALANCERS: usize = 60;
    let (world, store, engine) = machines(BALANCERS);
    apply_and_wait(&engine, file(BALANCERS)).await;
    let watch = async || {
        let all = WatchStatusRequest::default();
        engine.watch_status(WHO, all).await.expect("watch")
    };
    let mut watches = [watch().await, watch().await];
    for events in &mut watches {
        let mut nodes = 0;
        while let Some(Ok(event)) = events.next().await {
            nodes += event.nodes.len();
            if !event.more {
                break;
            }
        }
        assert_eq!(nodes, BALANCERS + 1);
    }
    assert_eq!(engine.shared.status_events.watchers(), 2);
    set_alive(&world, &["lb7"], false);
    let lost = AgentEvent::Disconnected("lb7".to_owned());
    world.emit(lost).await.expect("the engine listens");
    for events in &mut watches {
        let received = loop {
            let event = events.next().await.expect("an event").expect("no problem");
            if !event.nodes.is_empty() {
                break event.nodes;
            }
        };
        let received: Vec<_> = received
            .iter()
            .map(|it| (&*it.name, it.connected))
            .collect();
        assert_eq!(received, [("lb7", false)]);
    }
    let forget = Transaction::new().delete(Key::cluster("c"));
    store.commit(forget).await.expect("deleted");
    engine.shared.status_events.notify_changed("c");
    for events in &mut watches {
        let gone = loop {
            let event = events.next().await.expect("an event").expect("no problem");
            if event.forgotten {
                break event.cluster;
            }
        };
        assert_eq!(gone, "c");
    }
    drop(watches);
    while engine.shared.status_events.watchers() > 0 {
        tokio::time::sleep(BATCH_INTERVAL).await;
    }
    engine.stop();
}

#[tokio::test(start_paused = true)]
async fn watchers_are_bounded() {
    let (_, _, engine) = unformed(&["n1"]);
    let mut watches = Vec::new();
    for _ in 0..MAX_WATCHERS {
        watches.push(watch(&engine.shared, String::new()).expect("admitted"));
    }
    let refused = watch(&engine.shared, String::new()).err();
    assert_eq!(refused.expect("refused").code, "exhausted-watchers");
    let unknown = watch(&engine.shared, "x".to_owned()).err();
    assert_eq!(unknown.expect("refused").code, "not-found-cluster");
}

#[tokio::test(start_paused = true)]
async fn status_pages_cover_every_node() {
    let (_, _, engine) = machines(5);
    apply_and_wait(&engine, file(5)).await;
    let mut request = StatusRequest {
        page_size: 4,
        ..StatusRequest::default()
    };
    let mut sizes = Vec::new();
    let mut nodes = Vec::new();
    loop {
        let page = engine.status(WHO, request.clone()).await;
        let mut page = page.expect("a page");
        let cluster = page.clusters.remove(0);
        sizes.push(cluster.nodes.len());
        nodes.extend(cluster.nodes.into_iter().map(|node| node.name));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    assert_eq!(sizes, [4, 2]);
    assert_eq!(nodes, ["n1", "lb0", "lb1", "lb2", "lb3", "lb4"]);
}
