//! A row a case of what is nobody's.
// A test that matches one variant fails on all others, new ones too.
#![allow(clippy::wildcard_enum_match_arm)]

mod silent;

use super::*;
use crate::controllers::orphaned_nodes::steps;
use crate::model::*;
use crate::operations::orphan_removal::is_gone;
use crate::round;
use crate::testing::*;

const STRAY: usize = 7;

/// Of no node of the file.
fn stray(learner: bool, started: bool, age_ms: u64) -> Member {
    Member {
        learner,
        name: started.then(|| "stranger".to_owned()),
        seen_since: Time(NOW.0 - age_ms),
        health: Observed::Unknown,
        ..voter(STRAY)
    }
}

fn with(voters: usize, member: Member) -> Facts {
    let mut facts = healthy(voters);
    members_mut(&mut facts).push(member);
    facts
}

fn given_up(intent: &mut Intent) {
    intent.operation = Some(ActiveOperation::OrphanRemoval(Stray {
        member: STRAY as u64,
        peer_url: peer_url(STRAY),
    }));
}

/// What is begun: of whom, whether only an unstarted one may go, and whether it votes.
fn begun(facts: &Facts, intent: &Intent) -> Option<(ChangeKind, u64, bool, bool)> {
    match round::next(facts, intent, NOW).membership {
        Membership::Begin(
            change,
            MembershipStep::Remove {
                member,
                unstarted,
                voter,
                ..
            },
        ) => Some((change.kind, member, unstarted, voter.is_some())),
        _ => None,
    }
}

#[test]
fn members_of_no_node() {
    const OLD: u64 = AFTER_MS;
    const YOUNG: u64 = AFTER_MS - 1;
    let id = STRAY as u64;
    let gone = |voter| Some((ChangeKind::DropStray, id, true, voter));
    // voters of the file, how many of them answer, the stray one: learner, started, age; what is begun
    for (voters, answer, (learner, started, age), expected) in [
        (3, 3, (true, false, OLD), gone(false)),
        (3, 3, (true, false, YOUNG), None), // somebody may be about to start it
        (3, 3, (true, true, OLD), None),    // it holds data
        (3, 3, (false, false, OLD), gone(true)),
        (3, 3, (false, false, YOUNG), None),
        (3, 3, (false, true, OLD), None),        // never by itself
        (3, 2, (false, false, OLD), gone(true)), // it only takes tolerance away
        (3, 1, (false, false, OLD), None),       // nobody could decide it
        (3, 2, (true, false, OLD), gone(false)), // a learner costs no quorum
        (1, 1, (true, false, OLD), gone(false)),
    ] {
        let mut facts = with(voters, stray(learner, started, age));
        for member in members_mut(&mut facts).iter_mut().take(voters).skip(answer) {
            member.health = Observed::Unknown;
        }
        let row = format!("{answer} of {voters}, learner {learner}, started {started}, {age} ms");
        assert_eq!(begun(&facts, &intent(voters)), expected, "{row}");
    }
}

#[test]
fn on_the_operators_word_any_member_goes_that_is_not_needed() {
    let id = STRAY as u64;
    let gone = |voter| Some((ChangeKind::DropStray, id, false, voter));
    for (voters, answer, learner, expected) in [
        (3, 3, false, gone(true)),
        (3, 3, true, gone(false)),
        (3, 2, false, gone(true)),
        (3, 1, false, None), // 1 of the 3 that would stay
    ] {
        let mut facts = with(voters, stray(learner, true, 0));
        for member in members_mut(&mut facts).iter_mut().take(voters).skip(answer) {
            member.health = Observed::Unknown;
        }
        let mut wish = intent(voters);
        given_up(&mut wish);
        assert_eq!(begun(&facts, &wish), expected, "{answer} of {voters}");
    }
    // Also one that leads: it is asked to hand over by whoever removes it.
    let mut facts = with(3, stray(false, true, 0));
    for member in members_mut(&mut facts).iter_mut().take(3) {
        if let Observed::Known(health) = &mut member.health {
            health.leader = id;
        }
    }
    let mut wish = intent(3);
    given_up(&mut wish);
    assert_eq!(begun(&facts, &wish), gone(true));
}

