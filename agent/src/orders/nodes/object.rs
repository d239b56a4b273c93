//! Sets the labels, taints, zone and provider ID of a Node object, or deletes it.

use super::labels;
use crate::context::{Context, Done, Outcome, malformed};
use crate::kubeadm::ownership;
use crate::kubernetes::objects::nodes;
use crate::kubernetes::prelude::*;
use crate::state::markers;
use k8s_openapi::api::core::v1::Node;
use quorate_proto::v1::{Code, ConfigureNode, DeleteNode, NodeConfig, Problem};
use serde_json::{Value, json};

pub async fn configure(context: &Context, action: &ConfigureNode) -> Done {
    ownership::require(context)?;
    let target = action.target.as_ref();
    let target = target.ok_or_else(|| malformed("the order has no node to configure"))?;
    let nodes = nodes::api(&client::admin(&context.paths)?);
    if !nodes
        .update(&target.name, |node| Ok(labels::patch(node, target)))
        .await?
    {
        return Err(
            Problem::new(Code::NodeMissing, format!("node {} not found", target.name))
                .because("its kubelet has not registered it yet"),
        );
    }
    if !target.provider_id.is_empty() {
        nodes
            .update(&target.name, |node| provider_id_patch(node, target))
            .await?;
    }
    markers::update(&context.paths, |markers| {
        let nodes = &mut markers.configured_nodes;
        match action.digest.is_empty() {
            // The cluster file no longer sets anything on this Node.
            true => nodes.remove(&target.name),
            false => nodes.insert(target.name.clone(), action.digest.clone()),
        };
    })?;
    Ok(Outcome::done())
}

/// A kubelet sets the ID only when it registers, and Kubernetes lets no one change it.
fn provider_id_patch(node: &Node, target: &NodeConfig) -> Result<Option<Value>, Problem> {
    let name = &target.name;
    let wanted = &target.provider_id;
    match text(&node.spec().provider_id) {
        "" => Ok(Some(json!({"spec": {"providerID": wanted}}))),
        present if present == wanted => Ok(None),
        present => {
            let what = format!(
                "the providerID of {name} cannot be changed from {present:?} to {wanted:?}"
            );
            Err(Problem::new(Code::UpdateRefused, what)
                .next("correct the cluster file, or remove the node and add it again"))
        }
    }
}

/// Deletes a Node that no kubelet has written to. The preconditions protect a kubelet that registers in the meantime.
async fn delete_unwritten(nodes: &Api<Node>, name: &str) -> Result<bool, Problem> {
    let Some(node) = nodes.find(name).await? else {
        return Ok(false);
    };
    if !nodes::kubelet_version(&node).is_empty() {
        return Err(
            Problem::new(Code::NodeWritten, "a kubelet has registered this Node")
                .at(nodes.path(name))
                .because("a machine has joined under this name")
                .next("run `quorate status` to see the node and the next steps"),
        );
    }
    nodes
        .delete_if_present(node.name(), &node.if_unchanged())
        .await
}

pub async fn delete(context: &Context, action: &DeleteNode) -> Done {
    ownership::require(context)?;
    let nodes = Api::<Node>::all(client::admin(&context.paths)?);
    let deleted = match action.unwritten_only {
        true => delete_unwritten(&nodes, &action.name).await?,
        false => {
            nodes
                .delete_if_present(&action.name, &DeleteParams::default())
                .await?
        }
    };
    if !deleted {
        context.say(format!("node {} is already deleted", action.name));
    }
    markers::update(&context.paths, |markers| {
        markers.configured_nodes.remove(&action.name);
    })?;
    Ok(Outcome::done())
}
