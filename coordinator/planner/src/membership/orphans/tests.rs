//! Orphaned members and Node objects.
// A wildcard arm fails the test, which is also right for new variants.
#![allow(clippy::wildcard_enum_match_arm)]

mod silent;

use super::*;
use crate::controllers::orphaned_nodes::steps;
use crate::model::*;
use crate::operations::orphan_removal::is_gone;
use crate::round;
use crate::testing::*;

const ORPHAN: usize = 7;

/// A member that belongs to no node of the cluster file.
fn orphan(learner: bool, started: bool, age_ms: u64) -> Member {
    Member {
        learner,
        name: started.then(|| "stranger".to_owned()),
        seen_since: ago(age_ms),
        health: Observed::Unknown,
        ..voter(ORPHAN)
    }
}

fn with(voters: usize, member: Member) -> Facts {
    let mut facts = healthy(voters);
    members_mut(&mut facts).push(member);
    facts
}

/// Only the first `answer` of the voters respond.
fn responding(answer: usize, voters: usize, orphan: Member) -> Facts {
    let mut facts = with(voters, orphan);
    for member in &mut members_mut(&mut facts)[answer..voters] {
        member.health = Observed::Unknown;
    }
    facts
}

fn request() -> OrphanRemoval {
    OrphanRemoval {
        member: ORPHAN as u64,
        peer_url: peer_url(ORPHAN),
    }
}

/// The operator has requested the orphan's removal.
fn requested(voters: usize) -> DesiredState {
    let mut desired = desired(voters);
    desired.operation = Some(ActiveOperation::OrphanRemoval(request()));
    desired
}

#[test]
fn only_an_old_unstarted_orphan_is_removed_automatically() {
    const OLD: u64 = DEFAULT_DELAY_MS;
    const YOUNG: u64 = DEFAULT_DELAY_MS - 1;
    let id = ORPHAN as u64;
    let gone = |voter| Some((ChangeKind::RemoveOrphan, id, true, voter));
    // listed voters, how many of them respond, the orphan (learner, started, age), the expected removal
    for (voters, answer, (learner, started, age), expected) in [
        (3, 3, (true, false, OLD), gone(false)),
        (3, 3, (true, false, YOUNG), None), // it may be about to start
        (3, 3, (true, true, OLD), None),    // it holds data
        (3, 3, (false, false, OLD), gone(true)),
        (3, 3, (false, false, YOUNG), None),
        (3, 3, (false, true, OLD), None), // never automatically
        (3, 2, (false, false, OLD), gone(true)), // it only reduces the fault tolerance
        (3, 1, (false, false, OLD), None), // there is no quorum to decide it
        (3, 2, (true, false, OLD), gone(false)), // a learner does not count for the quorum
        (1, 1, (true, false, OLD), gone(false)),
    ] {
        let facts = responding(answer, voters, orphan(learner, started, age));
        let row = format!("{answer} of {voters}, learner {learner}, started {started}, {age} ms");
        assert_eq!(begun_removal(&facts, &desired(voters)), expected, "{row}");
    }
}

#[test]
fn any_orphan_that_the_quorum_does_not_need_is_removed_on_request() {
    let id = ORPHAN as u64;
    let gone = |voter| Some((ChangeKind::RemoveOrphan, id, false, voter));
    for (voters, answer, learner, expected) in [
        (3, 3, false, gone(true)),
        (3, 3, true, gone(false)),
        (3, 2, false, gone(true)),
        (3, 1, false, None), // only 1 of the 3 remaining voters responds
    ] {
        let facts = responding(answer, voters, orphan(learner, true, 0));
        let actual = begun_removal(&facts, &requested(voters));
        assert_eq!(actual, expected, "{answer} of {voters}");
    }
    // A leader is removed too. The agent that removes it transfers the leadership first.
    let mut facts = with(3, orphan(false, true, 0));
    for member in members_mut(&mut facts).iter_mut().take(3) {
        known_mut(&mut member.health).leader = id;
    }
    assert_eq!(begun_removal(&facts, &requested(3)), gone(true));
}

/// The previous coordinator began the join after the backup from which this one was restored.
#[test]
fn an_unrecorded_join_is_adopted_if_its_etcd_runs() {
    let mut facts = with(2, learner(3, true));
    facts.nodes.insert(name("n3"), member_node(false));
    let takes_up = |facts: &Facts| match next_membership(facts, &desired(3), NOW) {
        MembershipDecision::Begin(change, MembershipStep::Promote { member, .. }) => {
            Some((change.kind, change.node, member))
        }
        _ => None,
    };
    let joins = Some((ChangeKind::Join, name("n3"), 3));
    assert_eq!(takes_up(&facts), joins);
    facts.dirty.insert(name("n3"));
    assert_eq!(takes_up(&facts), None, "it is to be reset first");
    facts.dirty.clear();
    node_mut(&mut facts, "n3").etcd_running = Observed::Unknown;
    assert_eq!(takes_up(&facts), None, "whether it runs is not known");
}

/// The last voter is not removed, even at the operator's request.
#[test]
fn a_requested_removal_never_costs_the_quorum() {
    let mut facts = with(1, orphan(false, true, 0));
    members_mut(&mut facts).remove(0);
    let round = round::next(&facts, &requested(1), NOW);
    assert_eq!(round.membership.waits(), [WaitReason::LastVoter]);
    assert_eq!(round.outcome, Outcome::Working);
}

