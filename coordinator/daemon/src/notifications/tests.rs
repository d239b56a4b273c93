//! Tests a whole coordinator against a webhook and a scripted mail server. A host test has a real mail server.

mod servers;
mod setup;

use crate::testing::*;
use quorate_planner::model::{ActiveOperation, Shutdown, ShutdownTarget, Time};
use quorate_proto::v1::*;
use quorate_state::ClusterRecord;
use quorate_state::backups::Origin;
use quorate_store::{Key, Transaction};
use serde_json::json;
use servers::Hook;
use std::time::Duration;
use tokio::time::sleep;

const FILE: &str =
    "{name: a, distribution: etcd, nodes: [{name: n1, address: 10.0.0.1, roles: [etcd]}]}";
/// In this time, a finding would be told with the tests' delay of one second.
const SEVERAL_ROUNDS: Duration = Duration::from_secs(4);

/// A cluster that has formed, and whose only agent is away.
fn with_lost_node() -> ClusterRecord {
    let mut record = ClusterRecord::new("id".into(), quorate_spec::resolve::valid(FILE));
    record.bootstrap_node = Some("n1".into());
    record
}

/// Stores the settings directly, because a request may not ask for so short a delay.
async fn watching(record: ClusterRecord, webhook: &Hook, heartbeat: &Hook) -> TestEnv {
    let env = TestEnv::new().await;
    env.node("n1").await;
    let settings = json!({"webhook": webhook.url, "heartbeat": heartbeat.url, "delay_seconds": 1});
    let change = Transaction::new()
        .put(Key::notifications(), &settings)
        .put(Key::cluster("a"), &record);
    env.store().commit(change).await.unwrap();
    env
}

fn shown(env: &TestEnv) -> NotificationStatus {
    env.daemon.parts.notifications.status().unwrap()
}

#[tokio::test]
async fn the_next_leader_neither_repeats_nor_forgets_what_was_told() {
    let (webhook, heartbeat) = (Hook::start().await, Hook::start().await);
    let env = watching(with_lost_node(), &webhook, &heartbeat).await;
    until(|| async { shown(&env).channels[0].delivered_unix_ms != 0 }).await;
    let events = webhook.documents()[0]["events"].clone();
    // The unknown quorum is only an effect.
    assert_eq!(events.as_array().unwrap().len(), 1, "{events}");
    assert_eq!(
        (&events[0]["name"], &events[0]["state"]),
        (&json!("n1/Agent"), &json!("open"))
    );
    sleep(Duration::from_secs(1)).await;

    let env = env.restart().await;
    sleep(SEVERAL_ROUNDS).await;
    assert_eq!(
        (webhook.documents().len(), heartbeat.documents().len()),
        (1, 0)
    );
    assert_eq!(shown(&env).incidents[0].name, "n1/Agent");

    let forgotten = Transaction::new().delete(Key::cluster("a"));
    env.store().commit(forgotten).await.unwrap();
    until(|| async { heartbeat.documents().len() == 1 }).await;
    assert_eq!(
        (shown(&env).incidents.len(), webhook.documents().len()),
        (0, 1)
    );
}

#[tokio::test]
async fn the_next_leader_delivers_what_a_failing_channel_has_not_taken() {
    let (webhook, heartbeat) = (Hook::start().await, Hook::start().await);
    webhook.answer(503);
    let env = watching(with_lost_node(), &webhook, &heartbeat).await;
    until(|| async { shown(&env).channels[0].problem.is_some() }).await;
    sleep(Duration::from_secs(1)).await;

    let env = env.restart().await;
    assert_eq!(shown(&env).channels[0].waiting, 1);
    let warnings = env.status().await.clusters.remove(0).warnings;
    assert_eq!(
        warnings[0].what,
        "the last notification by webhook has failed"
    );
    webhook.answer(200);
    // The first pause is 15 seconds.
    sleep(Duration::from_secs(12)).await;
    until(|| async { shown(&env).channels[0].problem.is_none() }).await;
    let documents = webhook.documents();
    assert_eq!(documents.len(), 2);
    assert_eq!(documents[0]["events"], documents[1]["events"]);
    assert_eq!(shown(&env).channels[0].waiting, 0);
}

#[tokio::test]
async fn a_rehearsal_is_silent() {
    let (webhook, heartbeat) = (Hook::start().await, Hook::start().await);
    let mut record = with_lost_node();
    record.origin = Some(Origin {
        is_rehearsal: true,
        ..Origin::default()
    });
    let env = watching(record, &webhook, &heartbeat).await;
    sleep(SEVERAL_ROUNDS).await;
    assert_eq!(
        (webhook.documents().len(), heartbeat.documents().len()),
        (0, 0)
    );
    assert!(shown(&env).silence.contains("rehearsal"));
}

#[tokio::test]
async fn a_stopped_cluster_causes_no_message_and_no_heartbeat() {
    let (webhook, heartbeat) = (Hook::start().await, Hook::start().await);
    let stopped = Shutdown::new(ShutdownTarget::Stopped, Time(0));
    let record = with_lost_node().with(ActiveOperation::Shutdown(stopped));
    let env = watching(record, &webhook, &heartbeat).await;
    sleep(SEVERAL_ROUNDS).await;
    assert_eq!(
        (webhook.documents().len(), heartbeat.documents().len()),
        (0, 0)
    );

    let forgotten = Transaction::new().delete(Key::cluster("a"));
    env.store().commit(forgotten).await.unwrap();
    until(|| async { heartbeat.documents().len() == 1 }).await;
}
