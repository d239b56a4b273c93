use super::*;
use quorate_proto::limits::ACTIVE_REPORT_MS;
use quorate_proto::v1::coordinator_message::Message;
use quorate_proto::v1::{Acknowledge, Isolation};

fn node(id: &str) -> Node {
    Node {
        id: id.to_owned(),
        name: "n1".to_owned(),
    }
}

fn peer() -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 4000))
}

async fn open(sessions: &Sessions, node: Node) -> (Session, Outbox) {
    let (sender, messages) = outbox();
    let session = sessions.open(node, Hello::default(), peer(), sender).await;
    (session.expect("a session"), messages)
}

async fn connected() -> (Sessions, mpsc::Receiver<Event>, Session, Outbox) {
    let (sessions, events) = Sessions::new();
    let (session, outbox) = open(&sessions, node("a")).await;
    (sessions, events, session, outbox)
}

fn message(id: usize) -> CoordinatorMessage {
    Message::Acknowledge(Acknowledge { id: id.to_string() }).into()
}

#[tokio::test]
async fn a_newer_session_ends_the_older_one() {
    let (sessions, mut events, old, mut old_outbox) = connected().await;
    let (new, mut outbox) = open(&sessions, node("a")).await;
    assert!(old.ended.is_cancelled() && !new.ended.is_cancelled());
    assert!(old_outbox.recv().await.is_none());

    // Messages of the old session are ignored.
    sessions.report(&old, NodeReport::default());
    sessions.close(&old, false).await;
    let view = sessions.view("n1").unwrap();
    assert!(view.connected && view.report.is_none());

    sessions.send("n1", message(1)).unwrap();
    assert_eq!(*outbox.recv().await.unwrap(), message(1));
    assert!(matches!(events.recv().await, Some(Event::Connected { .. })));
    assert!(matches!(events.recv().await, Some(Event::Connected { .. })));
    assert!(events.try_recv().is_err());

    sessions.close(&new, true).await;
    assert!(matches!(
        events.recv().await,
        Some(Event::Disconnected { clean: true, .. })
    ));
    assert!(!sessions.view("n1").unwrap().connected);
    assert_eq!(
        sessions.send("n1", message(1)),
        Err(SendError::NotConnected)
    );
}

#[tokio::test]
async fn an_agent_that_does_not_read_fills_its_own_queue_only() {
    let (sessions, _events, _session, _outbox) = connected().await;
    for at in 0..OUTBOX {
        sessions.send("n1", message(at)).unwrap();
    }
    assert_eq!(sessions.send("n1", message(0)), Err(SendError::Full));
    assert_eq!(
        sessions.send("n2", message(0)),
        Err(SendError::NotConnected)
    );
}

#[tokio::test]
async fn repeated_sessions_exhaust_only_that_nodes_quota() {
    let (sessions, mut events) = Sessions::new();
    for _ in 0..quota::RESULTS {
        open(&sessions, node("a")).await;
    }
    let another = |node| sessions.open(node, Hello::default(), peer(), outbox().0);
    assert!(another(node("a")).await.is_none());
    let name = "n2".to_owned();
    assert!(another(Node { name, ..node("b") }).await.is_some());
    drop(events.recv().await);
    assert!(another(node("a")).await.is_some());
}

#[tokio::test]
async fn revocation_applies_to_the_identity_and_not_the_name() {
    let (sessions, mut events) = Sessions::new();
    let (session, mut outbox) = open(&sessions, node("new")).await;
    sessions.revoke(&node("old"), "revoked").await;
    assert!(!session.ended.is_cancelled());
    sessions.revoke(&node("new"), "revoked").await;
    assert!(session.ended.is_cancelled());
    assert_eq!(*outbox.recv().await.unwrap(), goodbye("revoked"));
    assert!(sessions.view("n1").is_none());
    events.recv().await.unwrap();
    assert!(matches!(
        events.recv().await,
        Some(Event::Disconnected { clean: false, .. })
    ));
}

#[tokio::test]
async fn progress_is_dropped_when_the_event_queue_is_full() {
    let (sessions, events, session, _outbox) = connected().await;
    for sequence in 1..2 * EVENTS as u64 {
        sessions.progress(&session, progress(sequence));
    }
    assert_eq!(events.len(), EVENTS);
}

fn progress(sequence: u64) -> OrderProgress {
    OrderProgress {
        id: "o1".to_owned(),
        sequence,
        line: "unpacks".to_owned(),
        activity: None,
    }
}

/// The sequence numbers of the progress that has been passed on.
fn lines(events: &mut mpsc::Receiver<Event>) -> Vec<u64> {
    let mut seen = Vec::new();
    while let Ok(event) = events.try_recv() {
        if let Event::Progress { progress, .. } = event {
            seen.push(progress.sequence);
        }
    }
    seen
}

#[tokio::test]
async fn a_repeated_activity_is_passed_on() {
    let (sessions, mut events, session, _outbox) = connected().await;
    for _ in 0..2 {
        let mut line = progress(0);
        line.activity = Some(Default::default());
        sessions.progress(&session, line);
    }
    assert_eq!(lines(&mut events), [0, 0]);
}

#[tokio::test]
async fn progress_is_not_repeated_after_an_agent_restart() {
    let (sessions, mut events, before, _outbox) = connected().await;
    sessions.progress(&before, progress(1));
    let (after, _outbox) = open(&sessions, node("a")).await;
    for sequence in [1, 2] {
        sessions.progress(&after, progress(sequence));
    }
    sessions.progress(&before, progress(3));
    let seen = lines(&mut events);
    assert_eq!(seen, [1, 2], "the replaced session's lines are ignored");
}

