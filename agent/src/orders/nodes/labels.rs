//! Computes the patch that gives a Node the labels and taints of the cluster file. It removes only those that quorate has set,
//! and leaves alone those of a cloud controller manager.

use crate::kubernetes::objects::cloud;
pub use crate::kubernetes::objects::nodes::APPLIED;
use crate::kubernetes::objects::nodes::{self, has_taint, is_same_taint};
use crate::kubernetes::prelude::*;
use crate::kubernetes::slim::Verbatim;
use k8s_openapi::api::core::v1::{Node, Taint};
use quorate_proto::v1::{self, NodeConfig};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub const ZONE: &str = "topology.kubernetes.io/zone";

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Applied {
    labels: BTreeSet<String>,
    /// `key:effect`.
    taints: BTreeSet<String>,
}

/// Returns a merge patch that makes `node` match `target`, or `None` if it already does. The patch is bound to the resourceVersion.
pub fn patch(node: &Verbatim<Node>, target: &NodeConfig) -> Option<Value> {
    let before = last_applied(node);
    let labels = desired_labels(target);
    let taints = Vec::from_iter(target.taints.iter().map(taint));
    let after = Applied {
        labels: labels.keys().cloned().collect(),
        taints: taints.iter().map(|it| taint_id(it)).collect(),
    };
    let label_changes = label_changes(node, &before, &labels);
    let taint_list = taint_list(node, &before, &taints);
    if label_changes.is_empty() && taint_list.is_none() && before == after {
        return None;
    }
    let mut patch = json!({"metadata": {
        "labels": label_changes,
        "annotations": {APPLIED: serde_json::to_string(&after).unwrap_or_default()},
    }});
    if let Some(taints) = taint_list {
        patch["spec"] = json!({"taints": taints});
    }
    Some(node.unless_changed(patch))
}

/// Whether the Node lacks a label, or a taint that it was never given. Some taints are meant to be removed, as Cilium's is once it runs.
pub fn are_lacking(node: &Node, target: &NodeConfig) -> bool {
    let given = last_applied(node).taints;
    let mut taints = target.taints.iter().map(taint);
    desired_labels(target)
        .keys()
        .any(|key| node.label(key).is_none())
        || taints.any(|wanted| !given.contains(&taint_id(&wanted)) && !has_taint(node, &wanted))
}

/// Like [`patch`], but only adds what [`are_lacking`]. A startup taint would evict the pods of a node that has long started.
pub fn restore(node: &Verbatim<Node>, target: &NodeConfig) -> Option<Value> {
    let mut applied = last_applied(node);
    let mut labels = desired_labels(target);
    applied.labels.extend(labels.keys().cloned());
    labels.retain(|key, _| node.label(key).is_none());
    let mut taints = nodes::taints(node);
    for wanted in target.taints.iter().map(taint) {
        if applied.taints.insert(taint_id(&wanted))
            && !wanted.key.ends_with("not-ready")
            && !taints.iter().any(|other| is_same_taint(other, &wanted))
        {
            taints.push(wanted);
        }
    }
    let patch = json!({"metadata": {"labels": labels, "annotations": {APPLIED: json!(applied).to_string()}}, "spec": {"taints": taints}});
    (!labels.is_empty() || applied != last_applied(node)).then(|| node.unless_changed(patch))
}

/// The zone and provider ID of a Node, and the labels and taints that quorate has given it.
pub fn read(node: &Node) -> NodeConfig {
    let ours = last_applied(node);

    let keys = ours.labels.iter().filter(|it| *it != ZONE);
    let taints = items(&node.spec().taints)
        .iter()
        .filter(|it| ours.taints.contains(&taint_id(it)));
    let taints = taints.map(|it| v1::Taint {
        key: it.key.clone(),
        value: text(&it.value).to_owned(),
        effect: it.effect.clone(),
    });
    NodeConfig {
        name: node.name_any(),
        zone: node.label(ZONE).unwrap_or_default().to_owned(),
        provider_id: text(&node.spec().provider_id).to_owned(),
        labels: keys
            .filter_map(|it| Some((it.clone(), node.label(it)?.to_owned())))
            .collect(),
        taints: taints.collect(),
        ..NodeConfig::default()
    }
}

fn last_applied(node: &Node) -> Applied {
    serde_json::from_str(node.annotation(APPLIED).unwrap_or_default()).unwrap_or_default()
}

fn desired_labels(target: &NodeConfig) -> BTreeMap<String, String> {
    let mut labels = target.labels.clone();
    if !target.zone.is_empty() {
        labels.insert(ZONE.to_owned(), target.zone.clone());
    }
    labels
}

fn label_changes(
    node: &Node,
    before: &Applied,
    wanted: &BTreeMap<String, String>,
) -> Map<String, Value> {
    let present = node.labels();
    let gone = before
        .labels
        .iter()
        .filter(|name| !wanted.contains_key(*name) && present.contains_key(*name))
        .map(|name| (name.clone(), Value::Null));
    let set = wanted
        .iter()
        .filter(|(name, value)| present.get(*name) != Some(*value))
        .map(|(name, value)| (name.clone(), json!(value)));
    gone.chain(set)
        .filter(|(name, _)| !cloud::owns_label(node, name))
        .collect()
}

/// Returns the whole list, because a merge patch replaces it, or `None` if it is unchanged.
fn taint_list(
    node: &Verbatim<Node>,
    before: &Applied,
    wanted: &[Verbatim<Taint>],
) -> Option<Vec<Verbatim<Taint>>> {
    let mut list = nodes::taints(node);
    list.retain(|it| {
        !before.taints.contains(&taint_id(it))
            || wanted.iter().any(|other| is_same_taint(other, it))
    });
    for taint in wanted {
        match list.iter_mut().find(|other| is_same_taint(other, taint)) {
            Some(other) if text(&other.value) == text(&taint.value) => {}
            Some(other) => *other = taint.clone(),
            None => list.push(taint.clone()),
        }
    }
    (list != nodes::taints(node)).then_some(list)
}

fn taint(taint: &v1::Taint) -> Verbatim<Taint> {
    Verbatim::of(Taint {
        key: taint.key.clone(),
        value: Some(taint.value.clone()).filter(|it| !it.is_empty()),
        effect: taint.effect.clone(),
        time_added: None,
    })
}

fn taint_id(taint: &Taint) -> String {
    format!("{}:{}", taint.key, taint.effect)
}

#[cfg(test)]
mod tests;
