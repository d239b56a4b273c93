//! Tests draining and deleting a node against a fake API server. Each order is delivered twice.

use super::{drain, object};
use crate::context::Done;
use crate::kubernetes::objects::nodes;
use crate::kubernetes::testing::FakeApi;
use crate::orders::testing::api_in_cluster;
use crate::state::markers;
use crate::testing::context::on_control_plane;
use quorate_proto::v1::{DeleteNode, DrainNode};
use serde_json::json;

const NODE: &str = "cp3";

async fn delete(api: &FakeApi, unwritten_only: bool) -> Done {
    let order = DeleteNode {
        name: NODE.into(),
        unwritten_only,
    };
    object::delete(&on_control_plane(api), &order).await
}

#[tokio::test]
async fn a_node_is_deleted_and_its_labels_forgotten() {
    let api = FakeApi::start().await;
    markers::update(&api.paths, |markers| {
        markers.cluster_id = "c".into();
        for name in [NODE, "w1"] {
            markers
                .configured_nodes
                .insert(name.into(), "digest".into());
        }
    })
    .unwrap();
    api.put(&nodes::node_path(NODE), json!({"metadata": {"name": NODE}}));

    for _ in 0..2 {
        delete(&api, false).await.unwrap();
        assert!(api.get(&nodes::node_path(NODE)).is_null());
        let markers = markers::load(&api.paths).unwrap();
        let left: Vec<&String> = markers.configured_nodes.keys().collect();
        assert_eq!(left, ["w1"]);
    }
}

#[tokio::test]
async fn unwritten_only_keeps_a_node_that_a_kubelet_registered() {
    let api = api_in_cluster().await;
    let path = nodes::node_path(NODE);

    let node = |version: &str| {
        let status = json!({"nodeInfo": {"kubeletVersion": version}});
        json!({"metadata": {"name": NODE, "uid": "1"}, "status": status})
    };
    api.put(&path, node("v1.33.13"));
    assert_eq!(delete(&api, true).await.err().unwrap().code, "node-written");
    assert!(!api.get(&path).is_null());
    api.put(&path, node(""));
    for _ in 0..2 {
        delete(&api, true).await.unwrap();
        assert!(api.get(&path).is_null());
    }
}

#[tokio::test]
async fn unwritten_only_keeps_a_node_that_cannot_be_read() {
    let api = api_in_cluster().await;
    let path = nodes::node_path(NODE);
    api.put(&path, json!({"metadata": {}}));
    for answer in ["<html>", "{}", r#"{"status": {"nodeInfo": "v1.33.13"}}"#] {
        api.reply(&path, 200, answer);
        assert!(delete(&api, true).await.is_err(), "{answer}");
        assert!(!api.get(&path).is_null(), "{answer}");
    }
}

/// The node never registered, or an earlier delivery succeeded but its result was lost.
#[tokio::test]
async fn a_missing_node_counts_as_drained() {
    let api = FakeApi::start().await;
    let order = DrainNode {
        name: NODE.into(),
        within_seconds: 1,
        ..DrainNode::default()
    };
    let foreign = drain::run(&on_control_plane(&api), &order).await.err();
    assert_eq!(foreign.unwrap().code, "not-prepared", "not in the cluster");
    markers::update(&api.paths, |markers| markers.cluster_id = "c".into()).unwrap();
    for _ in 0..2 {
        drain::run(&on_control_plane(&api), &order).await.unwrap();
    }
}
