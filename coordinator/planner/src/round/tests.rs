//! Scenarios that span whole rounds.
// A wildcard arm fails the test, which is also right for new variants.
#![allow(clippy::wildcard_enum_match_arm)]

mod invariants;

use crate::membership::join::{JOINER_DOWN_MS, JOINER_SILENT_MS, JOINER_SYNC_MS};
use crate::membership::{orphans::DEFAULT_DELAY_MS, reason};
use crate::model::*;
use crate::testing::*;
use crate::{predict, round};

fn fresh(members: usize) -> (Facts, DesiredState) {
    let mut facts = Facts::default();
    for n in 1..=members {
        facts.nodes.insert(name(&format!("n{n}")), fresh_node());
    }
    (facts, desired(members))
}

/// Two voters and a prepared third node.
fn two_and_a_joiner() -> (Facts, DesiredState) {
    let mut facts = healthy(2);
    facts.nodes.insert(name("n3"), prepared_node());
    (facts, desired(3))
}

fn joining(stage: Option<Member>, started: bool) -> (Facts, DesiredState) {
    let (mut facts, desired) = two_and_a_joiner();
    members_mut(&mut facts).extend(stage);
    facts.membership_lock = Some(MembershipChange {
        since: ago(1_000),
        started,
        ..lock(ChangeKind::Join, 3)
    });
    (facts, desired)
}

#[track_caller]
fn assert_promotes(decision: MembershipDecision) {
    assert_eq!(continued(decision).kind(), StepKind::PromoteMember);
}

#[test]
fn a_fresh_cluster_is_planned_to_its_end() {
    for members in [1, 2, 3, 5, 7] {
        let (facts, desired) = fresh(members);
        let stages = predict::unroll(&facts, &desired, NOW);
        for (stage, kind) in [(0, StepKind::Preflight), (1, StepKind::Install)] {
            let steps = kinds(&stages[stage].steps);
            assert_eq!(steps, vec![kind; members], "all at once");
        }
        let voters: Vec<usize> = stages.iter().filter_map(|stage| stage.voters).collect();
        assert_eq!(
            voters,
            Vec::from_iter(1..=members),
            "one voter after the other"
        );
    }
}

