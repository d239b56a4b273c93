use super::*;
use crate::model::*;
use crate::testing::*;

/// Asserts that a blocker is the `expected` variant. Its fields are compared only if they are given.
fn assert_includes(blockers: &[WaitReason], expected: &str, what: &str) {
    let matches = |it: String| it == expected || it.split([' ', '(']).next() == Some(expected);
    assert!(
        blockers.iter().map(brief).any(matches),
        "{what}: {blockers:?}"
    );
}

fn blockers_of_removing(facts: &Facts, index: usize) -> Vec<WaitReason> {
    removal_blockers(facts, &facts.members()[index], NOW)
}

/// The change to a healthy cluster of three must cause this blocker of a join.
fn blocks_join(what: &str, expected: &str, change: fn(&mut Facts)) {
    let mut facts = healthy(3);
    change(&mut facts);
    assert_includes(&addition_blockers(&facts, &joiner(), NOW), expected, what);
}

/// The same for the removal of the third member.
fn blocks_removal(what: &str, expected: &str, change: fn(&mut Facts)) {
    let mut facts = healthy(3);
    change(&mut facts);
    let target = facts.members().last().cloned().unwrap_or(voter(3));
    assert_includes(&removal_blockers(&facts, &target, NOW), expected, what);
}

#[test]
fn each_rule_blocks_a_join_and_a_removal() {
    let check = |what: &str, expected: &str, change: fn(&mut Facts)| {
        blocks_join(what, expected, change);
        blocks_removal(what, expected, change);
    };
    check("list unknown", "MemberListUnknown", |f| {
        f.etcd.list = MemberList::Unknown
    });
    check("lists differ", "MemberListConflict", |f| {
        f.etcd.list = MemberList::Conflict("two".into())
    });
    check("voter not started", "MemberNotStarted", |f| {
        members_mut(f)[1].name = None
    });
    check("voter with an empty name", "MemberNotStarted", |f| {
        members_mut(f)[1].name = Some(String::new())
    });
    check("learner in the list", "LearnerPresent", |f| {
        members_mut(f)[1].learner = true
    });
    check("health unknown", "MemberHealthUnknown", |f| {
        members_mut(f)[1].health = Observed::Unknown
    });
    check("not serving", "MemberNotServing", |f| {
        health_mut(f, 1).serving = false
    });
    check("no leader", "NoLeader", |f| health_mut(f, 1).leader = 0);
    check("another leader", "LeadersDisagree", |f| {
        health_mut(f, 1).leader = 2
    });
    check("another term", "TermsDisagree", |f| {
        health_mut(f, 1).term = 99
    });
    check("alarm", "Alarm", |f| {
        health_mut(f, 1).alarms.push("NOSPACE".into())
    });
    check("lag", "Lagging", |f| health_mut(f, 1).applied = 0);
    check("never seen stable", "NotStableYet", |f| {
        f.etcd.stable_since = None
    });
    check("not stable yet", "NotStableYet { remaining_ms: 1 }", |f| {
        f.etcd.stable_since = Some(ago(STABLE_FOR_MS - 1))
    });
}

#[test]
fn each_further_rule_blocks_a_join() {
    blocks_join("large database", "DatabaseNearQuota", |f| {
        health_mut(f, 2).db_size = DEFAULT_DB_QUOTA / 100 * 81
    });
    blocks_join(
        "one of three dead",
        "AddingRisksQuorum { voters: 4, healthy: 2, needed: 3 }",
        |f| health_mut(f, 2).serving = false,
    );
    blocks_join("peer URL in use", "AlreadyVoter", |f| {
        members_mut(f)[2].peer_url = joiner().peer_url
    });
}

#[test]
fn each_further_rule_blocks_a_removal() {
    blocks_removal(
        "one of the two that stay is dead",
        "WouldLoseQuorum { voters: 2, healthy: 1, needed: 2 }",
        |f| health_mut(f, 1).serving = false,
    );
    blocks_removal("the target is dead too", "WouldLoseQuorum", |f| {
        health_mut(f, 1).serving = false;
        members_mut(f)[2].health = Observed::Unknown;
    });
    blocks_removal("they follow the one that is dead", "LeaderGone", |f| {
        members_mut(f)[2].health = Observed::Unknown;
        health_mut(f, 0).leader = 3;
        health_mut(f, 1).leader = 3;
    });
    blocks_removal("the last voter", "LastVoter", |f| {
        members_mut(f).drain(..2);
    });
}

#[test]
fn a_member_can_be_removed_if_the_others_keep_their_quorum() {
    let mut facts = healthy(3);
    assert_eq!(blockers_of_removing(&facts, 2), vec![]);
    // A dead member can be removed without waiting for stability, which its own failure has ended.
    members_mut(&mut facts)[2].health = Observed::Unknown;
    facts.etcd.stable_since = None;
    assert_eq!(blockers_of_removing(&facts, 2), vec![]);
    assert!(can_stop(facts.members(), &facts.members()[2]));
    // Two of five are dead, and can be removed one after the other.
    let mut facts = healthy(5);
    members_mut(&mut facts)[3].health = Observed::Unknown;
    members_mut(&mut facts)[4].health = Observed::Unknown;
    assert_eq!(blockers_of_removing(&facts, 4), vec![]);
    assert!(!blockers_of_removing(&facts, 1).is_empty());
    // With two voters, the remaining one has no quorum until the other is removed.
    let facts = healthy(2);
    assert_eq!(blockers_of_removing(&facts, 1), vec![]);
    assert!(!can_stop(facts.members(), &facts.members()[1]));
}

#[test]
fn a_healthy_cluster_has_no_blockers() {
    assert_eq!(addition_blockers(&healthy(3), &joiner(), NOW), vec![]);
}

#[test]
fn a_single_voter_need_not_wait() {
    let mut facts = healthy(3);
    members_mut(&mut facts).truncate(1);
    facts.etcd.stable_since = None;
    assert_eq!(addition_blockers(&facts, &joiner(), NOW), vec![]);
}

/// The member still serves, and can be removed.
#[test]
fn a_large_database_blocks_only_joins() {
    let mut facts = healthy(3);
    health_mut(&mut facts, 1).db_size = DEFAULT_DB_QUOTA;
    assert_eq!(healthy_voters(facts.members()), 3);
    assert_eq!(blockers_of_removing(&facts, 2), vec![]);
    assert_eq!(addition_blockers(&facts, &joiner(), NOW).len(), 1);
    health_mut(&mut facts, 1).db_quota = 4 * DEFAULT_DB_QUOTA;
    assert_eq!(addition_blockers(&facts, &joiner(), NOW), vec![]);
}
