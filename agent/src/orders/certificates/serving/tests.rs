//! Tests that a real etcd serves new SANs.

use super::names::NodeSans;
use super::names::tests::names;
use super::*;
use crate::etcd::testing::TestCluster;
use crate::host::key_pair::Pair;
use crate::net::tls_probe::probe;
use crate::orders::testing::recording_at;
use crate::testing::temp_root::{temp_context, temp_paths};
use std::time::Duration;

fn subject(cluster: &TestCluster) -> ServerSpec {
    let address: std::net::SocketAddr = cluster.access(1).authority().parse().unwrap();
    ServerSpec {
        ca: cluster.ca(),
        own: NodeSans {
            required: vec![Name::Ip(address.ip())],
            kept: Vec::new(),
        },
        serving: vec![ServingPair {
            pair: Pair::new(cluster.home(1), "both"),
            address,
        }],
        grant_key_access: |_| Ok(()),
        validity: None,
    }
}

#[tokio::test]
async fn etcd_serves_the_new_names_without_a_restart() {
    let cluster = TestCluster::start().await;
    let subject = subject(&cluster);
    let serving = &subject.serving[0];
    let (_root, paths) = temp_paths();
    let (context, said) = recording_at(&paths);
    let look = async || {
        let host = serving.address.ip().to_string();
        let served = probe(serving.address, &host, Duration::from_secs(5)).await;
        served.unwrap().info
    };
    let before = look().await;
    let added = names(&["lb.example", "10.9.9.9"]);
    update_sans(&context, &subject, serving, &added, &[]).unwrap();
    verify::wait_until_served(&context, serving).await.unwrap();
    let after = look().await;
    assert_ne!(after.fingerprint, before.fingerprint);
    assert_eq!(after.names.len(), before.names.len() + 2);

    // A repeated order changes nothing. Dropping SANs keeps the node's own.
    update_sans(&context, &subject, serving, &names(&["10.9.9.9"]), &[]).unwrap();
    assert_eq!(look().await.fingerprint, after.fingerprint);
    let all = names(&["lb.example", "127.0.0.1", &serving.address.ip().to_string()]);
    update_sans(&context, &subject, serving, &[], &all).unwrap();
    verify::wait_until_served(&context, serving).await.unwrap();
    let pruned = look().await;
    assert!(!pruned.covers(&all[0]) && pruned.covers(&all[1]) && pruned.covers(&all[2]));
    assert!(pruned.covers(&Name::parse("10.9.9.9").unwrap()));
    assert_eq!(said.lines().len(), 2);
}

#[tokio::test]
async fn verification_fails_if_the_old_certificate_is_served() {
    let cluster = TestCluster::start().await;
    let elsewhere = tempfile::tempdir().unwrap();
    let mut subject = subject(&cluster);
    for file in ["both.crt", "both.key"] {
        std::fs::copy(cluster.home(1).join(file), elsewhere.path().join(file)).unwrap();
    }
    subject.serving[0].pair = Pair::new(elsewhere.path(), "both");
    let (_root, mut context) = temp_context();
    context.deadline = std::time::Instant::now() + Duration::from_millis(300);
    let name = [Name::parse("lb.example").unwrap()];
    update_sans(&context, &subject, &subject.serving[0], &name, &[]).unwrap();
    let problem = verify::wait_until_served(&context, &subject.serving[0])
        .await
        .unwrap_err();
    assert_eq!(problem.code, "certificate-not-served");
    assert!(problem.cause.contains("serial"), "{problem}");
}
