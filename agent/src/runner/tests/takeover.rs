//! Tests how the agent finds a coordinator that was restored on another machine, and how it treats the old one.

use super::*;
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;

const OLD: u64 = 1_700_000_000;
const NEW: u64 = 1_700_000_900 << EPOCH_RESTORE_SHIFT | 1_700_000_901;

async fn second(node: &Node) -> Coordinator {
    Coordinator::with_ca(node.ca.clone(), Answers::default()).await
}

#[tokio::test]
async fn an_announced_address_is_dialled_when_the_first_is_gone() {
    let (node, mut first) = Node::new().await;
    let mut other = second(&node).await;
    let _agent = node.start().await;
    let mut session = first.session().await;
    session
        .welcome(OLD, &[&other.endpoint, &first.endpoint])
        .await;
    session.deliver(&short_at_epoch(1, OLD), &[]).await;
    assert_eq!(accepted(&mut session).await, id(1));
    first.stop();
    drop(session);
    // The result is sent to the coordinator's new address.
    let mut session = other.session().await;
    assert!(!session.hello.epoch_only);
    session.welcome(OLD + 1, &[]).await;
    assert_eq!(status(&session.done().await), OrderStatus::Succeeded);
}

#[tokio::test]
async fn the_old_coordinator_is_notified_and_refused() {
    let (mut node, mut old) = Node::new().await;
    let mut new = second(&node).await;
    let agent = node.start().await;
    let mut session = welcomed(&mut old, OLD).await;
    session.deliver(&short_at_epoch(1, OLD), &[]).await;
    session.done().await;
    agent.kill().await;
    // This is what `quorate-agent coordinator` does.
    node.endpoints.insert(0, new.endpoint.clone());
    let agent = node.start().await;
    let mut session = new.session().await;
    assert_eq!(session.hello.highest_epoch, OLD);
    session.welcome(NEW, &[]).await;
    // The agent runs orders from the new coordinator while it notifies the old one.
    session.deliver(&short_at_epoch(2, NEW), &[]).await;
    assert_eq!(status(&session.done().await), OrderStatus::Succeeded);
    let notification = old.session().await;
    assert!(notification.hello.epoch_only);
    assert_eq!(notification.hello.highest_epoch, NEW);
    assert_eq!(notification.hello.epoch_proof, NEW.to_be_bytes());
    notification.goodbye("there is a newer coordinator").await;
    drop(notification);

    // While the new coordinator is down, the agent dials the old one and rejects its welcome.
    new.stop();
    drop(session);
    let mut stale = old.session().await;
    assert!(!stale.hello.epoch_only);
    stale.welcome(OLD + 100, &[]).await;
    stale.try_deliver(&short_at_epoch(3, OLD + 100)).await;
    assert!(accepts_nothing(&mut stale).await);
    assert!(agent.problems().contains(&"stale-coordinator".to_owned()));
    assert_eq!(node.script.runs(), 2);
    agent.kill().await;
    // The proof survives a restart of the agent.
    let _agent = node.start().await;
    let stale = old.session().await;
    assert_eq!(stale.hello.epoch_proof, NEW.to_be_bytes());
}
