//! The stages of a removal, and what blocks them.
// A wildcard arm fails the test, which is also right for new variants.
#![allow(clippy::wildcard_enum_match_arm)]

mod balancer;
mod leader;
mod orphans;
mod presence;
mod replacement;
mod restart;
mod storage;

use super::*;
use crate::model::*;
use crate::rollout::CONNECTIONS_END_MS;
use crate::testing::*;
use crate::{predict, round};

/// Three control planes behind a load balancer with these backends. The third is being removed.
fn cluster(distribution: Distribution, pool: &[&str]) -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    facts.formation = Formation::Formed;
    facts.out_of_balancers_since = [(name("n3"), Time(0))].into();
    let mut desired = desired(3);
    (desired.distribution, desired.balancing) = (distribution, Balancing::Managed);
    desired.operation = Some(ActiveOperation::Removal(removal("n3")));
    add_node(&mut facts, &mut desired, balancer(8), balancer_node(pool));
    (facts, desired)
}

fn removal_mut(desired: &mut DesiredState) -> &mut Removal {
    let Some(ActiveOperation::Removal(removal)) = &mut desired.operation else {
        panic!("no removal is active");
    };
    removal
}

/// The third control plane is unreachable, and the operator has declared it dead.
fn declare_dead(facts: &mut Facts, desired: &mut DesiredState) {
    removal_mut(desired).dead = true;
    disconnect(facts, "n3");
    members_mut(facts)[2].health = Observed::Unknown;
}

fn steps(facts: &Facts, desired: &DesiredState) -> Vec<StepKind> {
    let decision = decide(facts, desired, NOW);
    kinds(&decision.steps)
}

/// The kinds of the steps in all stages of the plan.
fn planned(stages: &[predict::Stage]) -> Vec<StepKind> {
    stages.iter().flat_map(|it| kinds(&it.steps)).collect()
}

fn removes(facts: &Facts, desired: &DesiredState) -> bool {
    let begun = begun_removal(facts, desired);
    matches!(begun, Some((ChangeKind::Remove, 3, _, true)))
}

/// Only idle progress is debounced, and a removal has a short wait after most of its steps.
#[test]
fn a_removal_is_idle_while_it_waits() {
    let (facts, desired) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    let progress = &round::next(&facts, &desired, NOW).progress[&name("n3")];
    assert_eq!((progress.phase, progress.idle), (Phase::Removal, true));
}

