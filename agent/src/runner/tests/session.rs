//! Tests the lifecycle of a session, and reconnection.

use super::*;
use crate::host::boot_clock;

#[tokio::test]
async fn a_session_from_hello_to_goodbye() {
    let (_node, _coordinator, agent, mut session) = connected().await;
    assert_eq!(session.hello.node_id, "n1");
    assert_eq!(session.hello.highest_epoch, 0);
    assert_eq!(beat(&mut session).await, Some(1));
    assert_eq!(beat(&mut session).await, Some(2));
    session.deliver(&short(1), &[]).await;
    assert_eq!(accepted(&mut session).await, id(1));
    assert_eq!(
        progress(&mut session).await,
        Some((1, "at work".to_owned()))
    );
    let done = session.done().await;
    assert_eq!(
        (status(&done), done.result.expect("result").id),
        (OrderStatus::Succeeded, id(1))
    );
    // The first report was sent immediately. The second comes early, because an order has finished.
    assert_eq!(report(&mut session).await, Some(2));
    agent.stop.cancel();
    assert_eq!(
        goodbye(&mut session).await,
        Some("the agent is stopping".to_owned())
    );
    drop(session);
    agent.stop().await;
}

#[tokio::test]
async fn reports_on_the_endpoints_that_the_coordinator_watches() {
    let (_node, _coordinator, agent, mut session) = connected().await;
    let endpoint = watch_endpoint(&session, "lb.example").await;
    let watched = session
        .next(|message| {
            let FromAgent::Report(report) = message else {
                return None;
            };
            let dials = report.endpoint.map(|view| view.dials).unwrap_or_default();
            dials.into_iter().next()
        })
        .await;
    assert_eq!(watched.and_then(|it| it.endpoint), Some(endpoint));
    agent.stop().await;
}

/// The agent counts from the send time, because the coordinator counts from a moment between the send and the response.
#[tokio::test]
async fn an_acknowledged_heartbeat_records_its_send_time() {
    let (node, _coordinator, agent, mut session) = connected().await;
    let acknowledged = || crate::isolation::record::load_acknowledged(&agent.runner.settings.paths);
    beat(&mut session).await;
    let settings = v1::Isolation {
        fence_ms: 12_000,
        generation: 3,
        ..v1::Isolation::default()
    };
    session
        .send(ToAgent::Pace(Pace {
            heartbeat_ms: 500,
            isolation: Some(settings),
            ..Pace::default()
        }))
        .await;
    let sequence = beat(&mut session).await.expect("a heartbeat");
    assert_eq!(acknowledged(), None, "none was answered");
    let sent_before_ms = boot_clock::now_ms();
    beat(&mut session).await;
    let heard = v1::Heartbeat {
        sequence,
        unix_ms: 0,
    };
    session.send(ToAgent::Heard(heard)).await;
    let at = soon("the answer", async {
        loop {
            if let Some(at) = acknowledged() {
                return at;
            }
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert!(at <= sent_before_ms, "{at} {sent_before_ms}");
    let file = node.paths().state().join("isolation.json");
    assert!(file.exists(), "the isolation settings are stored on disk");
    agent.stop().await;
}

#[tokio::test]
async fn a_result_names_the_first_report_that_reflects_it() {
    let (_node, _coordinator, agent, mut session) = connected().await;
    assert_eq!(report(&mut session).await, Some(1));
    watch_endpoint(&session, "slow").await;
    session.deliver(&short(1), &[]).await;
    // An observation that started before the order finished is replaced by a fresh one.
    let done = session.done().await;
    assert!(done.report > 1);
    assert_eq!(report(&mut session).await, Some(done.report));
    agent.stop().await;
}

#[tokio::test]
async fn an_order_outlives_its_session() {
    let (node, mut coordinator, agent, mut session) = connected().await;
    session.deliver(&install(1, "wait"), &[]).await;
    accepted(&mut session).await;
    // Delivered twice while it runs.
    session.deliver(&install(1, "wait"), &[]).await;
    accepted(&mut session).await;
    drop(session);
    let mut session = welcomed(&mut coordinator, 1).await;
    assert_eq!(session.hello.running_orders, [id(1)]);
    // A renewed certificate ends the session and not the order.
    agent.redial.send_replace(());
    assert_eq!(
        goodbye(&mut session).await,
        Some("the certificate was renewed".to_owned())
    );
    drop(session);
    let mut session = welcomed(&mut coordinator, 1).await;
    node.script.go.notify_one();
    assert_eq!(status(&session.done().await), OrderStatus::Succeeded);
    assert_eq!(node.script.runs(), 1);
    drop(session);
    agent.stop().await;
}

#[tokio::test]
async fn reconnects_after_a_goodbye() {
    let (_node, mut coordinator, agent, session) = connected().await;
    session.goodbye("a newer session took over").await;
    let mut session = welcomed(&mut coordinator, 1).await;
    session.deliver(&short(1), &[]).await;
    assert_eq!(status(&session.done().await), OrderStatus::Succeeded);
    assert_eq!(agent.problems(), ["coordinator-goodbye"]);
}

#[tokio::test]
async fn waits_as_long_as_a_busy_coordinator_requests() {
    let (mut node, first) = Node::new().await;
    first.stop();
    let mut status = tonic::Status::resource_exhausted("too many agents at once");
    let wait = "300".parse().expect("value");
    status
        .metadata_mut()
        .insert(crate::link::failure::RETRY_AFTER, wait);
    let busy = Answers {
        busy: vec![status],
        ..Answers::default()
    };
    let mut coordinator = Coordinator::with_ca(node.ca.clone(), busy).await;
    node.endpoints = vec![coordinator.endpoint.clone()];
    let agent = node.start().await;
    let _session = coordinator.session().await;
    let (problems, waits) = agent.disconnections();
    assert_eq!(problems, ["coordinator-busy"]);
    assert!(waits[0] >= Duration::from_millis(300));
}

#[tokio::test]
async fn falls_back_to_the_next_endpoint() {
    let (mut node, mut coordinator) = Node::new().await;
    node.endpoints.insert(0, "127.0.0.1:1".to_owned());
    let agent = node.start().await;
    let _session = welcomed(&mut coordinator, 1).await;
    assert!(agent.problems().is_empty());
    assert!(agent.runner.hello().running_orders.is_empty());
}