/// Begun after the backup that the coordinator was restored from, by the one before it.
#[test]
fn a_join_that_is_not_on_record_is_taken_up_where_the_node_runs() {
    let mut facts = with(2, learner(3, true));
    facts.nodes.insert(name("n3"), member_node(false));
    let takes_up = |facts: &Facts| match round::next(facts, &intent(3), NOW).membership {
        Membership::Begin(change, MembershipStep::Promote { member, .. }) => {
            Some((change.kind, change.node, member))
        }
        _ => None,
    };
    let joins = Some((ChangeKind::Join, name("n3"), 3));
    assert_eq!(takes_up(&facts), joins);
    facts.dirty.insert(name("n3"));
    assert_eq!(takes_up(&facts), None, "it is to be reset first");
    facts.dirty.clear();
    let mut known = facts.nodes[&name("n3")].clone();
    known.etcd_running = Observed::Unknown;
    facts.nodes.insert(name("n3"), known);
    assert_eq!(takes_up(&facts), None, "whether it runs is not known");
}

/// The last voter, or the one that decides, is no orphan whatever the word says.
#[test]
fn a_word_never_costs_the_quorum() {
    let mut facts = with(1, stray(false, true, 0));
    members_mut(&mut facts).remove(0);
    let mut wish = intent(1);
    given_up(&mut wish);
    let round = round::next(&facts, &wish, NOW);
    assert_eq!(
        round.membership,
        Membership::Wait(vec![WaitingOn::LastVoter])
    );
    assert_eq!(round.outcome, Outcome::Working);
}

