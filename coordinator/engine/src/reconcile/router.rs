//! Routes each event from an agent to the request that waits for it, or to the loop of the node's cluster.

use crate::agents::AgentEvent;
use crate::shared::Shared;
use crate::shared::inbox::LoopEvent;
use quorate_access::auth::JoinRecord;
use quorate_store::Key;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Wake-ups and progress events are dropped once this many events are queued for a loop.
const DROP_THRESHOLD: usize = 4_096;

pub async fn run(shared: Arc<Shared>, mut events: mpsc::Receiver<impl Into<AgentEvent>>) {
    while let Some(event) = events.recv().await {
        let (node, event) = match masked(&shared, event.into()) {
            AgentEvent::Connected(node, share) => (node.clone(), LoopEvent::Connected(node, share)),
            AgentEvent::Disconnected(node) | AgentEvent::Reported(node) => (node, LoopEvent::Wake),
            AgentEvent::Progress(node, progress) => {
                (node.clone(), LoopEvent::Progress(node, progress))
            }
            AgentEvent::Done(node, done, at_ms, share) => match shared.answer(&node, done) {
                None => continue,
                Some(done) => (node.clone(), LoopEvent::Done(node, done, at_ms, share)),
            },
        };
        let Some(inbox) = shared
            .cluster_of(&node)
            .and_then(|cluster| shared.inbox(&cluster))
        else {
            // The node is in no cluster, so no loop needs its result. Acknowledge it so that the agent can discard it.
            if let LoopEvent::Done(node, done, ..) = event {
                let id = done.result.map(|r| r.id).unwrap_or_default();
                shared.acknowledge(&node, &id);
            } else if let Ok(Some(join)) = shared.store.read::<JoinRecord>(&Key::join(&node)) {
                shared.wake(&join.placement.cluster);
            }
            continue;
        };
        match event {
            LoopEvent::Wake | LoopEvent::Progress(..) => {
                // The remaining capacity is reserved for events that cannot be dropped, because waiting for room blocks all clusters.
                if inbox.max_capacity() - inbox.capacity() < DROP_THRESHOLD {
                    let _ = inbox.try_send(event);
                }
            }
            LoopEvent::Connected(..) | LoopEvent::Done(..) | LoopEvent::Fetched(..) => {
                // Fails if the cluster was forgotten just now.
                let _ = inbox.send(event).await;
            }
        }
    }
}

/// Masks the secrets before anything stores, cuts or shows the agent's text.
fn masked(shared: &Shared, mut event: AgentEvent) -> AgentEvent {
    match &mut event {
        AgentEvent::Progress(node, progress) => {
            progress.line = shared.secrets_on(node).mask(&progress.line);
        }
        AgentEvent::Done(node, done, ..) => {
            if let Some(result) = &mut done.result {
                let is_node = |text: &str| shared.cluster_of(text).is_some();
                shared.secrets_on(node).mask_result(result, is_node);
            }
        }
        AgentEvent::Connected(..) | AgentEvent::Disconnected(_) | AgentEvent::Reported(_) => {}
    }
    event
}
