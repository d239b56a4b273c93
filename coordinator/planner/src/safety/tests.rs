use super::*;
use crate::model::*;
use crate::testing::*;

/// Each row has a change to a healthy cluster of three, and the blocker that it must cause.
#[test]
fn each_rule_blocks_a_join() {
    type Row = (&'static str, fn(&mut Facts), fn(&WaitReason) -> bool);
    let rows: Vec<Row> = vec![
        (
            "list unknown",
            |f| f.etcd.list = MemberList::Unknown,
            |w| matches!(w, WaitReason::MemberListUnknown),
        ),
        (
            "lists differ",
            |f| f.etcd.list = MemberList::Conflict("two".into()),
            |w| matches!(w, WaitReason::MemberListConflict(_)),
        ),
        (
            "voter not started",
            |f| members_mut(f)[2].name = None,
            |w| matches!(w, WaitReason::MemberNotStarted { .. }),
        ),
        (
            "voter with an empty name",
            |f| members_mut(f)[2].name = Some(String::new()),
            |w| matches!(w, WaitReason::MemberNotStarted { .. }),
        ),
        (
            "learner in the list",
            |f| members_mut(f)[2].learner = true,
            |w| matches!(w, WaitReason::LearnerPresent { .. }),
        ),
        (
            "health unknown",
            |f| members_mut(f)[2].health = Observed::Unknown,
            |w| matches!(w, WaitReason::MemberHealthUnknown { .. }),
        ),
        (
            "not serving",
            |f| health_mut(f, 2).serving = false,
            |w| matches!(w, WaitReason::MemberNotServing { .. }),
        ),
        (
            "no leader",
            |f| health_mut(f, 2).leader = 0,
            |w| matches!(w, WaitReason::NoLeader { .. }),
        ),
        (
            "another leader",
            |f| health_mut(f, 2).leader = 99,
            |w| matches!(w, WaitReason::LeadersDisagree),
        ),
        (
            "another term",
            |f| health_mut(f, 2).term = 99,
            |w| matches!(w, WaitReason::TermsDisagree),
        ),
        (
            "alarm",
            |f| health_mut(f, 2).alarms.push("NOSPACE".into()),
            |w| matches!(w, WaitReason::Alarm { .. }),
        ),
        (
            "lag",
            |f| health_mut(f, 2).applied = 0,
            |w| matches!(w, WaitReason::Lagging { .. }),
        ),
        (
            "large database",
            |f| health_mut(f, 2).db_size = DEFAULT_DB_QUOTA / 100 * 81,
            |w| matches!(w, WaitReason::DatabaseNearQuota { .. }),
        ),
        (
            "one of three dead",
            |f| health_mut(f, 2).serving = false,
            |w| {
                matches!(
                    w,
                    WaitReason::AddingRisksQuorum {
                        voters: 4,
                        healthy: 2,
                        needed: 3
                    }
                )
            },
        ),
        (
            "never seen stable",
            |f| f.etcd.stable_since = None,
            |w| matches!(w, WaitReason::NotStableYet { .. }),
        ),
        (
            "stable too short",
            |f| f.etcd.stable_since = Some(Time(NOW.0 - STABLE_FOR_MS + 1)),
            |w| matches!(w, WaitReason::NotStableYet { remaining_ms: 1 }),
        ),
        (
            "peer URL in use",
            |f| members_mut(f)[2].peer_url = joiner().peer_url,
            |w| matches!(w, WaitReason::AlreadyVoter { .. }),
        ),
    ];
    for (what, change, expected) in rows {
        let mut facts = healthy(3);
        change(&mut facts);
        let blockers = addition_blockers(&facts, &joiner(), NOW);
        assert!(blockers.iter().any(expected), "{what}: {blockers:?}");
    }
}

/// The third member is the one to remove, and most rows break the second.
#[test]
fn each_rule_blocks_a_removal() {
    type Row = (&'static str, fn(&mut Facts), fn(&WaitReason) -> bool);
    let rows: Vec<Row> = vec![
        (
            "list unknown",
            |f| f.etcd.list = MemberList::Unknown,
            |w| matches!(w, WaitReason::MemberListUnknown),
        ),
        (
            "lists differ",
            |f| f.etcd.list = MemberList::Conflict("two".into()),
            |w| matches!(w, WaitReason::MemberListConflict(_)),
        ),
        (
            "another is not started",
            |f| members_mut(f)[1].name = None,
            |w| matches!(w, WaitReason::MemberNotStarted { .. }),
        ),
        (
            "another is a learner",
            |f| members_mut(f)[1].learner = true,
            |w| matches!(w, WaitReason::LearnerPresent { .. }),
        ),
        (
            "another's health is unknown",
            |f| members_mut(f)[1].health = Observed::Unknown,
            |w| matches!(w, WaitReason::MemberHealthUnknown { .. }),
        ),
        (
            "another does not serve",
            |f| health_mut(f, 1).serving = false,
            |w| matches!(w, WaitReason::MemberNotServing { .. }),
        ),
        (
            "one of the two that stay is dead",
            |f| health_mut(f, 1).serving = false,
            |w| {
                matches!(
                    w,
                    WaitReason::WouldLoseQuorum {
                        voters: 2,
                        healthy: 1,
                        needed: 2
                    }
                )
            },
        ),
        (
            "the same with a target that is dead too",
            |f| {
                health_mut(f, 1).serving = false;
                members_mut(f)[2].health = Observed::Unknown;
            },
            |w| matches!(w, WaitReason::WouldLoseQuorum { .. }),
        ),
        (
            "those that stay see different leaders",
            |f| health_mut(f, 1).leader = 2,
            |w| matches!(w, WaitReason::LeadersDisagree),
        ),
        (
            "those that stay are in different terms",
            |f| health_mut(f, 1).term = 99,
            |w| matches!(w, WaitReason::TermsDisagree),
        ),
        (
            "one of them lags",
            |f| health_mut(f, 1).applied = 0,
            |w| matches!(w, WaitReason::Lagging { .. }),
        ),
        (
            "they follow the one that is dead",
            |f| {
                members_mut(f)[2].health = Observed::Unknown;
                health_mut(f, 0).leader = 3;
                health_mut(f, 1).leader = 3;
            },
            |w| matches!(w, WaitReason::LeaderGone),
        ),
        (
            "not stable yet",
            |f| f.etcd.stable_since = Some(Time(NOW.0 - STABLE_FOR_MS + 1)),
            |w| matches!(w, WaitReason::NotStableYet { remaining_ms: 1 }),
        ),
        (
            "the last voter",
            |f| {
                members_mut(f).drain(..2);
            },
            |w| matches!(w, WaitReason::LastVoter),
        ),
    ];
    for (what, change, expected) in rows {
        let mut facts = healthy(3);
        let target = members_mut(&mut facts)[2].clone();
        change(&mut facts);
        let target = match &facts.etcd.list {
            MemberList::Known(members) => members.last().cloned().unwrap_or(target),
            MemberList::Unknown | MemberList::Conflict(_) => target,
        };
        let blockers = removal_blockers(&facts, &target, NOW);
        assert!(blockers.iter().any(expected), "{what}: {blockers:?}");
    }
}

#[test]
fn a_member_can_be_removed_if_the_others_keep_their_quorum() {
    let mut facts = healthy(3);
    let third = members_mut(&mut facts)[2].clone();
    assert_eq!(removal_blockers(&facts, &third, NOW), vec![]);
    // A dead member can be removed without waiting for stability, which its own failure has ended.
    members_mut(&mut facts)[2].health = Observed::Unknown;
    facts.etcd.stable_since = None;
    let dead = members_mut(&mut facts)[2].clone();
    assert_eq!(removal_blockers(&facts, &dead, NOW), vec![]);
    assert!(can_stop(facts.members(), &dead));
    // Two of five are dead, and can be removed one after the other.
    let mut facts = healthy(5);
    members_mut(&mut facts)[3].health = Observed::Unknown;
    members_mut(&mut facts)[4].health = Observed::Unknown;
    let dead = members_mut(&mut facts)[4].clone();
    assert_eq!(removal_blockers(&facts, &dead, NOW), vec![]);
    let living = members_mut(&mut facts)[1].clone();
    assert!(!removal_blockers(&facts, &living, NOW).is_empty());
    // With two voters, the remaining one has no quorum until the other is removed.
    let mut facts = healthy(2);
    let second = members_mut(&mut facts)[1].clone();
    assert_eq!(removal_blockers(&facts, &second, NOW), vec![]);
    assert!(!can_stop(facts.members(), &second));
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
    let third = members_mut(&mut facts)[2].clone();
    assert_eq!(removal_blockers(&facts, &third, NOW), vec![]);
    assert_eq!(addition_blockers(&facts, &joiner(), NOW).len(), 1);
    health_mut(&mut facts, 1).db_quota = 4 * DEFAULT_DB_QUOTA;
    assert_eq!(addition_blockers(&facts, &joiner(), NOW), vec![]);
}