#[tokio::test]
async fn a_report_updates_the_clock_offset_and_liveness() {
    let (sessions, _events, session, _outbox) = connected().await;
    let report = NodeReport {
        sequence: 3,
        unix_ms: quorate_system::clock::unix_ms() - 60_000,
        ..NodeReport::default()
    };
    sessions.report(&session, report);
    let view = sessions.view("n1").unwrap();
    assert_eq!(view.report.as_ref().unwrap().sequence, 3);
    assert!((-61_000..=-59_000).contains(&view.clock_offset_ms));
    assert!(view.is_alive(Instant::now()));
    assert!(!view.is_alive(Instant::now() + std::time::Duration::from_secs(46)));
}

/// The spread is the time needed to accept them all again.
#[tokio::test]
async fn at_shutdown_agents_are_asked_to_spread_their_reconnects() {
    let (sessions, mut events) = Sessions::new();
    tokio::spawn(async move { while events.recv().await.is_some() {} });
    let mut outboxes = Vec::new();
    for at in 0..50 {
        let node = Node {
            name: format!("n{at}"),
            ..node("a")
        };
        outboxes.push(open(&sessions, node).await.1);
    }
    sessions.end_all("it stops");
    for outbox in &mut outboxes {
        let received = outbox.recv().await.and_then(|received| received.message);
        let Some(Message::Goodbye(goodbye)) = received else {
            panic!("no goodbye: {received:?}");
        };
        assert_eq!(goodbye.return_within_ms, 50 / RETURN_PER_MS);
    }
}

#[tokio::test]
async fn an_unchanged_report_causes_no_event_while_idle() {
    let (sessions, mut events, session, _outbox) = connected().await;
    let report = |sequence, installed: &str| NodeReport {
        sequence,
        markers: Some(quorate_proto::v1::Markers {
            install: installed.to_owned(),
            ..Default::default()
        }),
        ..NodeReport::default()
    };
    events.recv().await;
    for (sequence, report_ms, installed, sent) in [
        (1, IDLE_REPORT_MS, "", true),
        (2, IDLE_REPORT_MS, "", false),
        (3, WATCHED_IDLE_REPORT_MS, "x", true),
        (4, WATCHED_IDLE_REPORT_MS, "x", false),
        (5, ACTIVE_REPORT_MS, "x", true),
        (6, IDLE_REPORT_MS, "x", false),
    ] {
        let pace = Pace {
            report_ms,
            ..Pace::default()
        };
        sessions.send("n1", Message::Pace(pace).into()).unwrap();
        sessions.report(&session, report(sequence, installed));
        assert_eq!(events.try_recv().is_ok(), sent, "report {sequence}");
    }
}

/// A node with isolation enabled stops its pods if its heartbeats get no reply.
#[tokio::test]
async fn heartbeats_are_answered_only_if_isolation_may_be_enabled() {
    let (sessions, _events, session, _outbox) = connected().await;
    assert!(
        sessions.heartbeat(&session, 0),
        "an earlier session may have enabled isolation"
    );
    let isolation_enabled = Some(Isolation::default());
    // In the last case the node has left its cluster, and may not know that isolation is disabled.
    for (isolation, answered) in [(None, false), (isolation_enabled, true), (None, true)] {
        let pace = Pace {
            isolation,
            ..Pace::default()
        };
        sessions.send("n1", Message::Pace(pace).into()).unwrap();
        assert_eq!(sessions.heartbeat(&session, 0), answered);
    }
}

#[tokio::test]
async fn the_default_pace_is_not_sent_to_a_new_session() {
    let (sessions, _events, _session, mut outbox) = connected().await;
    for (pace, sent) in [
        (at_rest(), false),
        (Pace::default(), true),
        (at_rest(), true),
    ] {
        sessions.send("n1", Message::Pace(pace).into()).unwrap();
        assert_eq!(outbox.try_recv().is_ok(), sent);
    }
}

#[tokio::test]
async fn queued_results_are_limited_by_the_quota() {
    let large = quorate_proto::limits::MAX_MESSAGE_BYTES / 3;
    for (bytes, most) in [(0, quota::RESULTS), (large, 2)] {
        let (sessions, mut events) = Sessions::new();
        let done = Box::new(OrderDone {
            result: Some(quorate_proto::v1::OrderResult::default()),
            sealed: vec![0; bytes],
            report: 0,
        });
        // A new session does not reset the quota.
        let (older, _outbox) = open(&sessions, node("a")).await;
        let (session, _outbox) = open(&sessions, node("a")).await;
        while events.try_recv().is_ok() {}
        for by in [&older, &session].into_iter().cycle().take(most + 1) {
            sessions.done(by, done.clone()).await;
        }
        let waiting = std::iter::from_fn(|| events.try_recv().ok());
        let results = waiting.filter(|event| matches!(event, Event::Done { .. }));
        assert_eq!(results.count(), most);
        sessions.done(&session, done).await;
        assert_eq!(events.len(), 1, "handled results release their quota");
    }
}

#[tokio::test]
async fn omitted_certificates_are_kept_from_the_previous_report() {
    let (sessions, mut events, session, _outbox) = connected().await;
    events.recv().await;
    for (sent, same_certificates, known, is_change) in [
        (2, false, 2, true),
        (0, true, 2, false),
        (0, true, 2, false),
        (0, false, 0, true),
    ] {
        let report = NodeReport {
            certificates: vec![Default::default(); sent],
            same_certificates,
            ..NodeReport::default()
        };
        sessions.report(&session, report);
        let kept = sessions.view("n1").unwrap().report.unwrap();
        assert_eq!(kept.certificates.len(), known);
        assert_eq!(events.try_recv().is_ok(), is_change);
    }
}
