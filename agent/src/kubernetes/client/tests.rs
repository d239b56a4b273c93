//! Tests the client and its calls against a fake API server.

use super::*;
use crate::kubernetes::prelude::*;
use crate::kubernetes::testing::FakeApi;
use crate::net::http::MAX_RESPONSE_BYTES;
use k8s_openapi::api::core::v1::{Node, Secret};
use serde_json::json;
use tokio::net::TcpListener;

const NODES: &str = "/api/v1/nodes";
const NODE: &str = "/api/v1/nodes/a";

#[tokio::test]
async fn an_error_includes_the_status_and_its_message() {
    let fake = FakeApi::start().await;
    let forbidden = r#"{"kind": "Status", "code": 403, "message": "nodes is forbidden"}"#;
    for (status, body, reason) in [
        (403, forbidden, "nodes is forbidden"),
        (502, "<html>", "no reason given"),
    ] {
        fake.reply(NODE, status, body);
        let what = format!("kube-apiserver returned HTTP {status}: {reason}");
        let expected = Problem::new(Code::ApiRefused, what).at(NODE);
        assert_eq!(Api::<Node>::all(fake.kube()).find("a").await, Err(expected));
    }
}

#[tokio::test]
async fn an_answer_that_does_not_parse_is_an_error() {
    let fake = FakeApi::start().await;
    let nodes = Api::<Node>::all(fake.kube());
    let odd = r#"{"metadata": {}, "spec": {"taints": "none"}}"#;
    for body in ["", "<html>", "null", "{}", r#"{"metadata": {"#, odd] {
        fake.reply(NODE, 200, body);
        assert_eq!(nodes.find("a").await.unwrap_err().code, Code::ClusterObject);
    }
    let with_odd = format!(r#"{{"items": [{odd}]}}"#);
    for (status, body) in [(404, ""), (200, "<html>"), (200, "{}"), (200, &*with_odd)] {
        fake.reply(NODES, status, body);
        assert!(nodes.list_all(&everything()).await.is_err(), "{body}");
        assert!(nodes.list_cached(&everything()).await.is_err(), "{body}");
    }
}

#[tokio::test]
async fn an_error_quotes_no_value() {
    let fake = FakeApi::start().await;
    fake.put(
        "/api/v1/namespaces/a/secrets/b",
        json!({"data": "c2VjcmV0"}),
    );
    let read = Api::<Secret>::namespaced(fake.kube(), "a").find("b").await;
    let problem = read.unwrap_err().to_string();
    assert!(!problem.contains("c2VjcmV0"), "{problem}");
}

#[tokio::test]
async fn a_list_is_read_to_its_last_page() {
    let fake = FakeApi::start().await;
    let page = |name, next| json!({"metadata": {"continue": next}, "items": [{"metadata": {"name": name, "managedFields": [{}]}}]});
    fake.put(NODES, page("a", "b+="));
    fake.put(&format!("{NODES}?continue=b%2B%3D"), page("b", ""));
    let nodes = Api::<Slim<Node>>::all(fake.kube());
    let listed = nodes.list_all(&everything()).await.unwrap();
    assert_eq!(Vec::from_iter(listed.iter().map(Slim::name)), ["a", "b"]);
    assert_eq!(listed[0].metadata.managed_fields, None);
}

#[tokio::test]
async fn a_response_has_a_size_limit() {
    let fake = FakeApi::start().await;
    fake.reply(NODE, 200, &" ".repeat(MAX_RESPONSE_BYTES + 1));
    let read = Api::<Node>::all(fake.kube()).find("a").await;
    assert_eq!(read.unwrap_err().code, Code::AnswerTooLarge);
}

#[tokio::test]
async fn a_connection_is_reused_until_the_server_closes_it() {
    let fake = FakeApi::start().await;
    let nodes = Api::<Node>::all(fake.kube());
    for _ in 0..2 {
        for _ in 0..5 {
            assert_eq!(nodes.find("a").await, Ok(None));
        }
        assert_eq!(fake.close_connections(), 1);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_silent_server_and_a_closed_port_give_no_answer() {
    let fake = FakeApi::start().await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = Target {
        port: silent.local_addr().unwrap().port(),
        ..admin_target(&fake.paths).unwrap()
    };
    let nodes = Api::<Node>::all(connect(target, Duration::from_millis(200)).unwrap());
    let late = nodes.find("a").await.unwrap_err();
    drop(silent);
    let refused = nodes.find("a").await.unwrap_err();
    for (problem, cause) in [(late, "timed out after 200 ms"), (refused, "refused")] {
        assert_eq!(problem.code, Code::NoAnswer);
        assert!(problem.what.contains(cause), "{problem}");
    }
}
