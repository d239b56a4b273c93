use super::*;
use crate::model::*;
use crate::testing::*;

/// One row a rule: what is changed in a healthy cluster of three, and what must speak against adding.
#[test]
fn each_rule_speaks() {
    type Row = (&'static str, fn(&mut Facts), fn(&WaitingOn) -> bool);
    let rows: Vec<Row> = vec![
        (
            "list unknown",
            |f| f.etcd.list = MemberList::Unknown,
            |w| matches!(w, WaitingOn::MemberListUnknown),
        ),
        (
            "lists differ",
            |f| f.etcd.list = MemberList::Conflict("two".into()),
            |w| matches!(w, WaitingOn::MemberListConflict(_)),
        ),
        (
            "voter not started",
            |f| members_mut(f)[2].name = None,
            |w| matches!(w, WaitingOn::MemberNotStarted { .. }),
        ),
        (
            "voter with an empty name",
            |f| members_mut(f)[2].name = Some(String::new()),
            |w| matches!(w, WaitingOn::MemberNotStarted { .. }),
        ),
        (
            "learner in the list",
            |f| members_mut(f)[2].learner = true,
            |w| matches!(w, WaitingOn::LearnerPresent { .. }),
        ),
        (
            "health unknown",
            |f| members_mut(f)[2].health = Observed::Unknown,
            |w| matches!(w, WaitingOn::MemberHealthUnknown { .. }),
        ),
        (
            "not serving",
            |f| health_mut(f, 2).serving = false,
            |w| matches!(w, WaitingOn::MemberNotServing { .. }),
        ),
        (
            "no leader",
            |f| health_mut(f, 2).leader = 0,
            |w| matches!(w, WaitingOn::NoLeader { .. }),
        ),
        (
            "another leader",
            |f| health_mut(f, 2).leader = 99,
            |w| matches!(w, WaitingOn::LeadersDisagree),
        ),
        (
            "another term",
            |f| health_mut(f, 2).term = 99,
            |w| matches!(w, WaitingOn::TermsDisagree),
        ),
        (
            "alarm",
            |f| health_mut(f, 2).alarms.push("NOSPACE".into()),
            |w| matches!(w, WaitingOn::Alarm { .. }),
        ),
        (
            "lag",
            |f| health_mut(f, 2).applied = 0,
            |w| matches!(w, WaitingOn::Lagging { .. }),
        ),
        (
            "large database",
            |f| health_mut(f, 2).db_size = DEFAULT_DB_QUOTA / 100 * 81,
            |w| matches!(w, WaitingOn::DatabaseNearQuota { .. }),
        ),
        (
            "one of three dead",
            |f| health_mut(f, 2).serving = false,
            |w| {
                matches!(
                    w,
                    WaitingOn::AddingRisksQuorum {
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
            |w| matches!(w, WaitingOn::NotStableYet { .. }),
        ),
        (
            "stable too short",
            |f| f.etcd.stable_since = Some(Time(NOW.0 - STABLE_FOR_MS + 1)),
            |w| matches!(w, WaitingOn::NotStableYet { remaining_ms: 1 }),
        ),
        (
            "peer URL in use",
            |f| members_mut(f)[2].peer_url = joiner().peer_url,
            |w| matches!(w, WaitingOn::AlreadyVoter { .. }),
        ),
    ];
    for (what, break_it, expected) in rows {
        let mut facts = healthy(3);
        break_it(&mut facts);
        let against = addition_blockers(&facts, &joiner(), NOW);
        assert!(against.iter().any(expected), "{what}: {against:?}");
    }
}

/// As above, against removing the third member of a healthy cluster of three; the rules look at the second.
#[test]
fn each_rule_speaks_against_removing() {
    type Row = (&'static str, fn(&mut Facts), fn(&WaitingOn) -> bool);
    let rows: Vec<Row> = vec![
        (
            "list unknown",
            |f| f.etcd.list = MemberList::Unknown,
            |w| matches!(w, WaitingOn::MemberListUnknown),
        ),
        (
            "lists differ",
            |f| f.etcd.list = MemberList::Conflict("two".into()),
            |w| matches!(w, WaitingOn::MemberListConflict(_)),
        ),
        (
            "another is not started",
            |f| members_mut(f)[1].name = None,
            |w| matches!(w, WaitingOn::MemberNotStarted { .. }),
        ),
        (
            "another is a learner",
            |f| members_mut(f)[1].learner = true,
            |w| matches!(w, WaitingOn::LearnerPresent { .. }),
        ),
        (
            "another's health is unknown",
            |f| members_mut(f)[1].health = Observed::Unknown,
            |w| matches!(w, WaitingOn::MemberHealthUnknown { .. }),
        ),
        (
            "another does not serve",
            |f| health_mut(f, 1).serving = false,
            |w| matches!(w, WaitingOn::MemberNotServing { .. }),
        ),
        (
            "one of the two that stay is dead",
            |f| health_mut(f, 1).serving = false,
            |w| {
                matches!(
                    w,
                    WaitingOn::WouldLoseQuorum {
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
            |w| matches!(w, WaitingOn::WouldLoseQuorum { .. }),
        ),
        (
            "those that stay see different leaders",
            |f| health_mut(f, 1).leader = 2,
            |w| matches!(w, WaitingOn::LeadersDisagree),
        ),
        (
            "or terms",
            |f| health_mut(f, 1).term = 99,
            |w| matches!(w, WaitingOn::TermsDisagree),
        ),
        (
            "one of them lags",
            |f| health_mut(f, 1).applied = 0,
            |w| matches!(w, WaitingOn::Lagging { .. }),
        ),
        (
            "they follow the one that is dead",
            |f| {
                members_mut(f)[2].health = Observed::Unknown;
                health_mut(f, 0).leader = 3;
                health_mut(f, 1).leader = 3;
            },
            |w| matches!(w, WaitingOn::LeaderGone),
        ),
        (
            "not stable yet",
            |f| f.etcd.stable_since = Some(Time(NOW.0 - STABLE_FOR_MS + 1)),
            |w| matches!(w, WaitingOn::NotStableYet { remaining_ms: 1 }),
        ),
        (
            "the last voter",
            |f| {
                if let MemberList::Known(members) = &mut f.etcd.list {
                    members.drain(..2);
                }
            },
            |w| matches!(w, WaitingOn::LastVoter),
        ),
    ];
    for (what, break_it, expected) in rows {
        let mut facts = healthy(3);
        let target = members_mut(&mut facts)[2].clone();
        break_it(&mut facts);
        let target = match &facts.etcd.list {
            MemberList::Known(members) => members.last().cloned().unwrap_or(target),
            MemberList::Unknown | MemberList::Conflict(_) => target,
        };
        let against = removal_blockers(&facts, &target, NOW);
        assert!(against.iter().any(expected), "{what}: {against:?}");
    }
}

#[test]
fn a_member_may_go_if_the_others_can_do_without_it() {
    let mut facts = healthy(3);
    let third = members_mut(&mut facts)[2].clone();
    assert_eq!(removal_blockers(&facts, &third, NOW), vec![]);
    // A dead one while the others are well, without the stability that it has ended itself.
    members_mut(&mut facts)[2].health = Observed::Unknown;
    facts.etcd.stable_since = None;
    let dead = members_mut(&mut facts)[2].clone();
    assert_eq!(removal_blockers(&facts, &dead, NOW), vec![]);
    assert!(can_stop(facts.members(), &dead));
    // Two of five are dead: one after the other.
    let mut facts = healthy(5);
    members_mut(&mut facts)[3].health = Observed::Unknown;
    members_mut(&mut facts)[4].health = Observed::Unknown;
    let dead = members_mut(&mut facts)[4].clone();
    assert_eq!(removal_blockers(&facts, &dead, NOW), vec![]);
    let living = members_mut(&mut facts)[1].clone();
    assert!(!removal_blockers(&facts, &living, NOW).is_empty());
    // Of two, the one that stays cannot decide alone before the other is off the list.
    let mut facts = healthy(2);
    let second = members_mut(&mut facts)[1].clone();
    assert_eq!(removal_blockers(&facts, &second, NOW), vec![]);
    assert!(!can_stop(facts.members(), &second));
}

#[test]
fn nothing_speaks_against_a_healthy_cluster() {
    assert_eq!(addition_blockers(&healthy(3), &joiner(), NOW), vec![]);
}

#[test]
fn a_single_voter_need_not_wait() {
    let mut facts = healthy(3);
    if let MemberList::Known(members) = &mut facts.etcd.list {
        members.truncate(1);
    }
    facts.etcd.stable_since = None;
    assert_eq!(addition_blockers(&facts, &joiner(), NOW), vec![]);
}

/// It serves as before, and may leave.
#[test]
fn a_large_database_holds_up_joins_only() {
    let mut facts = healthy(3);
    health_mut(&mut facts, 1).db_size = DEFAULT_DB_QUOTA;
    assert_eq!(healthy_voters(facts.members()), 3);
    let third = members_mut(&mut facts)[2].clone();
    assert_eq!(removal_blockers(&facts, &third, NOW), vec![]);
    assert_eq!(addition_blockers(&facts, &joiner(), NOW).len(), 1);
    health_mut(&mut facts, 1).db_quota = 4 * DEFAULT_DB_QUOTA;
    assert_eq!(addition_blockers(&facts, &joiner(), NOW), vec![]);
}
