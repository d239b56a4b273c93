//! Invariants that hold in every round, for any facts.

use crate::model::*;
use crate::testing::*;
use crate::{round, safety};
use proptest::prelude::*;

prop_compose! {
    fn any_member(n: usize)(
        started in prop::bool::weighted(0.8),
        is_learner in prop::bool::weighted(0.2),
        known in prop::bool::weighted(0.8),
        serving in prop::bool::weighted(0.8),
        leader in prop::sample::select(vec![0u64, 1, 1, 1, 2]),
        term in prop::sample::select(vec![5u64, 5, 5, 6]),
        applied in prop::sample::select(vec![5_000u64, 5_000, 4_990, 10]),
    ) -> Member {
        let mut member = voter(n);
        member.learner = is_learner;
        member.name = started.then(|| format!("n{n}"));
        member.health = if known {
            Observed::Known(MemberHealth { serving, leader, term, applied, db_size: 1, db_quota: 100, alarms: vec![] })
        } else {
            Observed::Unknown
        };
        member
    }
}

prop_compose! {
    fn any_facts()(
        members in (any_member(1), any_member(2), any_member(3), 0usize..=3),
        stable in prop::option::of(0u64..NOW.0),
        lock in prop::option::of((3usize..=4, any::<bool>())),
        connected in prop::collection::vec(prop::bool::weighted(0.8), 4),
        silent_ms in 0u64..20_000,
        membership_order in prop::bool::weighted(0.1),
        dirty in any::<bool>(),
    ) -> Facts {
        let (a, b, c, large_cluster) = members;
        let list: Vec<Member> = [a, b, c].into_iter().take(large_cluster).collect();
        let mut facts = Facts { bootstrap_node: Some(name("n1")), ..Facts::default() };
        facts.etcd.list = if list.is_empty() { MemberList::Unknown } else { MemberList::Known(list) };
        facts.etcd.stable_since = stable.map(Time);
        for n in 1..=4usize {
            let mut node = if n <= 3 { member_node(n == 1) } else { prepared_node() };
            node.connected = connected[n - 1];
            node.last_seen = if node.connected { NOW } else { Time(NOW.0 - silent_ms) };
            facts.nodes.insert(name(&format!("n{n}")), node);
        }
        facts.membership_lock = lock.map(|(n, started)| MembershipChange { started, ..started_join(n, ago(2_000)) });
        if membership_order {
            facts.running.push(running_via("n1", StepKind::AddMember, "n4"));
        }
        if dirty {
            facts.dirty.insert(name("n4"));
        }
        facts
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]

    #[test]
    fn rounds_keep_the_invariants(
        facts in any_facts(),
        leaves in prop::option::of((1usize..=4, any::<bool>(), any::<bool>(), any::<bool>())),
        removal_lock in any::<bool>(),
    ) {
        let mut facts = facts;
        let mut desired = desired(4);
        desired.operation = leaves.map(|(n, dead, drained, same)| {
            let removal = removal(&format!("n{n}"));
            let successor = same.then(|| removal.node.clone());
            ActiveOperation::Removal(Removal { dead, drained, replacement: successor, ..removal })
        });
        facts.formation = leaves.as_ref().map_or(Formation::New, |_| Formation::Formed);
        if let Some(change) = facts.membership_lock.as_mut().filter(|_| removal_lock) {
            change.kind = ChangeKind::Remove;
        }
        let round = round::next(&facts, &desired, NOW);
        let order = match &round.membership {
            MembershipDecision::Begin(_, step) => {
                prop_assert!(facts.membership_lock.is_none(), "begins while the lock is held");
                Some(step)
            }
            MembershipDecision::Continue(step) => {
                prop_assert!(facts.membership_lock.is_some(), "continues without the lock");
                Some(step)
            }
            _ => None,
        };
        if order.is_some() {
            prop_assert!(facts.running.is_empty(), "two membership orders at once");
        }
        match order {
            Some(MembershipStep::Add { node, expected_voters, .. }) => {
                let members = facts.members();
                prop_assert!(members.iter().all(|m| !m.learner && m.started()), "adds beside a learner or an unstarted member");
                prop_assert_eq!(safety::healthy_voters(members), members.len());
                prop_assert_eq!(expected_voters.len(), members.len());
                prop_assert!(!facts.dirty.contains(node) || facts.membership_lock.is_some(), "adds a node that must be reset");
            }
            Some(MembershipStep::Remove { node, via, member, voter: None, .. }) => {
                prop_assert!(facts.members().iter().any(|m| m.id == *member && m.learner), "removes a voter");
                prop_assert!(node != via || facts.members().len() > 1);
            }
            Some(MembershipStep::Remove { node, via, member, voter: Some(voter), .. }) => {
                prop_assert!(desired.is_being_removed(node), "removes a voter without a request");
                prop_assert_ne!(node, via);
                let members = facts.members();
                let voters = members.iter().filter(|m| !m.learner).count();
                let others = safety::other_live_voters(members, *member);
                prop_assert!(safety::quorum::can_remove(voters, others), "costs the quorum");
                prop_assert!(members.iter().all(|m| !m.learner), "removes beside a learner");
                prop_assert_eq!(voter.expected_voters.len(), voters);
            }
            Some(MembershipStep::Recover { .. }) => prop_assert!(false, "gives up the quorum without a recovery"),
            Some(MembershipStep::Bootstrap { .. }) => prop_assert!(facts.members().is_empty(), "bootstraps a second cluster"),
            Some(MembershipStep::Start { .. } | MembershipStep::Promote { .. }) | None => {}
        }
        for step in &round.steps {
            let on = step.nodes().0;
            let leaves = desired.is_being_removed(on);
            let made_again = facts.formation.is_formed() && step.kind() == StepKind::CreateCa;
            prop_assert!(!made_again, "creates the CAs again");
            if step.kind() == StepKind::Reset && leaves {
                let url = desired.node(on).map(|n| n.peer_url.clone()).unwrap_or_default();
                let known = matches!(facts.etcd.list, MemberList::Known(_));
                prop_assert!(known && facts.member(&url).is_none(), "resets a member");
            }
            prop_assert!(step.kind() != StepKind::StopServing || leaves);
            if let Step::TransferLeadership { leader, transferee, .. } = step {
                prop_assert!(facts.members().iter().any(|it| it.id == *transferee && crate::safety::can_vote(it)), "transfers to a member that cannot lead");
                let of = facts.members().iter().find(|member| member.id == *leader);
                let node = of.and_then(|member| desired.by_peer_url(&member.peer_url));
                prop_assert!(node.is_some_and(|node| desired.is_being_removed(&node.name)), "moves a leader that stays");
            }
        }
        if let MembershipDecision::Abandon(node) = &round.membership {
            let url = desired.node(node).map(|n| n.peer_url.clone()).unwrap_or_default();
            prop_assert!(facts.member(&url).is_none(), "abandons a join that left a member behind");
        }
    }
}
