//! Tests of log streaming from an agent to an operator.

use crate::testing::*;
use quorate_proto::v1::*;

fn request(node: &str, follow: bool) -> ReadLogsRequest {
    ReadLogsRequest {
        node: node.to_owned(),
        component: LogComponent::KubeApiserver.into(),
        tail: u32::MAX,
        follow,
        ..ReadLogsRequest::default()
    }
}

#[tokio::test]
async fn a_log_is_followed_across_sessions_until_the_reader_is_revoked() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let mut session = connect(&env, &node).await;
    let mut operator = env.operator(&env.user("otto", "operator").await).await;
    let call = operator.read_logs(request("n1", true));
    let (pages, query) = tokio::join!(call, reply(&mut session, "one"));
    assert_eq!(query.tail, quorate_proto::limits::LOG_LINES);
    let mut pages = pages.unwrap().into_inner();
    assert_eq!(pages.message().await.unwrap().unwrap().lines[0].text, "one");

    drop(session);
    let mut session = connect(&env, &node).await;
    assert_eq!(reply(&mut session, "two").await.cursor, "one");
    assert_eq!(pages.message().await.unwrap().unwrap().lines[0].text, "two");

    let audit = env.audited("logs").await;
    let audit: Vec<_> = audit.iter().map(|it| (&*it.who, &*it.detail)).collect();
    assert_eq!(audit, [("operator/otto", "kube-apiserver of n1, followed")]);
    env.revoke_user("otto").await;
    let ended = problem(&pages.message().await.unwrap_err());
    assert_eq!(ended.code, "unauthenticated-certificate");
}

#[tokio::test]
async fn a_node_that_cannot_send_logs_is_named_with_the_reason() {
    let env = TestEnv::new().await;
    let code = async || code_of(env.as_admin().await.read_logs(request("n1", false)).await);
    assert_eq!(code().await, "missing-node");
    let node = env.node("n1").await;
    assert_eq!(code().await, "agent-away");
    let of_another_protocol = Hello {
        node_id: node.id.clone(),
        ..Hello::default()
    };
    let mut session = node.send_hello(of_another_protocol).await;
    session.welcome().await;
    env.report(&session, HostFacts::default()).await;
    assert_eq!(code().await, "agent-too-old");
}
