//! Reads whether a node is alive from its Lease, its Node object and its terminating pods, and sets the out-of-service taint.

use super::pods;
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Node, Pod, Taint};
use quorate_proto::v1::{NodeLife, Problem};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const KEY: &str = "node.kubernetes.io/out-of-service";
const EFFECT: &str = "NoExecute";
/// The value from the Kubernetes documentation. It has no effect.
const VALUE: &str = "nodeshutdown";
/// A Node annotation that records that quorate set the taint. A taint that someone else set is never removed.
pub const TAINT_ANNOTATION: &str = "quorate.dev/out-of-service";
/// A Node annotation with the boot in which the node had volumes attached when it was tainted.
const BOOT_ANNOTATION: &str = "quorate.dev/detached-in-boot";
/// A Node annotation with the time at which its fencing service was stopped.
pub const FENCING_STOPPED: &str = "quorate.dev/fencing-stopped";
/// The Node annotation that records which labels and taints came from the cluster file.
pub const APPLIED: &str = "quorate.dev/applied";
pub const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
pub const HOSTNAME: &str = "kubernetes.io/hostname";

pub const NODES: &str = "/api/v1/nodes";

pub fn node_path(name: &str) -> String {
    format!("{NODES}/{name}")
}

/// The Nodes as they were sent, because a patch of their taints replaces the whole list.
pub fn api(client: &Client) -> Api<Verbatim<Node>> {
    Api::all(client.clone())
}

pub fn leases(client: &Client) -> Api<Lease> {
    Api::namespaced(client.clone(), "kube-node-lease")
}

/// The UID of each Node object, by its name.
pub async fn uids(client: &Client) -> Result<BTreeMap<String, String>, Problem> {
    let nodes = Api::<Slim<Node>>::all(client.clone())
        .list_all(&everything())
        .await?;
    Ok(nodes
        .iter()
        .map(|it| (it.name_any(), it.uid_str().to_owned()))
        .collect())
}

/// It is empty until a kubelet has written to the Node.
pub fn kubelet_version(node: &Node) -> &str {
    let info = node.status().node_info.as_ref();
    info.map_or("", |it| &it.kubelet_version)
}

#[cfg(test)]
pub fn lease_path(name: &str) -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}")
}

#[cfg(test)]
pub fn pods_path(name: &str) -> String {
    format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{name}")
}

/// Returns `None` if the Node does not exist or its kubelet has never sent a heartbeat.
pub async fn read(client: &Client, name: &str) -> Result<Option<NodeLife>, Problem> {
    let Some(lease_unix_us) = lease_renew_time(client, name).await? else {
        return Ok(None);
    };
    let Some(node) = Api::<Node>::all(client.clone()).find(name).await? else {
        return Ok(None);
    };
    let tainted = is_tainted(&node);
    let (terminating, to_free) = match tainted {
        false => (0, 0),
        true => pod_counts(&pods::of_node(client, name).await?),
    };
    Ok(Some(NodeLife {
        name: name.to_owned(),
        lease_unix_us,
        ready: node.is_ready(),
        tainted,
        terminating,
        to_free,
        detached_in_boot: node
            .annotation(BOOT_ANNOTATION)
            .unwrap_or_default()
            .to_owned(),
        unheard_ms: None,
        fencing_stopped: node.annotation(FENCING_STOPPED).is_some(),
    }))
}

/// The time of the kubelet's last Lease renewal, in Unix microseconds. The kubelet creates the Lease ten seconds after its first start,
/// so the heartbeat in the Node's status is used for a node that fails earlier.
pub async fn lease_renew_time(client: &Client, name: &str) -> Result<Option<i64>, Problem> {
    let lease = leases(client).find(name).await?;
    let mut time = lease.and_then(|it| it.spec?.renew_time.timestamp());
    if time.is_none() {
        let node = Api::<Node>::all(client.clone()).find(name).await?;
        time = node.and_then(|it| it.condition("Ready")?.last_heartbeat_time.timestamp());
    }
    Ok(time.map(Timestamp::as_microsecond))
}

/// A node has at most one taint with a key and an effect.
pub fn is_same_taint(one: &Taint, other: &Taint) -> bool {
    one.key == other.key && one.effect == other.effect
}

