use super::*;
use crate::kubernetes::testing::{FakeApi, object};
use crate::traffic::testing::{closed_port, pod, silent_port, slice};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use serde_json::json;
use std::net::SocketAddr;

const SLICE: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/shop";
const POD: &str = "/api/v1/namespaces/default/pods/a1";

/// The control planes a, b and c. A Service has a pod on a and one on b.
async fn cluster(pods: SocketAddr) -> FakeApi {
    let fake = FakeApi::start().await;
    scope::store(&fake.paths, true);
    fake.put(SLICE, slice("shop", "a1 b1"));
    fake.put(POD, pod("a1"));
    fake.put(
        "/api/v1/nodes/a",
        json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
    );
    move_pods(&fake, pods);
    fake
}

fn move_pods(fake: &FakeApi, address: SocketAddr) {
    let mut slice = fake.get(SLICE);
    slice["ports"][0]["port"] = json!(address.port());
    fake.put(SLICE, slice);
}

fn watchers(fake: &FakeApi) -> [Watcher; 2] {
    ["b", "c"].map(|name| Watcher::new(fake.paths.clone(), name.into()))
}

/// Returns whether the endpoint and the pod on a are ready afterwards.
async fn round(fake: &FakeApi, watcher: &mut Watcher, a: Reach) -> [bool; 2] {
    for (name, reach) in [("a", a), ("b", Reach::Answers), ("c", Reach::Answers)] {
        let machine = Machine {
            name: name.into(),
            address: None,
            is_control_plane: true,
        };
        watcher.machines.insert(machine, watch::channel(reach).1);
    }
    watcher.round().await.unwrap();
    let slice: EndpointSlice = object(fake.get(SLICE));
    assert!(endpoints::is_ready(&slice.endpoints[1]));
    [
        endpoints::is_ready(&slice.endpoints[0]),
        object::<Pod>(fake.get(POD)).is_ready(),
    ]
}

#[tokio::test]
async fn traffic_leaves_at_the_second_vote_and_returns_when_the_pod_accepts() {
    let ((silent, _full), (closed, _bound)) = (silent_port().await, closed_port());
    let fake = cluster(silent).await;
    let [mut b, mut c] = watchers(&fake);
    assert_eq!(round(&fake, &mut b, Reach::Silent).await, [true; 2]);
    assert_eq!(round(&fake, &mut b, Reach::Answers).await, [true; 2]);
    assert_eq!(round(&fake, &mut c, Reach::Silent).await, [true; 2]);
    let before = fake.get(SLICE);
    assert_eq!(round(&fake, &mut b, Reach::Silent).await, [false; 2]);
    // The EndpointSlice controller has not seen the pod's change yet.
    fake.put(SLICE, before);
    assert_eq!(round(&fake, &mut b, Reach::Silent).await, [false; 2]);

    move_pods(&fake, closed);
    assert_eq!(round(&fake, &mut b, Reach::Answers).await, [false; 2]);
    let serving = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    move_pods(&fake, serving.local_addr().unwrap());
    assert_eq!(round(&fake, &mut b, Reach::Answers).await, [false, true]);
}

#[tokio::test]
async fn a_pod_that_answers_a_foreign_slice_and_a_conflict_each_prevent_it() {
    let ((silent, _full), (closed, _bound)) = (silent_port().await, closed_port());
    let foreign = cluster(silent).await;
    let contested = cluster(silent).await;
    let mut slice = foreign.get(SLICE);
    slice["metadata"]["labels"]["endpointslice.kubernetes.io/managed-by"] = json!("staff");
    foreign.put(SLICE, slice);
    contested.before(Box::new(|_, path, objects| {
        if path == SLICE {
            objects.get_mut(SLICE).unwrap()["metadata"]["resourceVersion"] = json!("9");
        }
    }));
    for fake in [cluster(closed).await, foreign, contested] {
        for mut watcher in watchers(&fake) {
            assert_eq!(round(&fake, &mut watcher, Reach::Silent).await, [true; 2]);
        }
    }
}

#[tokio::test]
async fn without_a_policy_only_the_managed_dns_is_withdrawn() {
    let (silent, _full) = silent_port().await;
    for (is_dns, is_managed) in [(false, true), (true, false), (true, true)] {
        let fake = cluster(silent).await;
        scope::store(&fake.paths, false);
        if is_dns {
            let slices = "/apis/discovery.k8s.io/v1/namespaces/kube-system/endpointslices?labelSelector=kubernetes.io/service-name=kube-dns";
            fake.put(slices, json!({"items": [fake.get(SLICE)]}));
        }
        if is_managed {
            fake.put(
                "/api/v1/namespaces/kube-system/configmaps/quorate-dns",
                json!({}),
            );
        }
        let [mut b, _] = watchers(&fake);
        assert_eq!(
            round(&fake, &mut b, Reach::Silent).await,
            [!(is_dns && is_managed); 2]
        );
    }
}