#[test]
fn an_unstarted_voter_is_removed_if_its_agent_sees_no_etcd() {
    let dropped = Some((ChangeKind::RemoveStale, 3, true, true));
    let check = |what: &str, expected, change: fn(&mut Facts)| {
        let mut facts = healthy(3);
        facts.nodes.insert(name("n3"), prepared_node());
        members_mut(&mut facts)[2] = Member {
            name: None,
            health: Observed::Unknown,
            ..voter(3)
        };
        change(&mut facts);
        assert_eq!(begun_removal(&facts, &desired(3)), expected, "{what}");
    };
    check("no etcd runs there", dropped, |_| {});
    check("it was added a moment ago", None, |f| {
        members_mut(f)[2].seen_since = ago(DEFAULT_DELAY_MS - 1)
    });
    check("its agent is disconnected", None, |f| disconnect(f, "n3"));
    check("what runs there is not known", None, |f| {
        node_mut(f, "n3").etcd_running = Observed::Unknown
    });
    check("etcd runs there", None, |f| {
        node_mut(f, "n3").etcd_running = Observed::Known(true)
    });
}

/// The lock is released when the member is gone, or should no longer be removed.
#[test]
fn an_orphan_removal_resumes_or_releases_the_lock() {
    let node = subject(ORPHAN as u64);
    let lock = MembershipChange::new(ChangeKind::RemoveOrphan, &node, &peer_url(ORPHAN), NOW);
    let next = |facts: &mut Facts, desired: &DesiredState| {
        facts.membership_lock = Some(lock.clone());
        next_membership(facts, desired, NOW)
    };
    let unstarted = || with(3, orphan(false, false, DEFAULT_DELAY_MS));
    let started = || with(3, orphan(false, true, DEFAULT_DELAY_MS));
    let only_if_unstarted = |decision| match continued(decision) {
        MembershipStep::Remove { unstarted, .. } => unstarted,
        other => panic!("{other:?}"),
    };
    assert!(only_if_unstarted(next(&mut unstarted(), &desired(3))));
    let release = MembershipDecision::Release(node.clone());
    assert_eq!(next(&mut started(), &desired(3)), release);
    assert!(!only_if_unstarted(next(&mut started(), &requested(3))));
    assert_eq!(
        next(&mut healthy(3), &requested(3)),
        MembershipDecision::Complete(node.clone())
    );
    let mut failed = started();
    fail(&mut failed, &node.0, StepKind::RemoveMember, MAX_ATTEMPTS);
    assert_eq!(next(&mut failed, &requested(3)), release);
    failed.membership_lock = None;
    assert_eq!(outcome(&failed, &requested(3)), stuck_on(&node.0));
}

#[test]
fn a_stale_learner_that_cannot_be_removed_releases_the_lock() {
    let mut facts = healthy(3);
    facts.nodes.insert(name("n3"), prepared_node());
    members_mut(&mut facts)[2] = learner(3, false);
    facts.membership_lock = Some(lock(ChangeKind::RemoveStale, 3));
    let next = |facts: &Facts| next_membership(facts, &desired(3), NOW);
    assert!(matches!(next(&facts), MembershipDecision::Continue(_)));
    fail(&mut facts, "n3", StepKind::RemoveMember, MAX_ATTEMPTS);
    assert_eq!(next(&facts), MembershipDecision::Release(name("n3")));
}

/// The removal is retried with backoff, and is never given up.
#[test]
fn the_learner_of_a_dead_join_is_removed_however_often_that_fails() {
    let mut facts = with(3, learner(4, true));
    facts.membership_lock = Some(started_join(4, Time(0)));
    for (retry_ms, proceeds) in [(1, false), (0, true)] {
        facts.failures = vec![StepFailure {
            retry_at: NOW.plus(retry_ms),
            ..failure("n4", StepKind::RemoveMember, 9)
        }]
        .into();
        let membership = next_membership(&facts, &desired(4), NOW);
        let removed = matches!(
            membership,
            MembershipDecision::Continue(MembershipStep::Remove { member: 4, .. })
        );
        assert_eq!(removed, proceeds, "{membership:?}");
    }
}

#[test]
fn a_requested_removal_completes_when_the_member_is_unlisted() {
    assert!(is_gone(&healthy(3), &request()));
    assert!(!is_gone(&with(3, orphan(false, true, 0)), &request()));
    let mut unknown = healthy(3);
    unknown.etcd.list = MemberList::Unknown;
    assert!(!is_gone(&unknown, &request()));
}

#[test]
fn only_an_old_unused_node_object_is_deleted() {
    let object = |ready, reported, age_ms| OrphanedNode {
        ready,
        reported,
        seen_since: ago(age_ms),
    };
    for (stranger, node, removed) in [
        (object(false, false, DEFAULT_DELAY_MS), "gone", true),
        (object(false, false, DEFAULT_DELAY_MS - 1), "gone", false),
        (object(false, true, DEFAULT_DELAY_MS), "gone", false), // its pods may still run
        (object(true, true, DEFAULT_DELAY_MS), "gone", false),
        (object(true, false, DEFAULT_DELAY_MS), "gone", false),
        (object(false, false, DEFAULT_DELAY_MS), "n2", false), // it is in the cluster file
    ] {
        let mut facts = healthy(3);
        let desired = kubeadm(3);
        facts.orphaned_nodes.insert(name(node), stranger.clone());
        let step = Step::DeleteNode {
            node: name(node),
            via: name("n1"),
            only_if_unused: true,
        };
        let expected = if removed { vec![step] } else { vec![] };
        let round = round::next(&facts, &desired, NOW);
        assert_eq!(round.steps, expected, "{node}: {stranger:?}");
        assert_eq!(round.outcome, Outcome::Settled, "no operation waits for it");
        node_mut(&mut facts, "n1").api_ready = Observed::Unknown;
        node_mut(&mut facts, "n2").api_ready = Observed::Unknown;
        node_mut(&mut facts, "n3").api_ready = Observed::Unknown;
        assert_eq!(steps(&facts, &desired, NOW), [], "no API server answers");
    }
}
