//! Probes real etcd members through correct and misconfigured endpoints.

use super::client::{Requests, with_pair};
use super::*;
use crate::etcd::testing::TestCluster;
use crate::paths::Paths;
use crate::testing::fixtures::leaf;
use quorate_pki::{Usage, inspect_pem};
use std::time::SystemTime;

/// Returns a caller with the credentials of a member of `cluster`.
fn caller(cluster: &TestCluster, host: &str) -> ProbeClient {
    let leaf = leaf("agent", &[], Usage::Client, Duration::from_secs(3600));
    let ca = cluster.ca();
    let pair = ca.issue(&leaf, SystemTime::now()).unwrap();
    let pem = Some((pair.issued.cert_pem.as_str(), pair.key_pem.as_str()));
    let credentials = with_pair(ca.cert_pem().to_owned(), pem).unwrap();
    ProbeClient {
        host: host.to_owned(),
        expected: host.to_owned(),
        as_client: Some((credentials, Requests::Etcd)),
        paths: Paths::default(),
    }
}

fn address(cluster: &TestCluster) -> SocketAddr {
    cluster.access(1).authority().parse().unwrap()
}

fn server(cluster: &TestCluster) -> ServingMember {
    let text = std::fs::read_to_string(cluster.home(1).join("both.crt")).unwrap();
    ServingMember {
        name: "n1".into(),
        fingerprint: inspect_pem(&text).unwrap().remove(0).fingerprint,
    }
}

async fn probe(
    caller: &ProbeClient,
    at: SocketAddr,
    servers: &[ServingMember],
) -> Result<Vec<String>, String> {
    let attempts = dial_all(caller, &[at], servers).await;
    verdict::evaluate(&attempts, servers, caller.identifies_servers())
        .map_err(|problem| problem.code)
}

#[tokio::test]
async fn detects_where_an_endpoint_leads() {
    let ours = TestCluster::start().await;
    let other = TestCluster::start().await;
    let here = address(&ours);
    let there = address(&other);
    let host = here.ip().to_string();
    let servers = [server(&ours)];
    let caller = caller(&ours, &host);
    assert_eq!(probe(&caller, here, &servers).await.unwrap(), ["n1"]);
    assert_eq!(probe(&caller, here, &[]).await, Ok(vec![]));
    let absent = [server(&ours), ServingMember::default()];

    let refused = probe(&caller, here, &absent).await;
    assert_eq!(refused.unwrap_err(), "endpoint-member-missing");
    // The test CA's name does not look like that of any known distribution.
    let refused = probe(&caller, there, &servers).await;
    assert_eq!(refused.unwrap_err(), "endpoint-terminates-tls");
    let closed = SocketAddr::new(here.ip(), 1);
    let refused = probe(&caller, closed, &servers).await;
    assert_eq!(refused.unwrap_err(), "endpoint-unreachable");
    let misnamed = ProbeClient {
        host: "lb.example".into(),
        expected: "lb.example".into(),
        ..caller.clone()
    };
    let refused = probe(&misnamed, here, &servers).await;
    assert_eq!(refused.unwrap_err(), "endpoint-name-not-covered");
    // Until the members' certificates cover the endpoint's name, another of their names is accepted.
    let pending = ProbeClient {
        expected: here.ip().to_string(),
        ..misnamed.clone()
    };
    assert_eq!(probe(&pending, here, &servers).await.unwrap(), ["n1"]);
    let anonymous = ProbeClient {
        as_client: None,
        ..caller.clone()
    };
    assert_eq!(probe(&anonymous, here, &servers).await, Ok(vec![]));
    // One of two addresses is dead.
    let attempts = dial_all(&caller, &[here, closed], &servers).await;
    let problem = verdict::evaluate(&attempts, &servers, true).unwrap_err();
    assert_eq!(problem.code, "endpoint-fails-sometimes");
    assert!(attempts.len() <= MIN_CONNECTIONS, "{}", attempts.len());
}

#[tokio::test]
async fn a_name_that_does_not_resolve() {
    let nowhere = ("nowhere.invalid".to_owned(), 6443);
    let problem = resolve(&nowhere).await.unwrap_err();
    assert_eq!(problem.code, "endpoint-name-unresolved");
    let six = resolve(&("::1".to_owned(), 6443)).await.unwrap();
    assert_eq!(six, ["[::1]:6443".parse().unwrap()]);
}
