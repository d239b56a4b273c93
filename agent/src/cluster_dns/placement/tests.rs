//! Tests the placement decision on small clusters.

use super::*;
use crate::kubernetes::testing::{merge, object};

const START: &str = "1970-01-01T00:00:00Z";

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn ready() -> Value {
    json!({"conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": START}]})
}

/// A managed cluster. A node is written as `name` or `name/zone`, and a pod as the name of its node.
fn cluster(nodes: &[&str], pods: &[&str]) -> Snapshot {
    let labels = json!({"k8s-app": "kube-dns"});
    let mut deployment = json!({
        "spec": {"replicas": pods.len(), "selector": {"matchLabels": labels}, "template": {
            "metadata": {"labels": labels},
            "spec": {"tolerations": [{"key": "control-plane", "effect": "NoSchedule"}]},
        }},
        "status": {"updatedReplicas": pods.len()},
    });
    let patch = deployment_patch(&object(deployment.clone())).unwrap();
    deployment["spec"]["template"]["spec"] = patch["spec"]["template"]["spec"].clone();
    let node = |text: &&str| {
        let mut parts = text.split('/');
        let name = parts.next();
        let labels = parts.next().map(|zone| json!({ZONE: zone}));
        json!({"metadata": {"name": name, "labels": labels}, "status": ready()})
    };
    let pod = |node: &&str| json!({"metadata": {"name": node, "creationTimestamp": START}, "spec": {"nodeName": node}, "status": ready()});
    let mut snapshot = Snapshot {
        deployment: object(deployment),
        record: Some(ConfigMap::default()),
        budgets: Vec::new(),
        pods: pods.iter().map(pod).map(object).collect(),
        nodes: nodes.iter().map(node).map(object).collect(),
    };
    if let Some(Step::CreateBudget(mut budget)) = budget_step(&snapshot) {
        budget.status = object(json!({"disruptionsAllowed": 1}));
        snapshot.budgets.push(*budget);
    }
    snapshot
}

/// Applies a merge patch to the spec of the Deployment's pods.
fn edit_pods(snapshot: &mut Snapshot, patch: Value) {
    let mut deployment = snapshot.deployment.json().clone();
    merge(&mut deployment["spec"]["template"]["spec"], &patch);
    snapshot.deployment = object(deployment);
}

/// Returns the node of the evicted pod, and stores the attempt.
fn evict(snapshot: &mut Snapshot, second: i64) -> Option<String> {
    let Some(Step::Evict { pod, record }) = next(snapshot, at(second)) else {
        return None;
    };
    snapshot.record = Some(object(record));
    pod.metadata.name
}

#[test]
fn a_pod_moves_only_to_an_emptier_node_or_zone() {
    let check = |nodes: &[&str], pods: &[&str], expected: Option<&str>| {
        let mut snapshot = cluster(nodes, pods);
        assert_eq!(view(&snapshot, at(0)).spread, expected.is_none());
        assert_eq!(evict(&mut snapshot, 0).as_deref(), expected, "{nodes:?}");
    };
    check(&["a"], &["a", "a"], None);
    check(&["a", "b"], &["a"], None);
    check(&["a", "b"], &["a", "a"], Some("a"));
    check(&["a", "b"], &["a", "a", "b"], None);
    check(&["a", "b", "c"], &["a", "a", "b"], Some("a"));
    check(&["a/1", "b/1", "c/2"], &["a", "b"], Some("b"));
    check(&["a/1", "b/1", "c/2"], &["a", "c"], None);
    check(&["a/1", "b/1", "c"], &["a", "b"], None);
}

