//! Reads whether a node is alive from its Lease, its Node object and its terminating pods, and sets the out-of-service taint.

use super::{is_ready, pods};
use crate::json::array;
use crate::kube::api::Api;
use jiff::Timestamp;
use quorate_proto::v1::{NodeLife, Problem};
use serde_json::{Value, json};

const KEY: &str = "node.kubernetes.io/out-of-service";
const EFFECT: &str = "NoExecute";
/// The value from the Kubernetes documentation. It has no effect.
const VALUE: &str = "nodeshutdown";
/// A Node annotation that records that quorate set the taint. A taint that someone else set is never removed.
pub const TAINT_ANNOTATION: &str = "quorate.dev/out-of-service";

pub fn node_path(name: &str) -> String {
    format!("/api/v1/nodes/{name}")
}

pub fn lease_path(name: &str) -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}")
}

pub fn pods_path(name: &str) -> String {
    format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{name}")
}

/// Returns `None` if the Node does not exist or its kubelet has never sent a heartbeat.
pub async fn read(api: &mut Api, name: &str) -> Result<Option<NodeLife>, Problem> {
    let Some(lease_unix_us) = lease_renew_time(api, name).await? else {
        return Ok(None);
    };
    let Some(node) = api.get(&node_path(name)).await? else {
        return Ok(None);
    };
    let tainted = is_tainted(&node);
    let (terminating, to_free) = match tainted {
        false => (0, 0),
        true => pod_counts(&api.get(&pods_path(name)).await?.unwrap_or_default()),
    };
    Ok(Some(NodeLife {
        name: name.to_owned(),
        lease_unix_us,
        ready: is_ready(&node),
        tainted,
        terminating,
        to_free,
    }))
}

/// The time of the kubelet's last Lease renewal, in Unix microseconds. The kubelet creates the Lease ten seconds after its first start,
/// so the heartbeat in the Node's status is used for a node that fails earlier.
pub async fn lease_renew_time(api: &mut Api, name: &str) -> Result<Option<i64>, Problem> {
    let lease = api.get(&lease_path(name)).await?;
    match lease.as_ref().and_then(renewed_us) {
        Some(renewed) => Ok(Some(renewed)),
        None => Ok(api
            .get(&node_path(name))
            .await?
            .as_ref()
            .and_then(status_us)),
    }
}

fn renewed_us(lease: &Value) -> Option<i64> {
    let time: Timestamp = lease["spec"]["renewTime"].as_str()?.parse().ok()?;
    Some(time.as_microsecond())
}

/// The time of the kubelet's last status update.
fn status_us(node: &Value) -> Option<i64> {
    let time = super::condition(&node["status"], "Ready")["lastHeartbeatTime"].as_str()?;
    Some(time.parse::<Timestamp>().ok()?.as_microsecond())
}

pub fn is_tainted(node: &Value) -> bool {
    taints(node).iter().any(is_out_of_service)
}

/// Counts the terminating pods, and the pods that still have to be force-deleted.
fn pod_counts(list: &Value) -> (u32, u32) {
    let pods = array(&list["items"]).iter();
    let terminating = pods.filter(|pod| pod["metadata"]["deletionTimestamp"].is_string());
    let to_free = pods::to_force_delete(list, &out_of_service());
    let to_free = to_free.iter().filter(|pod| !pods::is_force_deleted(pod));
    let count = |it: usize| u32::try_from(it).unwrap_or(u32::MAX);
    (count(terminating.count()), count(to_free.count()))
}

fn taints(node: &Value) -> Vec<Value> {
    array(&node["spec"]["taints"]).to_vec()
}

pub fn out_of_service() -> Value {
    json!({"key": KEY, "value": VALUE, "effect": EFFECT})
}

fn is_out_of_service(taint: &Value) -> bool {
    taint["key"] == KEY && taint["effect"] == EFFECT
}

/// A merge patch that sets the taint, or `None` if it is set. The patch fails if the Node has changed since it was read.
pub fn taint(node: &Value) -> Option<Value> {
    let mut taints = taints(node);
    if taints.iter().any(is_out_of_service) {
        return None;
    }
    taints.push(out_of_service());
    Some(patch(node, &taints, json!("true")))
}

/// A merge patch that removes the taint, or `None` if quorate did not set it.
pub fn untaint(node: &Value) -> Option<Value> {
    if node["metadata"]["annotations"][TAINT_ANNOTATION].is_null() {
        return None;
    }
    let mut taints = taints(node);
    taints.retain(|taint| !is_out_of_service(taint));
    Some(patch(node, &taints, Value::Null))
}

fn patch(node: &Value, taints: &[Value], ours: Value) -> Value {
    json!({
        "metadata": {
            "resourceVersion": node["metadata"]["resourceVersion"],
            "annotations": {TAINT_ANNOTATION: ours},
        },
        "spec": {"taints": taints},
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_heartbeats_readiness_and_pod_counts() {
        for (text, expected) in [
            ("1970-01-01T00:00:01.000002Z", Some(1_000_002)),
            ("yesterday", None),
        ] {
            let lease = json!({"spec": {"renewTime": text}});
            assert_eq!(renewed_us(&lease), expected, "{text}");
        }
        assert_eq!(renewed_us(&json!({"spec": {}})), None);
        let node = |status: &str| json!({"status": {"conditions": [{"type": "DiskPressure", "status": "True"}, {"type": "Ready", "status": status}]}});
        assert!(is_ready(&node("True")) && !is_ready(&node("Unknown")));
        assert_eq!(status_us(&node("True")), None);
        let reported = json!({"status": {"conditions": [{"type": "Ready", "lastHeartbeatTime": "1970-01-01T00:00:01Z"}]}});
        assert_eq!(status_us(&reported), Some(1_000_000));
        let pods = json!({"items": [
            {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 30}},
            {"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z", "deletionGracePeriodSeconds": 0}},
            {"metadata": {}},
        ]});
        assert_eq!(pod_counts(&pods), (2, 2));
    }
}
