//! Nodes that are unreachable, may still reconnect, or have returned.

use super::*;

#[test]
fn a_control_plane_without_the_new_name_is_no_backend() {
    let (mut facts, mut desired) = soaking();
    let all = ["n1", "n2", "n3"];
    let mut known = installed_node();
    known.balancer = haproxy(&all, &all);
    add_node(&mut facts, &mut desired, balancer(9), known);
    let pool = |facts: &Facts| {
        round::next(facts, &desired, NOW)
            .steps
            .into_iter()
            .find_map(|step| match step {
                Step::ConfigureBalancer { members, .. } => Some(members),
                _ => None,
            })
    };
    assert_eq!(pool(&facts), None, "unchanged");
    let away = node_mut(&mut facts, "n3");
    (away.connected, away.endpoint, away.api_ready) = (false, Observed::Unknown, Observed::Unknown);
    assert_eq!(
        pool(&facts),
        None,
        "HAProxy's health check handles a silent node"
    );
    facts.missed_endpoint_rotation.insert(name("n3"));
    let without = Some([name("n1"), name("n2")].into());
    assert_eq!(pool(&facts), without);
    assert!(caught_up(&facts, &desired).is_empty());
    // A coordinator that has just restarted does not know whether the node is back.
    let mut restarted = facts.clone();
    restarted.nodes.insert(name("n3"), reconnecting_node());
    assert_eq!(pool(&restarted), None, "it stays in");

    // The node is back but its certificate is unknown, so the backends do not change.
    node_mut(&mut facts, "n3").connected = true;
    assert_eq!(pool(&facts), None, "it stays in");
    let in_pool = |facts: &mut Facts, members: &[&str]| {
        let balancer = node_mut(facts, "n9");
        known_mut(&mut balancer.balancer).members = names(members);
    };
    in_pool(&mut facts, &["n1", "n2"]);
    assert_eq!(pool(&facts), None, "it stays out");

    let serves = |facts: &mut Facts, names: &[&str]| {
        let node = node_mut(facts, "n3");
        node.api_ready = Observed::Known(true);
        node.endpoint = Observed::Known(EndpointFacts {
            serving: Some(ServingFacts {
                names: names.iter().map(|it| (*it).to_owned()).collect(),
                fingerprint: "f3".into(),
            }),
            references: Vec::new(),
        });
    };
    serves(&mut facts, &["10.0.0.1", "lb"]);
    assert_eq!(pool(&facts), Some(["n1", "n2", "n3"].map(name).into()));
    in_pool(&mut facts, &["n1", "n2", "n3"]);
    serves(&mut facts, &["10.0.0.1"]);
    assert_eq!(pool(&facts), without, "it lacks the name");
}

/// Agents reconnect one by one after a coordinator restart, and report rarely before an operation begins.
#[test]
fn a_briefly_silent_control_plane_is_not_unreachable() {
    let (mut facts, desired) = soaking();
    for (met, returns_within) in [(true, UNREACHABLE_AFTER_MS), (false, RECONNECT_WITHIN_MS)] {
        let silent = node_mut(&mut facts, "n2");
        (silent.connected, silent.last_seen, silent.seen_since_start) = (false, NOW, met);
        let decision = |ms: u64| next(&facts, &desired, NOW.plus(ms));
        let early = decision(returns_within - 1);
        assert_eq!(
            (early.steps, early.advance, early.waits),
            (vec![], None, vec![WaitReason::Reconnecting(name("n2"))])
        );
        let late = decision(returns_within);
        assert!(
            late.waits.contains(&WaitReason::Unreachable(name("n2"))),
            "{late:?}"
        );
    }
    let mut known = facts.clone();
    known.missed_endpoint_rotation.insert(name("n2"));
    let waits = next(&known, &desired, NOW).waits;
    assert!(
        waits.contains(&WaitReason::Unreachable(name("n2"))),
        "{waits:?}"
    );
    // The plan proceeds without the node, as the rotation would.
    let mut accept = desired.clone();
    rotation_mut(&mut accept).stage = EndpointRotationStage::Accept;
    facts.probed.clear();
    assert_ne!(planned(&facts, &accept), []);
}

#[test]
fn a_repair_leaves_kubeadms_original_proxies_alone() {
    let (mut facts, mut desired) = cluster(1);
    let rotation = rotation_mut(&mut desired);
    (rotation.previous, rotation.target) = (None, address("10.0.0.1"));
    rotation.without_absent = true;
    assert_eq!(planned(&facts, &desired), []);
    facts.missed_endpoint_rotation.insert(name("n4"));
    let restarted = Step::RestartProxies {
        via: name("n1"),
        nodes: [name("n4")].into(),
    };
    assert_eq!(planned(&facts, &desired), [restarted]);
}

/// No other node is installed during a rotation.
#[test]
fn a_load_balancer_that_came_back_empty_is_reinstalled() {
    let (mut facts, mut desired) = cluster(1);
    for node in [worker(5), balancer(6)] {
        add_node(&mut facts, &mut desired, node, fresh_node());
    }
    let checked: Vec<_> = round::next(&facts, &desired, NOW)
        .steps
        .into_iter()
        .filter(|step| step.kind() == StepKind::Preflight)
        .collect();
    assert_eq!(checked, [Step::Preflight { node: name("n6") }]);
}

#[test]
fn a_machine_that_came_back_empty_triggers_no_repair() {
    let (mut facts, mut desired) = soaking();
    desired.operation = None;
    facts.missed_endpoint_rotation.insert(name("n3"));
    assert!(needs_repair(&facts, &desired));
    facts.nodes.insert(name("n3"), fresh_node());
    assert!(caught_up(&facts, &desired).is_empty());
    assert!(!needs_repair(&facts, &desired));
}
