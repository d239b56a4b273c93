//! A control plane's copies of kubeadm's objects and of the Nodes, from which a deleted one returns with its edits. None is a Secret.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const FILE: &str = "object-copies.json";
/// The copies of deleted Nodes that are kept. Most belong to nodes that have left the cluster.
const MAX_DELETED_NODES: usize = 256;

#[derive(Default, Serialize, Deserialize)]
pub struct Copies {
    cluster_id: String,
    objects: BTreeMap<String, Value>,
    /// Those that were seen last come first.
    nodes: Vec<Value>,
}

impl Copies {
    /// Empty if the file is unreadable, or from another cluster.
    pub fn load(paths: &Paths, cluster_id: &str) -> Self {
        match files::read_valid_json::<Copies>(&paths.state().join(FILE)) {
            Ok(Some(stored)) if stored.cluster_id == cluster_id => stored,
            Ok(_) | Err(_) => Copies {
                cluster_id: cluster_id.to_owned(),
                ..Copies::default()
            },
        }
    }

    pub fn store(&self, paths: &Paths) -> Result<(), Problem> {
        files::write_if_changed(
            &paths.state().join(FILE),
            json!(self).to_string().as_bytes(),
            0o600,
        )
        .map(drop)
    }

    pub fn get(&self, name: &str) -> Option<&Value> {
        self.objects.get(name)
    }

    pub fn node(&self, name: &str) -> Option<&Value> {
        self.nodes
            .iter()
            .find(|node| node["metadata"]["name"] == name)
    }

    pub fn keep(&mut self, name: String, object: Value) {
        self.objects.insert(name, creatable(object));
    }

    pub fn keep_nodes(&mut self, present: Vec<Value>) {
        self.nodes.retain(|old| {
            present
                .iter()
                .all(|new| new["metadata"]["name"] != old["metadata"]["name"])
        });
        self.nodes.truncate(MAX_DELETED_NODES);
        let deleted = std::mem::take(&mut self.nodes);
        self.nodes = present
            .into_iter()
            .map(creatable_node)
            .chain(deleted)
            .collect();
    }
}

/// Keeps the Node's resources and features. A kubelet that starts stops the pods for which its Node lacks them.
fn creatable_node(node: Value) -> Value {
    let kept = ["capacity", "allocatable", "features"];
    let status = Value::from_iter(kept.map(|key| (key, node["status"][key].clone())));
    let mut node = creatable(node);
    if let Some(fields) = node.as_object_mut() {
        fields.insert("status".to_owned(), status);
    }
    node
}

/// The object without what the API server assigns.
fn creatable(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.remove("status");
    }
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|key, _| {
            ["name", "namespace", "labels", "annotations"].contains(&key.as_str())
        });
    }
    object
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_of_a_node_has_its_resources_and_no_other_status() {
        let resources =
            json!({"capacity": {"pods": "110"}, "allocatable": {"pods": "100"}, "features": {}});
        let mut node = json!({"metadata": {"name": "n1"}, "status": resources});
        node["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
        let mut copies = Copies::default();
        copies.keep_nodes(vec![node]);
        assert_eq!(copies.node("n1").unwrap()["status"], resources);
    }
}
