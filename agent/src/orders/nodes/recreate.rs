//! Puts back a deleted Node. Its kubelet would register it without its labels and taints, and it would get another pod subnet than the
//! one that the machine's pods and bridge have.

use super::labels;
use crate::context::Context;
use crate::kubeadm::config::Config;
use crate::kubeadm::control_plane_role::{self, CONTROL_PLANE};
use crate::kubeadm::wait;
use crate::kubernetes::inventory::{missing_mark, missing_object};
use crate::kubernetes::objects::cloud::UNINITIALIZED;
use crate::kubernetes::objects::nodes::{self, HOSTNAME};
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::core::v1::Node;
use quorate_proto::kubeadm::has_cloud_provider;
use quorate_proto::v1::{MissingObject, NodeConfig, ObjectOwner, Problem};
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::Duration;

/// A kubelet updates its Node every ten seconds.
const REPORTED_WITHIN: Duration = Duration::from_secs(30);

/// The Nodes that do not exist, or that lack what the cluster file gives them.
pub fn missing(present: &[Node], wanted: &[NodeConfig]) -> Vec<MissingObject> {
    let mut missing = Vec::new();
    for target in wanted {
        let name = &target.name;
        let Some(node) = present.iter().find(|node| node.name() == name) else {
            missing.push(missing_object(
                ObjectOwner::Node,
                format!("Node {name}"),
                name,
            ));
            continue;
        };
        missing.extend(lacks_role(node, target).then(|| missing_mark(ObjectOwner::Role, name)));
        missing.extend(
            labels::are_lacking(node, target).then(|| missing_mark(ObjectOwner::Labels, name)),
        );
    }
    missing
}

fn lacks_role(node: &Node, target: &NodeConfig) -> bool {
    target.member && node.label(CONTROL_PLANE).is_none()
}

pub async fn run(
    context: &Context,
    client: &Client,
    target: &NodeConfig,
    copy: Option<&Value>,
) -> Result<(), Problem> {
    let name = &target.name;
    let objects = nodes::api(client);
    if !objects.exists(name).await? {
        let others = all_of::<Node>(client).await?;
        let mut node = json!({"metadata": {"name": name, "labels": {HOSTNAME: name}}});
        if let Some(copy) = copy {
            node = from_copy(copy, &others)?;
        } else if has_cloud_provider(context.cluster()?, target) {
            // The cloud's controller initializes only a Node with this taint.
            node["spec"]["taints"] =
                json!([{"key": UNINITIALIZED, "value": "true", "effect": "NoSchedule"}]);
        }
        if node["status"]["allocatable"].is_null() {
            node["status"]["allocatable"] = room_for_any_pods();
        }
        if !target.provider_id.is_empty() {
            node["spec"]["providerID"] = json!(target.provider_id);
        }
        objects.create_from(&node).await?;
        context.say(format!("put back Node {name}"));
    }
    let taints = Config::build(context.cluster()?, target)?.control_plane_taints();
    let role = |node: &Verbatim<Node>| {
        Ok(control_plane_role::patch(node, &taints, target.worker)
            .filter(|_| lacks_role(node, target)))
    };
    objects.update(name, role).await?;
    let own = |node: &Verbatim<Node>| Ok(labels::restore(node, target));
    objects.update(name, own).await.map(drop)
}

/// Stands in for unknown resources until the kubelet reports them. A kubelet that starts while its Node has none stops all its pods.
/// The Node is not ready before that report, so the scheduler places only pods there that tolerate this.
fn room_for_any_pods() -> Value {
    json!({"pods": "10k", "cpu": "10k", "memory": "1Pi", "ephemeral-storage": "1Pi"})
}

/// Lets the kubelets report what else their pods may need, such as huge pages, before they are restarted.
/// A kubelet that reports nothing needs the restart all the same.
pub async fn await_kubelets(context: &Context, client: &Client, targets: &[NodeConfig]) {
    if targets.is_empty() {
        return;
    }
    let reported = async || {
        let nodes = all_of::<Node>(client).await?;
        let is_target = |node: &&Node| targets.iter().any(|it| it.name == node.name());
        let is_reported = |node: &Node| !nodes::kubelet_version(node).is_empty();
        let all_are = nodes.iter().filter(is_target).all(is_reported);
        wait::ready_if(all_are, "a Node has no status from its kubelet")
    };
    let what = "the kubelets to update their Nodes";
    if let Err(problem) = wait::until(context, what, REPORTED_WITHIN, reported).await {
        context.say(problem.what);
    }
}

/// Drops the taints that described the node's state, and a pod subnet that another node has got since.
fn from_copy(copy: &Value, others: &[Node]) -> Result<Value, Problem> {
    let own = Verbatim::<Node>::deserialize(copy).map_err(|it| client::unreadable(&it))?;
    let mut node = copy.clone();
    let mut taken = others
        .iter()
        .flat_map(|other| items(&other.spec().pod_cidrs));
    if taken.any(|subnet| items(&own.spec().pod_cidrs).contains(subnet)) {
        node["spec"]["podCIDR"] = Value::Null;
        node["spec"]["podCIDRs"] = Value::Null;
    }
    let mut taints = nodes::taints(&own);
    taints.retain(|taint| !taint.key.starts_with("node.kubernetes.io/"));
    node["spec"]["taints"] = json!(taints);
    Ok(node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;

    #[test]
    fn a_label_returns_without_removed_taints_or_earlier_values() {
        let taints = ["removed", "a/agent-not-ready", "new"]
            .map(|key| json!({"key": key, "effect": "NoExecute"}));
        let target =
            serde_json::from_value(json!({"labels": {"a": "1", "b": "1"}, "taints": taints}))
                .unwrap();
        let node = json!({"metadata": {"labels": {"b": "edited"}, "annotations": {labels::APPLIED: r#"{"taints": ["removed:NoExecute"]}"#}}});
        let patch = labels::restore(&testing::object(node), &target).unwrap();
        assert_eq!(patch["metadata"]["labels"], json!({"a": "1"}));
        assert_eq!(patch["spec"]["taints"], json!([taints[2]]));
    }

    #[test]
    fn a_node_keeps_its_own_taints_and_a_subnet_that_is_free() {
        let copy = json!({"spec": {"podCIDRs": ["a"], "taints": [{"key": "node.kubernetes.io/out-of-service"}, {"key": "gpu"}]}});
        for (taken, expected) in [("b", json!(["a"])), ("a", Value::Null)] {
            let other = testing::object::<Node>(json!({"spec": {"podCIDRs": [taken]}}));
            let node = from_copy(&copy, &[other]).unwrap();
            assert_eq!(node["spec"]["podCIDRs"], expected);
            assert_eq!(node["spec"]["taints"], json!([{"key": "gpu"}]));
        }
    }
}
