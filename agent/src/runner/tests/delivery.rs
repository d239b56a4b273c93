//! Tests redelivery, orders with secrets, and orders from a stale coordinator.

use super::*;

#[tokio::test]
async fn a_redelivery_returns_the_record_and_runs_nothing() {
    let (node, mut coordinator, agent, mut session) = connected().await;
    session.deliver(&install(1, "now"), &[]).await;
    let first = session.done().await;
    drop(session);
    let mut session = welcomed(&mut coordinator, 1).await;
    assert_eq!(session.hello.finished_unacknowledged, [id(1)]);
    // The result is resent automatically, because it was not acknowledged.
    assert_eq!(session.done().await.result, first.result);
    session.deliver(&install(1, "now"), &[]).await;
    assert_eq!(session.done().await.result, first.result);
    session.acknowledge(&id(1)).await;
    session.deliver(&short(2), &[]).await;
    wait_for_result(&mut session, 2).await;
    session.acknowledge(&id(2)).await;
    session.deliver(&install(1, "now"), &[]).await;
    assert_eq!(session.done().await.result, first.result);
    // The order does not run again after an agent crash and a coordinator restart either.
    agent.kill().await;
    drop(session);
    let agent = node.start().await;
    let mut session = welcomed(&mut coordinator, 2).await;
    assert!(session.hello.finished_unacknowledged.is_empty());
    session.deliver(&install(1, "now"), &[]).await;
    assert_eq!(session.done().await.result, first.result);
    assert_eq!(node.script.runs(), 2);
    agent.stop().await;
}

#[tokio::test]
async fn a_result_is_resent_until_it_is_acknowledged() {
    let (node, mut coordinator, _agent, mut session) = connected().await;
    session.deliver(&short(1), &[]).await;
    let first = session.done().await;
    // The result is resent in the same session, because the coordinator may have failed to store it.
    assert_eq!(session.done().await.result, first.result);
    drop(session);
    let mut session = welcomed(&mut coordinator, 1).await;
    assert_eq!(session.done().await.result, first.result);
    session.acknowledge(&id(1)).await;
    // One more copy may be in flight, but the next session has none.
    session.deliver(&short(2), &[]).await;
    wait_for_result(&mut session, 2).await;
    session.acknowledge(&id(2)).await;
    session.deliver(&short(2), &[]).await;
    wait_for_result(&mut session, 2).await;
    drop(session);
    let session = welcomed(&mut coordinator, 1).await;
    assert!(session.hello.finished_unacknowledged.is_empty());
    assert_eq!(node.script.runs(), 2);
}

#[tokio::test]
async fn a_stale_coordinator_is_refused() {
    let (node, mut coordinator) = Node::new().await;
    let agent = node.start().await;
    let session = welcomed(&mut coordinator, 5).await;
    drop(session);
    let mut stale = welcomed(&mut coordinator, 4).await;
    assert_eq!(stale.hello.highest_epoch, 5);
    // The agent ends the session before any order could come.
    stale.try_deliver(&short(1)).await;
    assert!(accepts_nothing(&mut stale).await);
    agent.kill().await;
    // The fence survives a restart.
    let agent = node.start().await;
    let mut stale = welcomed(&mut coordinator, 4).await;
    assert!(stale.next(Some).await.is_none());
    let mut session = welcomed(&mut coordinator, 5).await;
    session.deliver(&short_at_epoch(2, 4), &[]).await;
    expect_result(&mut session, OrderStatus::Refused, "stale-coordinator").await;
    assert_eq!(node.script.runs(), 0);
    assert_eq!(agent.problems()[0], "stale-coordinator");
}

#[tokio::test]
async fn an_older_generation_is_refused() {
    let at_generation = |number, generation| Order {
        generation,
        ..short(number)
    };
    let (node, _coordinator, _agent, mut session) = connected().await;
    session.deliver(&at_generation(1, 3), &[]).await;
    assert_eq!(status(&session.done().await), OrderStatus::Succeeded);
    session.acknowledge(&id(1)).await;
    session.deliver(&at_generation(2, 2), &[]).await;
    expect_result(&mut session, OrderStatus::Refused, "stale-generation").await;
    assert_eq!(node.script.runs(), 1);
}

#[tokio::test]
async fn a_sealed_result_is_recomputed_and_never_stored() {
    let (node, _coordinator, _agent, mut session) = connected().await;
    for run in 1..=2 {
        session.deliver(&export(1), &[]).await;
        let done = session.done().await;
        let material = JoinMaterial::decode(done.sealed.as_slice()).expect("material");
        assert_eq!(material.token, format!("secret {run}"));
    }
    let record = std::fs::read(journal::path_of(&node.paths().journal(), &id(1))).expect("record");
    assert!(!String::from_utf8_lossy(&record).contains("secret"));
}

#[tokio::test]
async fn secrets_reach_the_order_without_being_stored() {
    let (node, _coordinator, _agent, mut session) = connected().await;
    let material = JoinMaterial {
        token: "very-secret".to_owned(),
        ..JoinMaterial::default()
    };
    session.deliver(&join(1), &material.encode_to_vec()).await;
    let done = session.done().await;
    assert_eq!(done.result.expect("result").ca_pem, "very-secret");
    assert!(!sealed::exists(&node.paths(), &id(1)));
    let mut entry = journal::read(&node.paths(), &id(1))
        .expect("read")
        .expect("there");
    assert!(entry.sealed);
    // The script put the secret into the result on purpose. The rest of the entry must not contain it.
    entry.state = journal::State::Accepted;
    assert!(
        !serde_json::to_string(&entry)
            .expect("text")
            .contains("very-secret")
    );
}
