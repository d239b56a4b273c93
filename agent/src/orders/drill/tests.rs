//! Tests measurements against a real etcd that is killed and restarted, and pod drills against a fake API server.

use super::client::Client;
use super::{measure, pod};
use crate::context::Context;
use crate::etcd::EtcdClient;
use crate::etcd::testing::TestCluster;
use crate::kubernetes::testing::FakeApi;
use crate::orders::testing::{api_in_cluster, context_on, eventually};
use crate::paths::Paths;
use crate::testing::temp_root::temp_paths;
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{Measure, Measured, NodeConfig, Problem, ReplacePod};
use serde_json::{Value, json};
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

/// Far longer than etcd needs to start on a busy machine.
const EXTRA_TIME: Duration = Duration::from_secs(300);
const CALL: Duration = Duration::from_secs(5);
/// These tests have no load balancer to wait for.
const SETTLE_TIME: Option<Duration> = Some(Duration::from_millis(500));
const PODS: &str = "/api/v1/namespaces/shop/pods";

pub fn context(paths: &Paths, id: &str, action: Action) -> Context {
    let mut context = context_on(paths, NodeConfig::default());
    context.deadline += EXTRA_TIME;
    let order = Arc::make_mut(&mut context.order);
    (order.id, order.action) = (id.to_owned(), Some(action));
    context
}

/// Clients notice the restart, but no acknowledged write is lost.
#[tokio::test]
async fn a_killed_etcd_shows_as_a_gap() {
    let mut cluster = TestCluster::start().await;
    let access = cluster.access(1);
    let location = access.authority().to_owned();
    let (host, port) = location.rsplit_once(':').expect("a port");
    let watched = (host.to_owned(), port.parse().expect("a port"));
    let (_root, paths) = temp_paths();
    let context = context(&paths, "01A", Action::Measure(Measure::default()));
    let client = Client::for_etcd(access.clone(), &location, "01a").await;
    let mut client = client.expect("a lease");
    let down = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.kill(1);
        tokio::time::sleep(Duration::from_secs(2)).await;
        let first = cluster.address(1);
        cluster.launch(1, &[first]);
    };
    let (measured, ()) = tokio::join!(
        measure::measure(&context, &mut client, &watched, SETTLE_TIME),
        down
    );
    let measured = measured.unwrap().result.measured.unwrap();
    assert!(measured.writes >= 10 && measured.failed > 0, "{measured:?}");
    // etcd is down for two seconds, but a busy machine may notice the outage late.
    assert!(measured.longest_gap_ms >= 1_000, "{measured:?}");
    assert!(measured.away_ms >= 1_000, "{measured:?}");
    assert_eq!((measured.lost, measured.dns_outage_ms), (0, None));

    let keys = || async {
        let client = EtcdClient::new(&access, CALL);
        client.keys("quorate/drill/").await.expect("keys").len()
    };
    assert!(keys().await >= 10);
    client.clean().await.expect("revoked");
    assert_eq!(keys().await, 0, "the drill's keys are removed");
}

/// An object that is deleted during the drill counts as a lost write.
#[tokio::test]
async fn kubernetes_writes_are_counted_and_removed() {
    const OBJECTS: &str = "/api/v1/namespaces/kube-system/configmaps";
    let api = FakeApi::start().await;
    crate::kubernetes::health::dns::serve(&api, 0).await;
    let left = json!({"metadata": {"name": "old-1", "labels": {"quorate.dev/drill": "old"}}});
    api.put(&format!("{OBJECTS}/old-1"), left);
    let other = json!({"metadata": {"name": "other"}});
    api.put(&format!("{OBJECTS}/other"), other);
    let (host, port) = crate::kubernetes::client::local_endpoint(&api.paths).expect("an address");
    let part = TcpListener::bind("127.0.0.1:0").expect("a port");
    let watched = part.local_addr().expect("an address");
    let context = context(&api.paths, "01B", Action::Measure(Measure::default()));
    let client = Client::open(&context, &(host, port)).await;
    let mut client = client.expect("an API server");
    assert!(api.get(&format!("{OBJECTS}/old-1")).is_null(), "a leftover");
    let location = (watched.ip().to_string(), watched.port());
    let down = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        drop(part);
        tokio::time::sleep(Duration::from_secs(1)).await;
        api.remove(&format!("{OBJECTS}/01b-3"));
        TcpListener::bind(watched).expect("the same port")
    };
    let (measured, _part) = tokio::join!(
        measure::measure(&context, &mut client, &location, SETTLE_TIME),
        down
    );
    let measured = measured.unwrap().result.measured.unwrap();
    assert!(measured.writes > 10 && measured.failed == 0, "{measured:?}");
    assert_eq!(measured.lost, 1, "{measured:?}");
    assert!(measured.dns_outage_ms.is_some(), "{measured:?}");
    client.clean().await.expect("removed");
    assert!(api.get(&format!("{OBJECTS}/01b-4")).is_null());
    assert!(!api.get(&format!("{OBJECTS}/other")).is_null());
}

