//! What a node is doing, in one line.

use super::units::{bytes, duration};
use quorate_proto::v1::{Activity, NodeProgress};
use std::time::Duration;

/// `pulling images: 2 of 6 done, now registry.k8s.io/etcd:3.5.24-0 (1m5s)`.
pub fn describe(activity: &Activity) -> String {
    let Activity { done, total, .. } = *activity;
    let mut text = activity.task.clone();
    match activity.unit.as_str() {
        _ if total == 0 => {}
        "bytes" => text += &format!(": {} of {}", bytes(done), bytes(total)),
        _ => text += &format!(": {done} of {total} done"),
    }
    if !activity.item.is_empty() {
        text += &format!(", now {}", activity.item);
    }
    if activity.seconds > 0 {
        text += &format!(" ({})", duration(Duration::from_secs(activity.seconds)));
    }
    text
}

/// The node's activity, or else its step or the reason for its wait.
pub fn or_detail(node: &NodeProgress) -> String {
    let activity = node.activity.as_ref();
    activity.map_or_else(|| node.detail.clone(), describe)
}
