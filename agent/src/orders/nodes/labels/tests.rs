//! Tests a sequence of label and taint changes, each applied to the result of the one before.

use super::*;
use crate::kubernetes::testing;
use crate::kubernetes::testing::merge;

fn target(zone: &str, labels: &[(&str, &str)], taints: &[(&str, &str, &str)]) -> NodeConfig {
    NodeConfig {
        zone: zone.to_owned(),
        labels: labels
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
        taints: taints
            .iter()
            .map(|(key, value, effect)| v1::Taint {
                key: (*key).to_owned(),
                value: (*value).to_owned(),
                effect: (*effect).to_owned(),
            })
            .collect(),
        ..NodeConfig::default()
    }
}

#[test]
fn applies_the_desired_state_and_keeps_other_labels_and_taints() {
    let foreign = json!({"key": "other", "effect": "NoExecute", "unknown": "t"});
    let mut node = json!({
        "metadata": {"resourceVersion": "1", "labels": {"kubernetes.io/os": "linux"}},
        "spec": {"taints": [foreign]},
    });
    let steps = [
        target("a", &[("disk", "fast")], &[("gpu", "", "NoSchedule")]),
        target(
            "b",
            &[("disk", "fast"), ("x", "y")],
            &[("gpu", "big", "NoSchedule")],
        ),
        target("", &[], &[]),
    ];
    let expected = [
        (
            json!({"kubernetes.io/os": "linux", "disk": "fast", ZONE: "a"}),
            json!([foreign, {"key": "gpu", "effect": "NoSchedule"}]),
        ),
        (
            json!({"kubernetes.io/os": "linux", "disk": "fast", "x": "y", ZONE: "b"}),
            json!([foreign, {"key": "gpu", "value": "big", "effect": "NoSchedule"}]),
        ),
        (json!({"kubernetes.io/os": "linux"}), json!([foreign])),
    ];
    for (step, (labels, taints)) in steps.iter().zip(expected) {
        let patch = patch(&testing::object(node.clone()), step).unwrap();
        assert_eq!(patch["metadata"]["resourceVersion"], "1");
        merge(&mut node, &patch);
        assert_eq!(node["metadata"]["labels"], labels);
        assert_eq!(node["spec"]["taints"], taints);
        assert_eq!(
            super::patch(&testing::object(node.clone()), step),
            None,
            "the second run changes nothing"
        );
    }
}

#[test]
fn a_manually_set_label_is_kept() {
    let node = json!({"metadata": {"resourceVersion": "1", "labels": {"mine": "1"}}, "spec": {}});
    assert_eq!(patch(&testing::object(node), &target("", &[], &[])), None);
}

#[test]
fn an_already_removed_label_is_only_dropped_from_the_annotation() {
    let node = json!({
        "metadata": {"resourceVersion": "1", "annotations": {APPLIED: "{\"labels\":[\"x\"],\"taints\":[]}"}},
        "spec": {},
    });
    let patch = patch(&testing::object(node), &target("", &[], &[])).unwrap();
    assert_eq!(patch["metadata"]["labels"], json!({}));
    assert_eq!(
        patch["metadata"]["annotations"][APPLIED],
        "{\"labels\":[],\"taints\":[]}"
    );
}

#[test]
fn the_zone_of_a_cloud_controller_is_neither_changed_nor_removed() {
    let labels = json!({ZONE: "cloud", "failure-domain.beta.kubernetes.io/zone": "cloud"});
    let mut node = json!({"metadata": {"labels": labels}, "spec": {"providerID": "a://1"}});
    for zone in ["file", ""] {
        let change = patch(&testing::object(node.clone()), &target(zone, &[], &[]));
        merge(&mut node, &change.unwrap());
        assert_eq!(node["metadata"]["labels"], labels);
    }
}
