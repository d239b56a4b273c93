//! The requests of fencing to the Kubernetes API, which it makes with the kubelet's certificate.

use super::pods::{Listing, must_not_run_twice};
use crate::kubernetes::calls::conflict;
use crate::kubernetes::objects::{nodes, pods};
use crate::kubernetes::prelude::*;
use crate::net::http::Target;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod};
use quorate_proto::v1::{Code, Endpoint, Problem};
use rand::seq::SliceRandom;
use serde_json::json;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The delay before the next API server is tried as well. A healthy one responds sooner.
const STAGGER: Duration = Duration::from_millis(150);
/// On a Node, when it last reclaimed its pods.
const RECLAIMED: &str = "quorate.dev/pods-reclaimed";

/// Renews the node's Lease through the kubelet's server or any other, and returns the one that did it. The requests overlap, because a
/// machine that has lost power never responds.
pub async fn renew(kubelet: &Target, others: &[Endpoint], node: &str) -> Result<Client, Problem> {
    let mut targets = Vec::from_iter(others.iter().filter_map(|server| {
        let host = server.host.clone();
        let port = u16::try_from(server.port).ok()?;
        Some(Target {
            host,
            port,
            ..kubelet.clone()
        })
    }));
    targets.shuffle(&mut rand::rng());
    let mut requests = JoinSet::new();
    for (index, target) in (0..).zip([kubelet.clone()].into_iter().chain(targets)) {
        let node = node.to_owned();
        requests.spawn(async move {
            sleep(STAGGER * index).await;
            let client = client::connect(target, client::CALL_TIMEOUT)?;
            let leases = Api::<Slim<Lease>>::namespaced(client.clone(), "kube-node-lease");
            let now = Timestamp::now()
                .strftime("%Y-%m-%dT%H:%M:%S.%6fZ")
                .to_string();
            let patch = json!({"spec": {"renewTime": now}});
            // A node without a Lease has just joined, or has no Node any more.
            let renewed = leases.update(&node, |_| Ok(Some(patch.clone()))).await;
            renewed.map(|_| client)
        });
    }
    let mut failed = Problem::new(Code::LeaseNotRenewed, "no request completed");
    while let Some(Ok(ended)) = requests.join_next().await {
        match ended {
            Ok(client) => return Ok(client),
            Err(problem) => failed = problem,
        }
    }
    Err(failed)
}

/// After a renewal of the Lease, returns the node's current pods and whether it is out of service.
///
/// It writes to the Node first. A taint that was decided before the renewal is then either seen here, or fails with a conflict.
pub async fn reclaim(client: &Client, node: &str) -> Result<(Vec<Pod>, bool), Problem> {
    let written = annotate(client, node, RECLAIMED, Some(Timestamp::now())).await?;
    let is_tainted = written.is_some_and(|it| nodes::is_tainted(&it));
    Ok((pods::of_node(client, node).await?, is_tainted))
}

/// Sets or removes an annotation, and returns the Node if it exists. It writes to the status, as the kubelet does, because a webhook for Nodes may be
/// among the frozen pods.
pub async fn annotate(
    client: &Client,
    node: &str,
    key: &str,
    time: Option<Timestamp>,
) -> Result<Option<Node>, Problem> {
    let nodes = Api::<Node>::all(client.clone());
    if !nodes.exists(node).await? {
        return Ok(None);
    }
    let patch = json!({"metadata": {"annotations": {key: time}}});
    let written = nodes.merge_status(node, &patch).await?;
    written.map(Some).ok_or_else(|| conflict(&nodes.path(node)))
}

/// Lists the node's pods from the API server's cache. `is_pinned` spares the requests for pods that are known to be.
pub async fn list(
    client: &Client,
    node: &str,
    is_pinned: impl Fn(&str) -> bool,
) -> Result<Listing, Problem> {
    let mut listing = Listing {
        pods: Api::all(client.clone()).list_cached(&on_node(node)).await?,
        ..Listing::default()
    };
    for pod in listing.pods.iter().filter(|pod| must_not_run_twice(pod)) {
        let uid = pod.uid_str();
        if is_pinned(uid) || has_local_volume(client, pod).await == Ok(true) {
            listing.pinned.insert(uid.to_owned());
        }
    }
    Ok(listing)
}

async fn has_local_volume(client: &Client, pod: &Pod) -> Result<bool, Problem> {
    let claims = Api::<PersistentVolumeClaim>::namespaced(client.clone(), pod.namespace_name());
    let volumes = Api::<PersistentVolume>::all(client.clone());
    for name in Vec::from_iter(pod.claims()) {
        if let Some(claim) = claims.find_cached(name).await?
            && let Some(bound) = &claim.spec().volume_name
            && volumes
                .find_cached(bound)
                .await?
                .is_some_and(|it| it.is_pinned())
        {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::{FakeApi, object};
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    const NODE: &str = "/api/v1/nodes/w1";

    /// The load balancer has lost its power together with the coordinator.
    #[tokio::test]
    async fn renews_through_a_control_plane_when_the_endpoint_is_down() {
        let fake = FakeApi::start().await;
        let path = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/w1";
        fake.put(path, json!({"metadata": {}, "spec": {"renewTime": "old"}}));
        let working = client::admin_target(&fake.paths).unwrap();
        let others = [Endpoint::new(working.host.clone(), working.port.into())];
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let kubelet = Target {
            port: silent.local_addr().unwrap().port(),
            ..working
        };
        let renewed = timeout(Duration::from_secs(5), renew(&kubelet, &others, "w1")).await;
        assert!(renewed.unwrap().is_ok());
        assert_ne!(fake.get(path)["spec"]["renewTime"], "old");
    }

    #[tokio::test]
    async fn a_taint_that_was_decided_before_the_node_reclaimed_its_pods_fails() {
        let fake = FakeApi::start().await;
        let client = fake.kube();
        let api = Api::<Node>::all(client.clone());
        fake.put(NODE, json!({"metadata": {}}));
        let taint = || nodes::taint(&object(fake.get(NODE))).unwrap();
        let outdated = taint();
        assert!(!reclaim(&client, "w1").await.unwrap().1);
        assert_eq!(api.merge("w1", &outdated).await, Ok(None));
        api.merge("w1", &taint()).await.unwrap();
        assert!(reclaim(&client, "w1").await.unwrap().1);
    }

    /// A pod that is missing from the list is killed.
    #[tokio::test]
    async fn a_list_of_pods_that_cannot_be_read_is_not_empty() {
        let fake = FakeApi::start().await;
        fake.put(NODE, json!({"metadata": {}}));
        let odd = r#"{"items": [{"metadata": {"uid": 7}}]}"#;
        for (status, body) in [(404, ""), (200, "<html>"), (200, "{}"), (200, odd)] {
            fake.reply("/api/v1/pods", status, body);
            assert!(reclaim(&fake.kube(), "w1").await.is_err(), "{body}");
        }
    }
}