#[test]
fn a_node_that_cannot_take_the_pod_is_no_destination() {
    let tainted = |key: &str| json!({"taints": [{"key": key, "effect": "NoSchedule"}]});
    for (field, value, moves) in [
        ("spec", tainted("control-plane"), true),
        ("spec", tainted("gpu"), false),
        ("spec", tainted("node.kubernetes.io/not-ready"), false),
        ("spec", json!({"unschedulable": true}), false),
        ("status", json!({}), false),
    ] {
        let mut snapshot = cluster(&["a", "b"], &["a", "a"]);
        let mut node = json!({"metadata": {"name": "b"}, "status": ready()});
        node[field] = value.clone();
        snapshot.nodes[1] = object(node);
        assert_eq!(evict(&mut snapshot, 100).is_some(), moves, "{value}");
    }
    let mut snapshot = cluster(&["a/1", "b/2"], &["a", "a"]);
    edit_pods(&mut snapshot, json!({"nodeSelector": {ZONE: "1"}}));
    assert_eq!(evict(&mut snapshot, 100), None);
}

#[test]
fn useless_evictions_stop_until_much_later_or_until_the_nodes_change() {
    let mut snapshot = cluster(&["a", "b"], &["a", "a"]);
    assert!(evict(&mut snapshot, 100).is_some() && evict(&mut snapshot, 110).is_some());
    assert_eq!(next(&snapshot, at(120)), None);
    assert!(evict(&mut snapshot.clone(), 30_000).is_some());
    let mut grown = cluster(&["a", "b", "c"], &["a", "a"]);
    grown.record.clone_from(&snapshot.record);
    assert!(evict(&mut grown, 120).is_some());
    snapshot.pods[1].spec = object(json!({"nodeName": "b"}));
    let forget = Step::PatchRecord(record_patch(&ConfigMap::default(), None));
    assert_eq!(next(&snapshot, at(120)), Some(forget));
}

#[test]
fn every_wait_ends() {
    let crowded = cluster(&["a", "b"], &["a", "a"]);
    let mut starting = crowded.clone();
    let mut forbidden = crowded.clone();
    let mut arriving = crowded;
    starting.pods[0].status = Default::default();
    forbidden.budgets[0].status = None;
    arriving.nodes[1].spec = object(json!({"taints": [{"key": "node.kubernetes.io/not-ready"}]}));
    for snapshot in [&starting, &forbidden, &arriving] {
        assert_eq!(next(snapshot, at(10)), Some(Step::Wait));
        assert_eq!(next(snapshot, at(100)), None);
    }
    for node in &mut starting.nodes {
        node.status = Default::default();
    }
    assert_eq!(next(&starting, at(10)), None, "there is no pod network");
}

#[test]
fn the_budget_spares_a_single_node_and_gives_way_to_the_users() {
    let single = cluster(&["a"], &["a", "a"]);
    assert_eq!(json!(single.budgets[0].spec().max_unavailable), UNLIMITED);
    let mut snapshot = cluster(&["a", "b"], &["a", "b"]);
    snapshot.budgets = single.budgets;
    assert!(matches!(budget_step(&snapshot), Some(Step::PatchBudget(_))));
    let expression = json!({"key": "k8s-app", "operator": "In", "values": ["kube-dns"]});
    let users = json!({"spec": {"selector": {"matchExpressions": [expression]}}});
    snapshot.budgets.push(object(users));
    assert_eq!(budget_step(&snapshot), Some(Step::DeleteBudget));
    snapshot.budgets.remove(0);
    assert_eq!(budget_step(&snapshot), None);
}

#[test]
fn an_overwritten_deployment_is_patched_again_and_keeps_its_own_rules() {
    let mut snapshot = cluster(&["a", "b"], &["a", "b"]);
    let own = json!({"topologyKey": ZONE, "maxSkew": 3, "fromANewerRelease": true});
    edit_pods(
        &mut snapshot,
        json!({"topologySpreadConstraints": [own], "tolerations": [{"operator": "Exists"}]}),
    );
    let seen = view(&snapshot, at(100));
    assert!(seen.managed && !seen.spread);
    let patch = deployment_patch(&snapshot.deployment).unwrap();
    let spec = &patch["spec"]["template"]["spec"];
    let constraints = spec["topologySpreadConstraints"].as_array().unwrap();
    assert_eq!((constraints.len(), &constraints[0]), (2, &own));
    assert_eq!(spec["tolerations"], json!([{"operator": "Exists"}]));
}
