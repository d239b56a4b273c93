//! Sets the labels, taints and zone of a Node object, or deletes it.

use super::labels;
use crate::context::{Context, Done, Outcome};
use crate::kube::api::Api;
use crate::kube::objects::nodes;
use crate::kubeadm::ownership;
use crate::state::markers;
use quorate_proto::v1::{ConfigureNode, DeleteNode, Problem};
use serde_json::json;

/// Kubelet and controllers write to a Node as well; each collision costs one more try.
const ATTEMPTS: usize = 10;

pub async fn configure(context: &Context, action: &ConfigureNode) -> Done {
    ownership::require(context)?;
    let target = action.target.as_ref().ok_or_else(|| {
        Problem::new("order-malformed", "the order names no node to configure")
            .because("coordinator and agent of different versions")
    })?;
    let path = nodes::node_path(&target.name);
    let mut api = Api::new(&context.paths)?;
    for _ in 0..ATTEMPTS {
        let node = api.get(&path).await?.ok_or_else(|| {
            Problem::new("node-missing", format!("there is no node {}", target.name))
                .because("its kubelet has not registered it yet")
        })?;
        let settled = match labels::patch(&node, target) {
            None => true,
            Some(patch) => api.merge(&path, &patch).await?.is_some(),
        };
        if settled {
            markers::update(&context.paths, |marks| {
                let nodes = &mut marks.configured_nodes;
                match action.digest.is_empty() {
                    // The file asks for nothing any more.
                    true => nodes.remove(&target.name),
                    false => nodes.insert(target.name.clone(), action.digest.clone()),
                };
            })?;
            return Ok(Outcome::done());
        }
    }
    Err(Problem::new("api-refused", "the Node was changed by others at each try").at(path))
}

/// On condition that it is still the object that was read: a kubelet that has come meanwhile keeps its Node.
async fn delete_unwritten(api: &mut Api, path: &str) -> Result<bool, Problem> {
    let Some(node) = api.get(path).await? else {
        return Ok(false);
    };
    let version = &node["status"]["nodeInfo"]["kubeletVersion"];
    if version.as_str().is_some_and(|it| !it.is_empty()) {
        return Err(
            Problem::new("node-written", "a kubelet has written this Node by now")
                .at(path)
                .because("a machine has joined under this name")
                .next("quorate status shows it, and what can be done"),
        );
    }
    let metadata = &node["metadata"];
    let options = json!({
        "preconditions": {
            "uid": metadata["uid"],
            "resourceVersion": metadata["resourceVersion"],
        },
    });
    api.delete_as(path, &options).await
}

pub async fn delete(context: &Context, action: &DeleteNode) -> Done {
    ownership::require(context)?;
    let mut api = Api::new(&context.paths)?;
    let path = nodes::node_path(&action.name);
    let deleted = match action.unwritten_only {
        true => delete_unwritten(&mut api, &path).await?,
        false => api.delete(&path).await?,
    };
    if !deleted {
        context.say(format!("node {} is gone already", action.name));
    }
    markers::update(&context.paths, |marks| {
        marks.configured_nodes.remove(&action.name);
    })?;
    Ok(Outcome::done())
}