fn pod(name: &str, ready: &str, controller: Value) -> Value {
    json!({
        "metadata": {"name": name, "namespace": "shop", "uid": name, "ownerReferences": [controller]},
        "spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]},
        "status": {"conditions": [{"type": "Ready", "status": ready}]},
    })
}

fn set() -> Value {
    json!({"kind": "StatefulSet", "name": "web", "uid": "s", "controller": true})
}

fn list(api: &FakeApi, pods: &[Value]) {
    api.put(PODS, json!({"items": pods}));
    api.put(&format!("{PODS}/web-0"), pods[0].clone());
}

async fn replaced(api: &FakeApi, change: ReplacePod) -> Result<Option<Measured>, Problem> {
    let order = ReplacePod {
        namespace: "shop".into(),
        name: "web-0".into(),
        ..change
    };
    let context = context(&api.paths, "01C", Action::ReplacePod(order.clone()));
    let done = pod::run(&context, &order).await?;
    Ok(done.result.measured)
}

#[tokio::test]
async fn a_pod_is_evictable_only_if_other_replicas_are_ready() {
    let api = api_in_cluster().await;
    let own = pod("web-0", "True", set());
    let other = pod("web-1", "True", set());
    let look = ReplacePod {
        only_look: true,
        ..ReplacePod::default()
    };
    let accepted = ReplacePod {
        accept_downtime: true,
        ..look.clone()
    };
    let node = json!({"kind": "Node", "name": "n1", "uid": "n", "controller": true});
    let mirror = pod("web-0", "True", node);
    let waiting = pod("web-0", "False", set());
    for (pods, order, code) in [
        (vec![own.clone(), other.clone()], &look, ""),
        (vec![own.clone()], &look, "refused-downtime"),
        (vec![own.clone()], &accepted, ""),
        (vec![waiting, other.clone()], &accepted, "refused-unwell"),
        (vec![mirror], &accepted, "refused-alone"),
    ] {
        list(&api, &pods);
        let refusal = replaced(&api, order.clone()).await.err();
        let found = refusal.map(|it| it.code).unwrap_or_default();
        assert_eq!(found, code, "{pods:?}");
        let eviction = api.get(&format!("{PODS}/web-0/eviction"));
        assert!(eviction.is_null(), "a dry run evicts nothing");
    }
}

#[tokio::test]
async fn a_replacement_on_another_volume_counts_as_data_loss() {
    for (volume, lost) in [("pv-1", 0), ("pv-2", 1)] {
        let measured = replaced_on(volume).await;
        assert!(measured.away_ms >= 500, "{measured:?}");
        assert_eq!((measured.longest_gap_ms, measured.lost), (0, lost));
        assert_eq!((measured.volumes, measured.detail.as_str()), (1, "web-0"));
    }
}

/// Replaces the pod with one of the same name, whose claim is bound to `volume` instead of pv-1.
async fn replaced_on(volume: &str) -> Measured {
    let api = api_in_cluster().await;
    let own = pod("web-0", "True", set());
    let other = pod("web-1", "True", set());
    list(&api, &[own, other.clone()]);
    let claim = "/api/v1/namespaces/shop/persistentvolumeclaims/data";
    api.put(claim, json!({"spec": {"volumeName": "pv-1"}}));
    let replacement = async {
        eventually(async || !api.get(&format!("{PODS}/web-0/eviction")).is_null()).await;
        api.put(PODS, json!({"items": [other]}));
        tokio::time::sleep(Duration::from_secs(1)).await;
        api.put(claim, json!({"spec": {"volumeName": volume}}));
        let mut new = pod("web-0", "True", set());
        new["metadata"]["uid"] = json!("new");
        list(&api, &[new, other.clone()]);
    };
    let (measured, ()) = tokio::join!(replaced(&api, ReplacePod::default()), replacement);
    measured.expect("replaced").expect("numbers")
}