#[test]
fn an_unstarted_voter_of_a_node_of_the_file_is_dropped_where_its_agent_sees_no_etcd() {
    let dropped = Some((ChangeKind::DropGhost, 3, true, true));
    type Row = (&'static str, fn(&mut Facts), bool);
    let rows: [Row; 5] = [
        ("no etcd runs there", |_| {}, true),
        (
            "it came a moment ago",
            |f| members_mut(f)[2].seen_since = Time(NOW.0 - AFTER_MS + 1),
            false,
        ),
        (
            "its agent is away",
            |f| node_mut(f, "n3").connected = false,
            false,
        ),
        (
            "what runs there is not known",
            |f| node_mut(f, "n3").etcd_running = Observed::Unknown,
            false,
        ),
        (
            "etcd runs there",
            |f| node_mut(f, "n3").etcd_running = Observed::Known(true),
            false,
        ),
    ];
    for (row, change, goes) in rows {
        let mut facts = healthy(3);
        facts.nodes.insert(name("n3"), prepared_node());
        members_mut(&mut facts)[2] = Member {
            name: None,
            health: Observed::Unknown,
            ..voter(3)
        };
        change(&mut facts);
        let expected = goes.then_some(dropped).flatten();
        assert_eq!(begun(&facts, &intent(3)), expected, "{row}");
    }
}

/// It would not look whether the member has started meanwhile.
#[test]
fn an_agent_that_is_too_old_removes_nothing_by_itself() {
    let old = |facts: &mut Facts| {
        for known in facts.nodes.values_mut() {
            known.lacks = [Skill::Unstarted].into();
        }
    };
    let mut facts = with(3, stray(false, false, AFTER_MS));
    old(&mut facts);
    assert_eq!(begun(&facts, &intent(3)), None);
    // On the operator's word it may have started.
    let mut wish = intent(3);
    given_up(&mut wish);
    assert!(begun(&facts, &wish).is_some());
    let mut facts = healthy(3);
    old(&mut facts);
    let blank = Stranger::default();
    facts.strangers.insert(name("gone"), blank);
    let mut wish = intent(3);
    wish.distribution = Distribution::Kubeadm;
    assert_eq!(steps(&facts, &wish, NOW), []);
}

/// The slot is given back when the member is gone, or when it is not to go any more.
#[test]
fn a_removal_that_has_begun() {
    let slot = Some(Change {
        kind: ChangeKind::DropStray,
        node: subject(STRAY as u64),
        peer_url: peer_url(STRAY),
        since: NOW,
        started: false,
    });
    let node = subject(STRAY as u64);
    let next = |facts: &mut Facts, wish: &Intent| {
        facts.change.clone_from(&slot);
        round::next(facts, wish, NOW).membership
    };
    let mut given = intent(3);
    given_up(&mut given);
    let unstarted = || with(3, stray(false, false, AFTER_MS));
    let started = || with(3, stray(false, true, AFTER_MS));
    assert!(matches!(
        next(&mut unstarted(), &intent(3)),
        Membership::Continue(MembershipStep::Remove {
            unstarted: true,
            ..
        })
    ));
    let release = Membership::Release(node.clone());
    assert_eq!(next(&mut started(), &intent(3)), release);
    assert!(matches!(
        next(&mut started(), &given),
        Membership::Continue(MembershipStep::Remove {
            unstarted: false,
            ..
        })
    ));
    assert_eq!(
        next(&mut healthy(3), &given),
        Membership::Complete(node.clone())
    );
    let mut failed = started();
    failed.troubles.push(Trouble {
        subject: node,
        kind: StepKind::RemoveMember,
        attempts: MAX_ATTEMPTS,
        last_error: String::new(),
        retry_at: NOW,
        permanent: false,
    });
    assert_eq!(next(&mut failed, &given), release);
    failed.change = None;
    let round = round::next(&failed, &given, NOW);
    assert!(matches!(round.outcome, Outcome::Stuck(_)), "{round:?}");
}

/// The same for what is left of a node of the file.
#[test]
fn a_ghost_that_cannot_be_removed_gives_the_slot_back() {
    let mut facts = healthy(3);
    facts.nodes.insert(name("n3"), prepared_node());
    members_mut(&mut facts)[2] = learner(3, false);
    facts.change = Some(lock(ChangeKind::DropGhost, 3));
    let next = |facts: &Facts| round::next(facts, &intent(3), NOW).membership;
    assert!(matches!(next(&facts), Membership::Continue(_)));
    facts
        .troubles
        .push(failure("n3", StepKind::RemoveMember, MAX_ATTEMPTS));
    assert_eq!(next(&facts), Membership::Release(name("n3")));
}

/// Of a join whose node is dead: the cluster's members are not asked again and again without a pause, and never given up.
#[test]
fn the_learner_of_a_dead_join_is_removed_however_often_that_fails() {
    let mut facts = with(3, learner(4, true));
    facts.change = Some(Change {
        kind: ChangeKind::Join,
        node: name("n4"),
        peer_url: peer_url(4),
        since: Time(0),
        started: true,
    });
    for (retry_ms, goes_on) in [(1, false), (0, true)] {
        facts.troubles = vec![Trouble {
            retry_at: NOW.plus(retry_ms),
            ..failure("n4", StepKind::RemoveMember, 9)
        }]
        .into();
        let membership = round::next(&facts, &intent(4), NOW).membership;
        let removed = matches!(
            membership,
            Membership::Continue(MembershipStep::Remove { member: 4, .. })
        );
        assert_eq!(removed, goes_on, "{membership:?}");
    }
}

#[test]
fn the_word_is_done_with_when_the_list_is_without_it() {
    let word = Stray {
        member: STRAY as u64,
        peer_url: peer_url(STRAY),
    };
    assert!(is_gone(&healthy(3), &word));
    assert!(!is_gone(&with(3, stray(false, true, 0)), &word));
    let mut unknown = healthy(3);
    unknown.etcd.list = MemberList::Unknown;
    assert!(!is_gone(&unknown, &word));
}

#[test]
fn node_objects_of_no_node() {
    let object = |ready, reported, age_ms| Stranger {
        ready,
        reported,
        seen_since: Time(NOW.0 - age_ms),
    };
    for (stranger, node, goes) in [
        (object(false, false, AFTER_MS), "gone", true),
        (object(false, false, AFTER_MS - 1), "gone", false),
        (object(false, true, AFTER_MS), "gone", false), // its pods may run on
        (object(true, true, AFTER_MS), "gone", false),
        (object(true, false, AFTER_MS), "gone", false),
        (object(false, false, AFTER_MS), "n2", false), // of the file
    ] {
        let (mut facts, mut wish) = (healthy(3), intent(3));
        wish.distribution = Distribution::Kubeadm;
        facts.strangers.insert(name(node), stranger.clone());
        let step = SideStep::DeleteNode {
            node: name(node),
            via: name("n1"),
            unwritten: true,
        };
        let expected = if goes { vec![step] } else { vec![] };
        let round = round::next(&facts, &wish, NOW);
        assert_eq!(round.side, expected, "{node}: {stranger:?}");
        assert_eq!(round.outcome, Outcome::Settled, "nobody waits for it");
        node_mut(&mut facts, "n1").api_ready = Observed::Unknown;
        node_mut(&mut facts, "n2").api_ready = Observed::Unknown;
        node_mut(&mut facts, "n3").api_ready = Observed::Unknown;
        assert_eq!(steps(&facts, &wish, NOW), [], "no API server answers");
    }
}

#[test]
fn a_dead_join_leaves_no_node_object() {
    let (mut facts, mut intent) = (healthy(2), intent(3));
    intent.distribution = Distribution::Kubeadm;
    facts.dirty_objects.insert(name("n3"));
    assert_eq!(steps(&facts, &intent, NOW), [], "reset for another reason");
    facts.troubles.push(failure("n3", StepKind::AddMember, 1));
    let deletion = SideStep::DeleteNode {
        node: name("n3"),
        via: name("n1"),
        unwritten: false,
    };
    assert_eq!(steps(&facts, &intent, NOW), [deletion]);
}
