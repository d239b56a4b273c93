//! Renewals, including failed steps and expired certificates.

use crate::model::*;
use crate::round;
use crate::testing::*;

/// Three control planes, of which these are to get certificates that are issued at 100 s or later.
fn renewing(nodes: &[&str]) -> (Facts, DesiredState) {
    let mut desired = kubeadm(3);
    desired.operation = Some(ActiveOperation::Renewal(Renewal {
        since_unix: 100,
        nodes: names(nodes),
    }));
    (healthy(3), desired)
}

fn renew(node: &str) -> Vec<Step> {
    vec![Step::Renew { node: name(node) }]
}

fn issue_all(facts: &mut Facts, unix: i64) {
    for node in facts.nodes.values_mut() {
        node.oldest_issue_unix = Observed::Known(Some(unix));
    }
}

fn renewed(facts: &mut Facts, node: &str) {
    let known = node_mut(facts, node);
    known.oldest_issue_unix = Observed::Known(Some(100));
    known.expired = Observed::Known(false);
}

#[test]
fn control_planes_are_renewed_one_at_a_time() {
    let (mut facts, desired) = renewing(&["n1", "n2", "n3"]);
    let current = |facts: &Facts| decide(facts, &desired, NOW);
    assert!(
        !current(&facts).is_complete() && current(&facts).steps.is_empty(),
        "unknown"
    );
    issue_all(&mut facts, 99);
    assert_eq!(current(&facts).steps, renew("n1"));
    facts.running = vec![running("n1", StepKind::Renew)].into();
    assert!(current(&facts).steps.is_empty(), "never two at once");
    facts.running.clear();
    node_mut(&mut facts, "n1").oldest_issue_unix = Observed::Known(Some(100));
    assert_eq!(current(&facts).steps, renew("n2"));
    let mut restarted = facts.clone();
    restarted.nodes.insert(name("n3"), reconnecting_node());
    let decision = current(&restarted);
    assert_blocked(decision, WaitReason::Reconnecting(name("n3")));
    node_mut(&mut facts, "n3").api_ready = Observed::Known(false);
    assert!(
        current(&facts).steps.is_empty(),
        "only while the others serve"
    );
    issue_all(&mut facts, 101);
    assert!(current(&facts).is_complete());
    facts.running = vec![running("n3", StepKind::Renew)].into();
    assert!(!current(&facts).is_complete(), "the last step still runs");
}

#[test]
fn a_failed_step_is_repeated_although_the_files_are_new() {
    let (mut facts, desired) = renewing(&["n1", "n2"]);
    issue_all(&mut facts, 100);
    fail(&mut facts, "n1", StepKind::Renew, 1);
    let decision = decide(&facts, &desired, NOW);
    assert_eq!((decision.steps, decision.advance), (renew("n1"), None));
}

/// Three control planes whose certificates were issued at 99 s and have expired. The member list is unknown.
fn ended() -> (Facts, DesiredState) {
    let (mut facts, desired) = renewing(&["n1", "n2", "n3"]);
    facts.etcd.list = MemberList::Unknown;
    for node in facts.nodes.values_mut() {
        node.api_ready = Observed::Known(false);
        node.oldest_issue_unix = Observed::Known(Some(99));
        node.expired = Observed::Known(true);
    }
    (facts, desired)
}

#[test]
fn nodes_with_expired_certificates_do_not_wait_for_each_other() {
    let (mut facts, desired) = ended();
    // Only the first renewed node lacks a quorum.
    for (node, lacks_quorum) in [("n1", true), ("n2", false), ("n3", false)] {
        let decision = decide(&facts, &desired, NOW);
        assert_eq!((decision.steps, decision.waits), (renew(node), vec![]));
        let lacks = super::lacks_quorum(&facts, &desired, &name(node));
        assert_eq!(lacks, lacks_quorum, "{node}");
        facts.running = vec![running(node, StepKind::Renew)].into();
        let decision = decide(&facts, &desired, NOW);
        assert_eq!(decision.steps, vec![], "never two at once");
        facts.running.clear();
        renewed(&mut facts, node);
    }
    assert!(decide(&facts, &desired, NOW).is_complete());
}

/// For example, its disk is full. The other two can serve without it.
#[test]
fn an_expired_node_that_fails_does_not_block_the_others() {
    let (mut facts, desired) = ended();
    facts.failures = vec![failure("n1", StepKind::Renew, MAX_ATTEMPTS)].into();
    for node in ["n2", "n3"] {
        let decision = decide(&facts, &desired, NOW);
        assert_eq!(decision.steps, renew(node));
        renewed(&mut facts, node);
    }
    let round = round::next(&facts, &desired, NOW);
    assert!(!round.operation.is_complete());
    assert_eq!(round.outcome, stuck_on("n1"));
}

/// Only an observed expiry counts, and such a node goes before those that would wait for it.
#[test]
fn a_node_without_an_observed_expiry_waits_for_the_others() {
    let (mut facts, desired) = ended();
    for n in ["n1", "n2"] {
        node_mut(&mut facts, n).expired = Observed::Known(false);
    }
    let decision = decide(&facts, &desired, NOW);
    assert_eq!((decision.steps, decision.waits), (renew("n3"), vec![]));
    node_mut(&mut facts, "n3").expired = Observed::Unknown;
    let wait = WaitReason::ApiNotReady(name("n2"));
    assert_blocked(decide(&facts, &desired, NOW), wait);

    // The coordinator's clock is wrong: it says that all have expired, but the first one serves.
    let (mut facts, desired) = ended();
    facts.etcd.list = healthy(3).etcd.list;
    for node in facts.nodes.values_mut() {
        node.api_ready = Observed::Known(true);
    }
    node_mut(&mut facts, "n2").api_ready = Observed::Unknown;
    node_mut(&mut facts, "n2").expired = Observed::Unknown;
    let wait = WaitReason::ApiNotReady(name("n2"));
    assert_blocked(decide(&facts, &desired, NOW), wait);
}