#[test]
fn the_last_api_server_stays_in_the_load_balancer_and_is_not_stopped() {
    let (mut facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    removal_mut(&mut desired).drained = true;
    for other in ["n1", "n2"] {
        node_mut(&mut facts, other).api_ready = Observed::Known(false);
    }
    let decision = decide(&facts, &desired, NOW);
    assert_eq!(decision.out_of_balancers, names(&[]));
    assert_blocked(decision, WaitReason::ApiNotReady(name("n1")));
    facts.etcd.list = MemberList::Unknown;
    assert_eq!(decide(&facts, &desired, NOW).out_of_balancers, names(&[]));
}

#[test]
fn a_node_returns_to_the_load_balancer_only_if_the_others_are_known_to_be_down() {
    let (mut facts, desired) = cluster(Distribution::Kubeadm, &["n1", "n2"]);
    for (ready, out) in [
        (Observed::Unknown, &["n3"][..]),
        (Observed::Known(false), &[]),
    ] {
        for other in ["n1", "n2"] {
            node_mut(&mut facts, other).api_ready = ready.clone();
        }
        assert_eq!(decide(&facts, &desired, NOW).out_of_balancers, names(out));
    }
}

#[test]
fn a_node_is_not_stopped_while_a_load_balancer_changes() {
    let (mut facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2"]);
    removal_mut(&mut desired).drained = true;
    assert_eq!(steps(&facts, &desired), [StepKind::StopServing]);
    facts.running = vec![running("n8", StepKind::ConfigureBalancer)].into();
    assert_eq!(steps(&facts, &desired), []);
}

#[test]
fn first_out_of_the_load_balancer_then_drained_then_stopped_then_removed() {
    let (mut facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    let round = round::next(&facts, &desired, NOW);
    let expected = Step::ConfigureBalancer {
        node: name("n8"),
        members: [name("n1"), name("n2")].into(),
    };
    assert!(round.steps.contains(&expected), "{:?}", round.steps);
    assert_eq!(
        round.operation.waits,
        [WaitReason::BalancerOutdated(name("n8"))]
    );

    *node_mut(&mut facts, "n8") = balancer_node(&["n1", "n2"]);
    assert_eq!(steps(&facts, &desired), [StepKind::Drain]);
    removal_mut(&mut desired).drained = true;
    facts.out_of_balancers_since = [(name("n3"), ago(CONNECTIONS_END_MS - 1))].into();
    let waits = decide(&facts, &desired, NOW).waits;
    let [WaitReason::ConnectionsDraining { remaining_ms, .. }] = waits[..] else {
        panic!("{waits:?}");
    };
    assert_eq!(remaining_ms, 1);
    facts.out_of_balancers_since = [(name("n3"), ago(CONNECTIONS_END_MS))].into();
    assert_eq!(steps(&facts, &desired), [StepKind::StopServing]);
    // It is still answering its last clients, which would see errors without its etcd member.
    let stopping = running("n3", StepKind::StopServing);
    facts.running = vec![stopping].into();
    node_mut(&mut facts, "n3").api_ready = Observed::Known(false);
    assert!(!removes(&facts, &desired));
    facts.running.clear();
    assert!(removes(&facts, &desired));
    node_mut(&mut facts, "n3").api_ready = Observed::Known(true);
    assert!(!removes(&facts, &desired));

    node_mut(&mut facts, "n3").api_ready = Observed::Known(false);
    assert!(removes(&facts, &desired));
    members_mut(&mut facts).pop();
    assert_eq!(steps(&facts, &desired), [StepKind::Reset]);
    removal_mut(&mut desired).reset = true;
    node_mut(&mut facts, "n3").markers = Observed::Known(Markers::default());
    assert_eq!(steps(&facts, &desired), [StepKind::DeleteNode]);
    removal_mut(&mut desired).deleted = true;
    // Another control plane has a marker for the removed node's labels.
    markers_mut(node_mut(&mut facts, "n2"))
        .configured
        .insert(name("n3"), Default::default());
    let step = decide(&facts, &desired, NOW).steps;
    assert_eq!(step[0].nodes(), (&name("n2"), &name("n3")));
    let mut booting = facts.clone();
    node_mut(&mut booting, "n2").api_ready = Observed::Known(false);
    assert!(decide(&booting, &desired, NOW).is_complete());
    markers_mut(node_mut(&mut facts, "n2")).configured.clear();
    assert!(decide(&facts, &desired, NOW).is_complete());
}

#[test]
fn of_two_members_the_api_server_stops_before_the_removal_but_etcd_does_not() {
    for (distribution, stops) in [(Distribution::Kubeadm, true), (Distribution::Etcd, false)] {
        let (mut facts, mut desired) = cluster(distribution, &["n1"]);
        removal_mut(&mut desired).drained = true;
        desired.nodes.retain(|node| node.name != name("n2"));
        members_mut(&mut facts).remove(1);
        assert_eq!(steps(&facts, &desired) == [StepKind::StopServing], stops);
        assert_eq!(removes(&facts, &desired), !stops);
    }
}

/// The node died just after its promotion, and its join holds the lock until it serves.
#[test]
fn a_join_completes_when_its_node_is_being_removed() {
    let (mut facts, mut desired) = cluster(Distribution::Etcd, &["n1", "n2"]);
    declare_dead(&mut facts, &mut desired);
    facts.membership_lock = Some(started_join(3, Time(0)));

    assert_eq!(
        next_membership(&facts, &desired, NOW),
        MembershipDecision::Complete(name("n3"))
    );
    let request_removal = desired.operation.take();
    assert_waits(next_membership(&facts, &desired, NOW));
    (facts.membership_lock, desired.operation) = (None, request_removal);
    assert!(removes(&facts, &desired));
}

/// The learner belongs to no join, for example because it was added by hand.
#[test]
fn a_node_is_removed_with_its_learner() {
    let (mut facts, mut desired) = cluster(Distribution::Etcd, &["n1", "n2"]);
    removal_mut(&mut desired).dead = true;
    disconnect(&mut facts, "n3");
    members_mut(&mut facts)[2] = learner(3, true);
    let learner = (ChangeKind::Remove, 3, false, false);
    assert_eq!(begun_removal(&facts, &desired), Some(learner));
}

/// In each row one precondition is unknown or false, and no step starts.
#[test]
fn an_unknown_precondition_blocks_the_removal() {
    let rows: [(&str, Edit); 9] = [
        ("its agent is disconnected", |f, _| disconnect(f, "n3")),
        ("its markers are unknown", |f, _| {
            node_mut(f, "n3").markers = Observed::Unknown
        }),
        ("whether it serves is unknown", |f, _| {
            node_mut(f, "n3").etcd_running = Observed::Unknown
        }),
        ("the list is unknown", |f, _| {
            f.etcd.list = MemberList::Unknown
        }),
        ("the load balancer has not reported", |f, _| {
            node_mut(f, "n8").balancer = Observed::Unknown
        }),
        ("the load balancer may still reconnect", |f, _| {
            f.nodes.insert(name("n8"), reconnecting_node());
        }),
        ("the load balancer still has it", |f, w| {
            *f = cluster(w.distribution, &["n3"]).0;
        }),
        ("another member is unhealthy", |f, _| {
            members_mut(f)[1].health = Observed::Unknown
        }),
        ("not stable yet", |f, _| f.etcd.stable_since = None),
    ];
    for (what, change) in rows {
        let (mut facts, mut desired) = cluster(Distribution::Etcd, &["n1", "n2"]);
        assert_eq!(steps(&facts, &desired), [StepKind::StopServing]);
        change(&mut facts, &mut desired);
        let decision = decide(&facts, &desired, NOW);
        assert!(!decision.waits.is_empty(), "{what}: {decision:?}");
        assert!(
            decision.steps.is_empty() && decision.membership.is_none() && !decision.is_complete(),
            "{what}: {decision:?}"
        );
    }
}

#[test]
fn a_dead_node_is_not_drained_stopped_or_reset() {
    for distribution in [Distribution::Etcd, Distribution::Kubeadm] {
        let (mut facts, mut desired) = cluster(distribution, &["n1", "n2"]);
        declare_dead(&mut facts, &mut desired);
        facts.etcd.stable_since = None;
        match next_membership(&facts, &desired, NOW) {
            MembershipDecision::Begin(_, MembershipStep::Remove { voter, via, .. }) => {
                let voter = voter.expect("a voter");
                assert!(voter.dead && voter.expected_voters == [1, 2, 3]);
                assert_eq!(via, name("n1"));
            }
            other => panic!("{other:?}"),
        }
        members_mut(&mut facts).pop();
        if distribution == Distribution::Kubeadm {
            assert_eq!(steps(&facts, &desired), [StepKind::DeleteNode]);
            removal_mut(&mut desired).deleted = true;
        }
        assert!(decide(&facts, &desired, NOW).is_complete());
    }
}

#[test]
fn removing_a_worker_or_a_load_balancer_changes_no_membership() {
    let (mut facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    add_node(
        &mut facts,
        &mut desired,
        worker(5),
        as_worker(prepared_node()),
    );
    for (node, expected) in [
        (
            "n5",
            vec![StepKind::Drain, StepKind::Reset, StepKind::DeleteNode],
        ),
        ("n8", vec![StepKind::Reset]),
    ] {
        desired.operation = Some(ActiveOperation::Removal(removal(node)));
        let stages = predict::unroll(&facts, &desired, NOW);
        assert!(stages.iter().all(|it| it.membership.is_none()));
        let mut kinds = planned(&stages);
        kinds.retain(|kind| *kind != StepKind::ConfigureBalancer);
        assert_eq!(kinds, expected, "{node}");
    }
}

#[test]
fn the_lock_is_released_when_the_removal_is_cancelled_or_fails() {
    let (mut facts, mut desired) = cluster(Distribution::Etcd, &["n1", "n2"]);
    facts.membership_lock = Some(lock(ChangeKind::Remove, 3));

    let release = MembershipDecision::Release(name("n3"));
    // The member is running again.
    assert_eq!(next_membership(&facts, &desired, NOW), release);
    node_mut(&mut facts, "n3").etcd_running = Observed::Known(false);
    let step = continued(next_membership(&facts, &desired, NOW));
    assert!(matches!(step, MembershipStep::Remove { member: 3, .. }));
    // The rules are checked before each attempt.
    let mut unhealthy = facts.clone();
    members_mut(&mut unhealthy)[1].health = Observed::Unknown;
    assert_waits(next_membership(&unhealthy, &desired, NOW));
    let mut refused = facts.clone();
    fail(&mut refused, "n3", StepKind::RemoveMember, MAX_ATTEMPTS);
    assert_eq!(next_membership(&refused, &desired, NOW), release);
    refused.membership_lock = None;
    assert_eq!(outcome(&refused, &desired), stuck_on("n3"));
    members_mut(&mut facts).pop();
    assert_eq!(
        next_membership(&facts, &desired, NOW),
        MembershipDecision::Complete(name("n3"))
    );
    let (mut facts, _) = cluster(Distribution::Etcd, &["n1", "n2"]);
    facts.membership_lock = Some(lock(ChangeKind::Remove, 3));
    desired.operation = None;
    assert_eq!(next_membership(&facts, &desired, NOW), release);
}

/// A reinstalled bootstrap node has no markers, and joins like any other node.
#[test]
fn a_cluster_is_not_bootstrapped_again_after_a_removal() {
    let mut facts = healthy(3);
    facts.formation = Formation::Formed;
    members_mut(&mut facts).remove(0);
    facts.nodes.insert(name("n1"), fresh_node());
    let desired = desired(3);
    let stages = predict::unroll(&facts, &desired, NOW);
    let kinds = planned(&stages);
    assert!(!kinds.contains(&StepKind::CreateCa), "{kinds:?}");
    assert!(kinds.contains(&StepKind::Prepare), "{kinds:?}");
    assert_eq!(stages.iter().filter_map(|it| it.voters).max(), Some(3));
    // The same holds while the member list is unknown.
    facts.etcd.list = MemberList::Unknown;
    let round = round::next(&facts, &desired, NOW);
    assert_waits(round.membership);
    let made = round.steps.iter().any(|it| it.kind() == StepKind::CreateCa);
    assert!(!made, "{:?}", round.steps);
}
