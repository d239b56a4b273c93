//! Cluster records of earlier releases are read and written without loss.

use super::*;
use crate::records::ClusterRecord;
use quorate_spec::resolve::valid;
use serde_json::{Value, json};

/// The state of each operation in its stored form.
fn stored_states() -> Value {
    let address = |host| json!({"host": host, "port": 6443});
    json!({
        "recovery": {"id": "r", "node": "n1", "snapshot": null, "gone": ["n2"], "expendable": [], "stopped": ["n3"], "made": false},
        "shutdown": {"wanted": "Forgotten", "since": 7},
        "drill": {"part": "Node", "node": "n1", "pod": "", "observer": "n2", "seconds": 30, "accept_downtime": false, "since": 7,
            "answered": true, "returned": false, "measured": false},
        "rotation": {"target": address("new"), "other": address("old"), "stage": "soak", "drop": [], "soak_ms": 1,
            "without_absent": false, "hurry": false, "rolling_back": false, "external": false, "other_external": false},
        "renewal": {"since_unix": -1, "nodes": ["n1"]},
        "leaving": {"node": "n1", "identity": "i", "dead": false, "successor": "n2", "without_storage": false, "drained": true,
            "stopped": false, "removed": false, "reset": false, "deleted": false},
        "adopting": {},
        "stray": {"member": u64::MAX, "peer_url": "https://10.0.0.9:2380"},
    })
}

/// A record with only the fields that every release has stored.
fn minimal() -> Value {
    let file =
        "name: c\ndistribution: etcd\nnodes: [{name: n1, address: 10.0.0.1, roles: [etcd]}]\n";
    json!({"id": "c", "name": "c", "revision": 1, "spec": valid(file), "founder": "n1", "dirty": [], "operation": null})
}

/// Reads a record that has only these operations, and checks that it is written back unchanged.
fn round_trip(keys: &[&str]) -> ActiveOperations {
    let mut stored = minimal();
    let states = stored_states();
    for key in keys {
        stored[key] = states[key].clone();
    }
    let record: ClusterRecord = serde_json::from_str(&stored.to_string()).expect("read");
    let written = serde_json::to_value(&record).expect("written");
    for key in states.as_object().expect("an object").keys() {
        assert_eq!(written.get(key), Some(&stored[key]), "{key}");
    }
    let again: ClusterRecord = serde_json::from_value(written).expect("read with nulls");
    assert_eq!(again.active, record.active);
    record.active
}

#[test]
fn each_operation_keeps_its_stored_form() {
    assert_eq!(round_trip(&[]).current(), None);
    for key in stored_states().as_object().expect("an object").keys() {
        assert!(round_trip(&[key]).current().is_some(), "{key}");
    }
}

#[test]
fn forgetting_a_cluster_keeps_the_operation_that_it_suspended() {
    for key in ["rotation", "renewal", "drill"] {
        let active = round_trip(&[key, "shutdown"]);
        assert!(matches!(
            active.current(),
            Some(ActiveOperation::Shutdown(_))
        ));
        assert_eq!(
            active.suspended_endpoint_rotation().is_some(),
            key == "rotation"
        );
    }
    assert_eq!(
        round_trip(&["rotation"]).suspended_endpoint_rotation(),
        None
    );
}

#[test]
fn set_updates_an_operation_in_place_or_replaces_another() {
    let only = |key| round_trip(&[key]).current().cloned().expect("an operation");
    let mut active = round_trip(&["shutdown", "rotation"]);
    active.set(only("rotation"));
    assert_eq!(active, round_trip(&["shutdown", "rotation"]));
    active.set(only("recovery"));
    assert_eq!(active, round_trip(&["recovery"]));
}

#[test]
fn the_furthest_stored_stage_of_the_formation_counts() {
    use quorate_planner::model::Formation::{self, *};
    for (flags, stage) in [
        ("", New),
        ("founded", Bootstrapped),
        ("formed", Formed),
        ("founded formed", Formed),
        ("founded formed api_formed", ApiFormed),
    ] {
        let mut stored = minimal();
        for flag in flags.split_whitespace() {
            stored[flag] = true.into();
        }
        let record: ClusterRecord = serde_json::from_value(stored).expect("read");
        assert_eq!(record.formation, stage);
        let written = serde_json::to_value(&record).expect("written");
        assert!(flags.split_whitespace().all(|it| written[it] == true));
        assert_eq!(Formation::deserialize(written).expect("read"), stage);
    }
}
