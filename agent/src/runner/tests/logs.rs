//! Tests log queries and the advice that refers to logs.

use super::*;
use quorate_proto::v1::{LogComponent, LogQuery, LogReply};

async fn ask(session: &mut Session, component: LogComponent) -> LogReply {
    let query = LogQuery {
        id: 7,
        component: component.into(),
        tail: 10,
        ..LogQuery::default()
    };
    session.send(ToAgent::LogQuery(query)).await;
    log_reply(session).await
}

#[tokio::test]
async fn logs_are_read_while_an_order_runs_and_are_not_journaled() {
    let (node, mut coordinator) = Node::new().await;
    let folder = node.paths().at("/var/log/pods/kube-system_etcd-n1_ab/etcd");
    std::fs::create_dir_all(&folder).unwrap();
    let record = "2026-01-01T00:00:00Z stderr F started with --token=abc\n";
    std::fs::write(folder.join("0.log"), record).unwrap();
    let agent = node.start().await;
    let mut session = welcomed(&mut coordinator, 1).await;
    let busy = install(1, "wait");
    session.deliver(&busy, &[]).await;

    let reply = ask(&mut session, LogComponent::Etcd).await;
    assert_eq!(reply.id, 7);
    let lines = reply.page.unwrap().lines;
    assert_eq!(lines[0].text, "started with --token=[redacted]");
    let absent = ask(&mut session, LogComponent::KubeScheduler).await;
    assert_eq!(absent.problem.unwrap().code, "log-absent");
    let hello = agent.runner.hello();
    assert!(hello.finished_unacknowledged.is_empty());
    assert_eq!(hello.running_orders, [busy.id]);
    node.script.go.notify_one();
    session.done().await;
}

#[test]
fn advice_names_the_node() {
    let problem = Problem::unlisted("failed", "it failed").next("quorate logs NODE etcd");
    let mut result = executor::failed("", problem);
    executor::insert_node_name(&mut result, "cp1");
    assert_eq!(result.problem.unwrap().next, "quorate logs cp1 etcd");
}