pub fn has_taint(node: &Node, wanted: &Taint) -> bool {
    items(&node.spec().taints)
        .iter()
        .any(|it| is_same_taint(it, wanted))
}

pub fn taints(node: &Verbatim<Node>) -> Vec<Verbatim<Taint>> {
    node.elements("/spec/taints", items(&node.spec().taints))
}

pub fn is_tainted(node: &Node) -> bool {
    has_taint(node, &out_of_service())
}

/// Counts the pods that the kubelet has yet to stop, and the pods that still have to be force-deleted.
fn pod_counts(all: &[Pod]) -> (u32, u32) {
    let terminating = all
        .iter()
        .filter(|pod| pod.is_terminating() && !pods::is_force_deleted(pod));
    let to_free = all
        .iter()
        .filter(|pod| pods::must_force_delete(pod, &out_of_service()));
    let count = |it: usize| u32::try_from(it).unwrap_or(u32::MAX);
    (count(terminating.count()), count(to_free.count()))
}

pub fn out_of_service() -> Taint {
    Taint {
        key: KEY.to_owned(),
        value: Some(VALUE.to_owned()),
        effect: EFFECT.to_owned(),
        time_added: None,
    }
}

/// A merge patch that sets the taint, or `None` if it is set. The patch fails if the Node has changed since it was read.
pub fn taint(node: &Verbatim<Node>) -> Option<Value> {
    let mut taints = taints(node);
    taints.push(Verbatim::of(out_of_service()));
    let has_volumes = !items(&node.status().volumes_in_use).is_empty();
    let info = node.status().node_info.as_ref().filter(|_| has_volumes);
    let boot = info.map(|it| &it.boot_id);
    let annotations = json!({TAINT_ANNOTATION: "true", BOOT_ANNOTATION: boot});
    (!is_tainted(node)).then(|| patch(node, &taints, annotations))
}

/// A merge patch that removes the taint, or `None` if quorate did not set it.
pub fn untaint(node: &Verbatim<Node>) -> Option<Value> {
    node.annotation(TAINT_ANNOTATION)?;
    let mut taints = taints(node);
    taints.retain(|it| !is_same_taint(it, &out_of_service()));
    Some(patch(
        node,
        &taints,
        json!({TAINT_ANNOTATION: null, BOOT_ANNOTATION: null}),
    ))
}

fn patch(node: &Node, taints: &[Verbatim<Taint>], annotations: Value) -> Value {
    let patch = json!({"metadata": {"annotations": annotations}, "spec": {"taints": taints}});
    node.unless_changed(patch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    #[tokio::test]
    async fn reads_heartbeats_readiness_and_pod_counts() {
        let fake = crate::kubernetes::testing::FakeApi::start().await;
        let client = &fake.kube();
        let ready = json!({"type": "Ready", "status": "Unknown", "lastHeartbeatTime": "1970-01-01T00:00:01Z"});
        let node =
            json!({"status": {"conditions": [{"type": "DiskPressure", "status": "True"}, ready]}});
        assert_eq!(read(client, "a").await, Ok(None));
        fake.put(&node_path("a"), node);
        for (text, expected) in [
            (Some("1970-01-01T00:00:01.000002Z"), 1_000_002),
            (None, 1_000_000),
        ] {
            fake.put(&lease_path("a"), json!({"spec": {"renewTime": text}}));
            let life = read(client, "a").await.unwrap().unwrap();
            assert_eq!((life.lease_unix_us, life.ready), (expected, false));
        }
        fake.put(
            &lease_path("a"),
            json!({"spec": {"renewTime": "yesterday"}}),
        );
        assert_eq!(read(client, "a").await.unwrap_err().code, "cluster-object");
        let deleted = |grace: u32| json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": grace}});
        let pods = [deleted(30), deleted(0), json!({})].map(testing::object::<Pod>);
        assert_eq!(pod_counts(&pods), (1, 2));
    }

    #[test]
    fn the_taint_records_the_boot_of_a_node_with_attached_volumes() {
        for (volumes, expected) in [(vec!["a"], json!("1")), (vec![], json!(null))] {
            let node = json!({"status": {"volumesInUse": volumes, "nodeInfo": {"bootID": "1"}}});
            let patch = taint(&testing::object(node)).unwrap();
            assert_eq!(patch["metadata"]["annotations"][BOOT_ANNOTATION], expected);
        }
    }
}
