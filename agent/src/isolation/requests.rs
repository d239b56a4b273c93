//! The requests of fencing to the Kubernetes API, which it makes with the kubelet's certificate.

use super::pods::{Listing, must_not_run_twice};
use crate::kubernetes::api::{Api, cached, conflict};
use crate::kubernetes::objects::nodes;
use crate::kubernetes::types::{Lease, Node, PersistentVolume, Pod, VolumeClaim};
use crate::net::http::Target;
use jiff::Timestamp;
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
pub async fn renew(kubelet: &Target, others: &[Endpoint], node: &str) -> Result<Api, Problem> {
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
        let mut api = Api::at(target);
        let path = nodes::lease_path(node);
        requests.spawn(async move {
            sleep(STAGGER * index).await;
            let now = Timestamp::now()
                .strftime("%Y-%m-%dT%H:%M:%S.%6fZ")
                .to_string();
            let patch = json!({"spec": {"renewTime": now}});
            // A node without a Lease has just joined, or has no Node any more.
            let renewed = api
                .update::<Lease>(&path, |_| Ok(Some(patch.clone())))
                .await;
            renewed.map(|_| api)
        });
    }
    let mut failed = Problem::new(Code::LeaseNotRenewed, "no request completed");
    while let Some(Ok(ended)) = requests.join_next().await {
        match ended {
            Ok(api) => return Ok(api),
            Err(problem) => failed = problem,
        }
    }
    Err(failed)
}

/// After a renewal of the Lease, returns the node's current pods and whether it is out of service.
///
/// It writes to the Node first. A taint that was decided before the renewal is then either seen here, or fails with a conflict.
pub async fn reclaim(api: &mut Api, node: &str) -> Result<(Vec<Pod>, bool), Problem> {
    let written = annotate(api, node, RECLAIMED, Some(Timestamp::now())).await?;
    let is_tainted = written
        .spec
        .taints
        .iter()
        .any(|it| it.is_same(&json!(nodes::out_of_service()).into())); // BRIDGE
    Ok((api.list(&nodes::pods_path(node)).await?, is_tainted))
}

/// Sets or removes an annotation, and returns the Node. It writes to the status, as the kubelet does, because a webhook for Nodes may be
/// among the frozen pods.
pub async fn annotate(
    api: &mut Api,
    node: &str,
    key: &str,
    time: Option<Timestamp>,
) -> Result<Node, Problem> {
    let path = nodes::node_path(node);
    if !api.exists(&path).await? {
        return Ok(Node::default());
    }
    let patch = json!({"metadata": {"annotations": {key: time}}});
    let written = api.merge(&format!("{path}/status"), &patch).await?;
    Ok(written.ok_or_else(|| conflict(&path))?.into())
}

/// Lists the node's pods from the API server's cache. `is_pinned` spares the requests for pods that are known to be.
pub async fn list(
    api: &mut Api,
    node: &str,
    is_pinned: impl Fn(&str) -> bool,
) -> Result<Listing, Problem> {
    let mut listing = Listing {
        pods: api.list(&cached(&nodes::pods_path(node))).await?,
        ..Listing::default()
    };
    for pod in listing.pods.iter().filter(|pod| must_not_run_twice(pod)) {
        if is_pinned(&pod.metadata.uid) || has_local_volume(api, pod).await == Ok(true) {
            listing.pinned.insert(pod.metadata.uid.clone());
        }
    }
    Ok(listing)
}

async fn has_local_volume(api: &mut Api, pod: &Pod) -> Result<bool, Problem> {
    let volumes = pod.spec.volumes.iter();
    for source in volumes.filter_map(|volume| volume.persistent_volume_claim.as_ref()) {
        let namespace = &pod.metadata.namespace;
        let name = &source.claim_name;
        let path = format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}");
        let claim: VolumeClaim = api.get_or_empty(&cached(&path)).await?;
        let path = format!("/api/v1/persistentvolumes/{}", claim.spec.volume_name);
        if api
            .get_or_empty::<PersistentVolume>(&cached(&path))
            .await?
            .is_pinned()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::FakeApi;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    /// The load balancer has lost its power together with the coordinator.
    #[tokio::test]
    async fn renews_through_a_control_plane_when_the_endpoint_is_down() {
        let fake = FakeApi::start().await;
        let path = nodes::lease_path("w1");
        fake.put(&path, json!({"metadata": {}, "spec": {"renewTime": "old"}}));
        let working = crate::kubernetes::api::target(&fake.paths).unwrap();
        let others = [Endpoint::new(working.host.clone(), working.port.into())];
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let kubelet = Target {
            port: silent.local_addr().unwrap().port(),
            ..working
        };
        let renewed = timeout(Duration::from_secs(5), renew(&kubelet, &others, "w1")).await;
        assert!(renewed.unwrap().is_ok());
        assert_ne!(fake.get(&path)["spec"]["renewTime"], "old");
    }

    #[tokio::test]
    async fn a_taint_that_was_decided_before_the_node_reclaimed_its_pods_fails() {
        let fake = FakeApi::start().await;
        let mut api = fake.client();
        let path = nodes::node_path("w1");
        fake.put(&path, json!({"metadata": {}}));
        let taint = || nodes::taint(&crate::kubernetes::testing::object(fake.get(&path))).unwrap();
        let outdated = taint();
        assert!(!reclaim(&mut api, "w1").await.unwrap().1);
        assert_eq!(api.merge(&path, &outdated).await, Ok(None));
        api.merge(&path, &taint()).await.unwrap();
        assert!(reclaim(&mut api, "w1").await.unwrap().1);
    }
}
