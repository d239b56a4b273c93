//! Calls every method in the descriptor with every role, and compares the outcome with the authorization table.

use crate::server::authorize::rule;
use crate::server::authorize::tests::described as methods;
use crate::testing::*;
use http::uri::PathAndQuery;
use quorate_pki::Role;
use quorate_proto::v1::Problem;
use tokio::time::timeout;
use tonic::Request;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

/// Calls a method with an empty message, which every method can decode. Returns `None` if the call was authorized.
async fn refusal(channel: &Channel, path: &str) -> Option<Problem> {
    let mut client = Grpc::new(channel.clone());
    client.ready().await.unwrap();
    let path = PathAndQuery::try_from(path).unwrap();
    let call = client.unary(Request::new(()), path, ProstCodec::<(), ()>::default());
    // A stream that stays open was authorized.
    let answer = timeout(TIMEOUT / 5, call).await.ok()?;
    let problem = problem(&answer.err()?);
    let refused = problem.code.starts_with("denied-role") || problem.code == "denied-method";
    refused.then_some(problem)
}

#[tokio::test]
async fn every_method_by_every_role() {
    let env = TestEnv::new().await;
    let callers = [
        (Role::Viewer, env.user("eve", "viewer").await),
        (Role::Operator, env.user("otto", "operator").await),
        (Role::Admin, env.admin.clone()),
        (Role::Agent, env.node("n1").await.material),
    ];
    for (role, material) in &callers {
        let channel = env.channel(material).await;
        for path in methods().iter().filter(|path| !path.contains("Enrollment")) {
            let refused = refusal(&channel, path).await;
            let admitted = rule(path).is_some_and(|allowed| allowed.admits(Some(*role)));
            assert_eq!(refused.is_none(), admitted, "{role:?} {path}: {refused:?}");
        }
    }
}

#[tokio::test]
async fn only_enrollment_works_without_a_certificate() {
    let env = TestEnv::new().await;
    let pin = env.token("").await.pin;
    let channel = env.enrollment_channel(&pin).await.unwrap();
    for path in methods() {
        let refused = refusal(&channel, &path).await;
        assert_eq!(refused.is_none(), path.ends_with("/Enroll"), "{path}");
    }
}

#[tokio::test]
async fn unlisted_methods_are_denied() {
    let env = TestEnv::new().await;
    let channel = env.channel(&env.admin).await;
    for path in [
        "/quorate.v1.Operator/NewOne",
        "/quorate.v1.Operator/listnodes",
        "/quorate.v1.Operator/ListNodes/",
        "//quorate.v1.Operator/ListNodes",
        "/quorate.v1.Operator/../Operator/ListNodes",
        "/quorate.v1.Operator/%4cistNodes",
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        "/",
    ] {
        let refused = refusal(&channel, path).await;
        let code = refused.map(|problem| problem.code);
        assert_eq!(code.as_deref(), Some("denied-method"), "{path}");
    }
    // The table and the router both ignore the query string.
    let with_query = "/quorate.v1.Operator/ListNodes?x";
    assert_eq!(refusal(&channel, with_query).await, None);
}
