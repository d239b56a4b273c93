//! Writes fields and nodes as YAML.

use crate::Spec;
use crate::file::Role;
use quorate_proto::v1::NodeConfig;
use serde_json::{Value, json};

pub fn field(key: &str, value: &Value) -> String {
    serde_saphyr::to_string(&json!({ key: value })).unwrap_or_default()
}

pub fn nodes(spec: &Spec) -> String {
    let items = spec
        .nodes
        .iter()
        .map(|it| node_item(&it.config, spec.member_role(), "  "));
    format!("nodes:\n{}", String::from_iter(items))
}

/// One entry of the list `nodes`. `member` is the role of the cluster's members.
pub fn node_item(node: &NodeConfig, member: Role, indent: &str) -> String {
    let mut text =
        field("name", &json!(node.name)) + &field("address", &json!(node.address_list()));
    text += &format!("roles: [{}]\n", Role::list(&Role::of(node, member)));
    for (key, value, is_set) in [
        ("zone", json!(node.zone), !node.zone.is_empty()),
        (
            "providerID",
            json!(node.provider_id),
            !node.provider_id.is_empty(),
        ),
        ("labels", json!(node.labels), !node.labels.is_empty()),
        ("taints", json!(node.taints), !node.taints.is_empty()),
    ] {
        text.extend(is_set.then(|| field(key, &value)));
    }
    let lines = text.lines().enumerate();
    lines
        .map(|(at, line)| format!("{indent}{} {line}\n", if at == 0 { '-' } else { ' ' }))
        .collect()
}