#[test]
fn the_first_join_does_not_wait_for_the_others_to_be_prepared() {
    let (mut facts, mut desired) = two_and_a_joiner();
    facts.nodes.insert(name("n3"), fresh_node());
    add_node(&mut facts, &mut desired, desired_node(4), prepared_node());
    match next_membership(&facts, &desired, NOW) {
        MembershipDecision::Begin(change, MembershipStep::Add { .. }) => {
            assert_eq!(change.node, name("n4"))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn one_fatal_preflight_stops_installs_everywhere() {
    let (mut facts, desired) = fresh(3);
    for (at, node) in facts.nodes.values_mut().enumerate() {
        if at == 0 {
            node.preflight_fatal.push("Port-2379: in use".into());
        } else {
            markers_mut(node).preflight = Digest("p".into());
        }
    }
    let round = round::next(&facts, &desired, NOW);
    assert_eq!(round.steps, vec![], "nothing is touched");
    assert_eq!(round.outcome, stuck_on("n1"));
}

#[test]
fn a_bootstrap_node_that_fails_before_the_bootstrap_ends_the_apply() {
    for (kind, recorded) in [(StepKind::Install, false), (StepKind::CreateCa, true)] {
        let (mut facts, desired) = fresh(3);
        (facts.nodes.values_mut()).for_each(|it| *it = installed_node());
        facts.bootstrap_node = recorded.then(|| name("n1"));
        fail(&mut facts, "n1", kind, kind.properties().max_attempts);
        assert_eq!(outcome(&facts, &desired), stuck_on("n1"), "{kind:?}");
    }
}

#[test]
fn a_failed_load_balancer_ends_the_apply_that_a_worker_waits_in() {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    desired.balancing = Balancing::Managed;
    add_node(&mut facts, &mut desired, worker(4), installed_node());
    add_node(&mut facts, &mut desired, balancer(8), installed_node());
    let kind = StepKind::ConfigureBalancer;
    fail(&mut facts, "n8", kind, kind.properties().max_attempts);
    assert_eq!(outcome(&facts, &desired), stuck_on("n8"));
}

#[test]
fn an_apply_waits_for_the_first_backend() {
    let mut facts = healthy(1);
    let mut desired = kubeadm(1);
    desired.balancing = Balancing::Managed;
    desired.nodes.push(balancer(8));
    facts.verify_balancer = true;
    node_mut(&mut facts, "n1").api_ready = Observed::Known(false);
    for (backends, expected) in [(&[][..], Outcome::Working), (&["n1"], Outcome::Settled)] {
        facts.nodes.insert(name("n8"), balancer_node(backends));
        assert_eq!(outcome(&facts, &desired), expected);
    }
}

#[test]
fn a_join_goes_step_by_step() {
    let next = |member, started| {
        let (facts, desired) = joining(member, started);
        next_membership(&facts, &desired, NOW)
    };
    let step = continued(next(None, false));
    assert!(matches!(step, MembershipStep::Add { .. }));
    let step = continued(next(Some(learner(3, false)), false));
    assert!(matches!(step, MembershipStep::Start { member: 3, .. }));
    let step = continued(next(Some(learner(3, false)), true));
    assert!(matches!(step, MembershipStep::Promote { member: 3, .. }));
    let end = next(Some(voter(3)), true);
    assert_eq!(end, MembershipDecision::Complete(name("n3")));
}

#[test]
fn a_dead_joiner_is_removed_reset_and_may_join_again() {
    let (mut facts, desired) = joining(Some(learner(3, false)), true);
    let dead = node_mut(&mut facts, "n3");
    dead.connected = false;
    dead.last_seen = ago(JOINER_SILENT_MS - 1);
    assert_promotes(next_membership(&facts, &desired, NOW));

    let later = NOW.plus(1);
    match continued(next_membership(&facts, &desired, later)) {
        MembershipStep::Remove {
            member: 3,
            peer_url: url,
            ..
        } => assert_eq!(url, peer_url(3)),
        other => panic!("{other:?}"),
    }
    members_mut(&mut facts).pop();
    assert_eq!(
        next_membership(&facts, &desired, later),
        MembershipDecision::Abandon(name("n3"))
    );

    // Apply `Abandon` as the engine does. Then the machine comes back.
    facts.membership_lock = None;
    facts.dirty.insert(name("n3"));
    facts.nodes.insert(name("n3"), prepared_node());
    let round = round::next(&facts, &desired, later);
    assert_eq!(round.steps, vec![Step::Reset { node: name("n3") }]);
    let unprepared = WaitReason::NotPrepared(name("n3"));
    assert_eq!(round.membership.waits(), [unprepared]);
}

/// Its etcd may be starting while its agent reconnects to the restarted coordinator.
#[test]
fn a_joiner_that_may_reconnect_is_not_dead() {
    let (mut facts, desired) = joining(Some(learner(3, false)), true);
    facts.nodes.insert(name("n3"), reconnecting_node());
    let next = |ms: u64| next_membership(&facts, &desired, NOW.plus(ms));
    assert_promotes(next(RECONNECT_WITHIN_MS - 1));
    let step = continued(next(RECONNECT_WITHIN_MS));
    assert!(matches!(step, MembershipStep::Remove { .. }));
}

/// Its machine was wiped or came back empty before it counted as silent.
#[test]
fn a_joiner_without_its_etcd_is_removed() {
    let (mut facts, desired) = joining(Some(learner(3, true)), true);
    let down = node_mut(&mut facts, "n3");
    down.etcd_running = Observed::Known(false);
    down.etcd_down_since = Some(ago(JOINER_DOWN_MS - 1));
    assert_promotes(next_membership(&facts, &desired, NOW));
    let step = continued(next_membership(&facts, &desired, NOW.plus(1)));
    assert!(matches!(step, MembershipStep::Remove { member: 3, .. }));
}

/// A learner does not answer until it has received the database. The wait is long but bounded.
#[test]
fn a_joiner_that_receives_its_data_is_waited_for() {
    let (mut facts, desired) = joining(Some(learner(3, false)), true);
    let joiner = node_mut(&mut facts, "n3");
    joiner.etcd_running = Observed::Known(false);
    let begun = facts.membership_lock.as_ref().expect("a join").since;
    for (ms, waited_for) in [(JOINER_SYNC_MS - 1, true), (JOINER_SYNC_MS, false)] {
        let next = next_membership(&facts, &desired, begun.plus(ms));
        let promotes = matches!(
            next,
            MembershipDecision::Continue(MembershipStep::Promote { .. })
        );
        assert_eq!(promotes, waited_for, "{next:?}");
    }
}

#[test]
fn a_voter_that_failed_right_after_its_promotion_is_not_removed() {
    let mut broken = voter(3);
    broken.health = Observed::Unknown;
    let (mut facts, desired) = joining(Some(broken), true);
    disconnect(&mut facts, "n3");
    let later = NOW.plus(10 * JOINER_SILENT_MS);
    assert_waits(next_membership(&facts, &desired, later));
}

#[test]
fn an_unhealthy_member_blocks_joins() {
    let (mut facts, desired) = two_and_a_joiner();
    members_mut(&mut facts)[1].health = Observed::Unknown;
    let decision = next_membership(&facts, &desired, NOW);
    let unknown = WaitReason::MemberHealthUnknown { name: "n2".into() };
    assert!(decision.waits().contains(&unknown), "{decision:?}");
}

#[test]
fn a_foreign_learner_is_left_alone_until_it_is_proven_dead() {
    let (mut facts, desired) = two_and_a_joiner();
    let node = node_mut(&mut facts, "n3");
    node.markers = Observed::Known(Markers::default());
    let mut stale = learner(3, false);
    stale.seen_since = NOW;
    members_mut(&mut facts).push(stale);
    let later = NOW.plus(DEFAULT_DELAY_MS - 1);
    assert_waits(next_membership(&facts, &desired, later));
    let drop = next_membership(&facts, &desired, NOW.plus(DEFAULT_DELAY_MS));
    assert!(
        matches!(&drop, MembershipDecision::Begin(change, MembershipStep::Remove { .. }) if change.kind == ChangeKind::RemoveStale),
        "{drop:?}"
    );
    node_mut(&mut facts, "n3").etcd_running = Observed::Unknown;
    // Unknown is not dead.
    assert_waits(next_membership(
        &facts,
        &desired,
        NOW.plus(DEFAULT_DELAY_MS),
    ));
}

/// The learner appeared after the join took the lock, and could never be removed while the lock is held.
#[test]
fn a_foreign_learner_ends_a_join_that_has_added_no_member() {
    let mut orphan = learner(9, false);
    orphan.seen_since = NOW;
    let (mut facts, desired) = joining(Some(orphan), false);
    let back = next_membership(&facts, &desired, NOW);
    assert_eq!(back, MembershipDecision::Release(name("n3")));
    facts.membership_lock = None;
    assert_waits(next_membership(&facts, &desired, NOW));
    let drop = next_membership(&facts, &desired, NOW.plus(DEFAULT_DELAY_MS));
    assert!(
        matches!(&drop, MembershipDecision::Begin(_, MembershipStep::Remove { peer_url: gone, .. }) if *gone == peer_url(9)),
        "{drop:?}"
    );
}

/// Its disk was lost after the CAs were created. The lock is released so that they can be created again.
#[test]
fn a_bootstrap_node_that_comes_back_empty_starts_over() {
    let check = |what: &str, starts_over: bool, change: fn(&mut NodeFacts)| {
        let mut facts = Facts {
            bootstrap_node: Some(name("n1")),
            membership_lock: Some(lock(ChangeKind::Bootstrap, 1)),
            ..Facts::default()
        };
        facts.nodes.insert(name("n1"), fresh_node());
        change(node_mut(&mut facts, "n1"));
        let membership = next_membership(&facts, &desired(3), NOW);
        let abandoned = membership == MembershipDecision::Abandon(name("n1"));
        assert_eq!(abandoned, starts_over, "{what}: {membership:?}");
    };
    check("empty", true, |_| {});
    check("it still has its CAs", false, |n| markers_mut(n).ca = true);
    check("not reported yet", false, |n| n.markers = Observed::Unknown);
    check("etcd runs there", false, |n| {
        n.etcd_running = Observed::Known(true)
    });
    check("whether etcd runs is not known", false, |n| {
        n.etcd_running = Observed::Unknown
    });
}

#[test]
fn a_second_cluster_is_never_bootstrapped() {
    // The cluster is on record but cannot be observed.
    let mut facts = healthy(3);
    facts.etcd = EtcdFacts::default();
    facts.nodes.insert(name("n4"), prepared_node());
    let round = round::next(&facts, &desired(4), NOW);
    assert_waits(round.membership);
    assert!(!kinds(&round.steps).contains(&StepKind::CreateCa));
}

#[test]
fn the_load_balancer_follows_its_members() {
    let (mut facts, mut desired) = two_and_a_joiner();
    desired.balancing = Balancing::Managed;
    let mut node = prepared_node();
    node.balancer = Observed::Known(BalancerFacts::default());
    add_node(&mut facts, &mut desired, balancer(8), node);
    let steps = round::next(&facts, &desired, NOW).steps;
    let expected = Step::ConfigureBalancer {
        node: name("n8"),
        members: [name("n1"), name("n2")].into(),
    };
    assert!(steps.contains(&expected), "{steps:?}");
}

#[test]
fn a_released_lock_and_a_dropped_learner_have_a_reason() {
    let (facts, desired) = joining(Some(learner(9, false)), false);
    let change = facts.membership_lock.as_ref().expect("a join");
    let reason = reason::released(inputs(&facts, &desired, NOW), change);
    assert!(reason.contains(&peer_url(9)), "{reason}");

    let (mut facts, desired) = joining(Some(learner(3, true)), true);
    let joiner = node_mut(&mut facts, "n3");
    joiner.etcd_down_since = Some(NOW);
    let change = facts.membership_lock.as_ref().expect("a join");
    let later = NOW.plus(JOINER_DOWN_MS);
    let reason = reason::undone(inputs(&facts, &desired, later), change);
    assert_eq!(reason, "its etcd was started but has not run for 30 s");
}

#[test]
fn a_joiner_whose_etcd_is_down_is_finished_only_if_the_member_list_stays_unknown() {
    let (mut facts, mut desired) = joining(None, true);
    desired.distribution = Distribution::Kubeadm;
    facts.etcd.list = MemberList::Unknown;
    node_mut(&mut facts, "n3").etcd_down_since = Some(ago(JOINER_DOWN_MS));
    for (unknown_ms, is_finished) in [(0, false), (JOINER_DOWN_MS, true)] {
        facts.etcd.unknown_since = Some(ago(unknown_ms));
        let steps = round::next(&facts, &desired, NOW).steps;
        let finish = Step::Finish { node: name("n3") };
        assert_eq!(steps.contains(&finish), is_finished, "{steps:?}");
    }
}
