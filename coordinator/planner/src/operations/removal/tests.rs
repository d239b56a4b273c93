//! A removal, step by step, and what holds it up.
// A test that matches one variant fails on all others, new ones too.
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
use crate::testing::*;
use crate::{predict, round};

/// Three members behind a load balancer that has these, and the third leaves.
fn cluster(distribution: Distribution, pool: &[&str]) -> (Facts, Intent) {
    let mut facts = healthy(3);
    facts.formed = true;
    facts.out_since = Some(Time(0));
    let mut wish = intent(3);
    (wish.distribution, wish.balancing) = (distribution, Balancing::Managed);
    wish.operation = Some(ActiveOperation::Removal(removal("n3")));
    let mut lb = node_intent(8);
    (lb.member, lb.balancer) = (false, true);
    wish.nodes.push(lb);
    let members = pool.iter().map(|it| name(it)).collect();
    let mut node = prepared_node();
    node.balancer = Observed::Known(BalancerFacts {
        running: true,
        current: true,
        members,
        ..BalancerFacts::default()
    });
    facts.nodes.insert(name("n8"), node);
    (facts, wish)
}

fn removal_mut(intent: &mut Intent) -> &mut Leaving {
    let Some(ActiveOperation::Removal(removal)) = &mut intent.operation else {
        panic!("no removal is active");
    };
    removal
}

fn steps(facts: &Facts, intent: &Intent) -> Vec<StepKind> {
    let decision = decide(facts, intent, NOW);
    decision.steps.iter().map(SideStep::kind).collect()
}

fn removes(facts: &Facts, intent: &Intent) -> bool {
    let membership = round::next(facts, intent, NOW).membership;
    matches!(
        membership,
        Membership::Begin(change, MembershipStep::Remove { member: 3, voter: Some(_), .. })
            if change.kind == ChangeKind::Leave
    )
}

#[test]
fn first_out_of_the_load_balancer_then_drained_then_stopped_then_removed() {
    let (mut facts, mut wish) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    let round = round::next(&facts, &wish, NOW);
    let expected = SideStep::ConfigureBalancer {
        node: name("n8"),
        members: [name("n1"), name("n2")].into(),
    };
    assert!(round.side.contains(&expected), "{:?}", round.side);
    assert_eq!(
        round.operation.waits,
        [WaitingOn::BalancerOutdated(name("n8"))]
    );

    let (gone, _) = cluster(Distribution::Kubeadm, &["n1", "n2"]);
    facts = gone;
    assert_eq!(steps(&facts, &wish), [StepKind::Drain]);
    removal_mut(&mut wish).drained = true;
    facts.out_since = Some(Time(NOW.0 - CONNECTIONS_END_MS + 1));
    let waits = decide(&facts, &wish, NOW).waits;
    assert!(
        matches!(
            waits[..],
            [WaitingOn::ConnectionsDraining {
                remaining_ms: 1,
                ..
            }]
        ),
        "{waits:?}"
    );
    facts.out_since = Some(Time(NOW.0 - CONNECTIONS_END_MS));
    assert_eq!(steps(&facts, &wish), [StepKind::StopServing]);
    // It answers its last clients, who would see errors without its etcd.
    let stopping = running("n3", StepKind::StopServing);
    facts.running = vec![stopping].into();
    node_mut(&mut facts, "n3").api_ready = Observed::Known(false);
    assert!(!removes(&facts, &wish));
    facts.running.clear();
    assert!(removes(&facts, &wish));
    node_mut(&mut facts, "n3").api_ready = Observed::Known(true);
    assert!(!removes(&facts, &wish));

    node_mut(&mut facts, "n3").api_ready = Observed::Known(false);
    assert!(removes(&facts, &wish));
    members_mut(&mut facts).pop();
    assert_eq!(steps(&facts, &wish), [StepKind::Reset]);
    removal_mut(&mut wish).reset = true;
    node_mut(&mut facts, "n3").marks = Observed::Known(Marks::default());
    assert_eq!(steps(&facts, &wish), [StepKind::DeleteNode]);
    removal_mut(&mut wish).deleted = true;
    // Another member remembers labels of the one that is gone.
    markers_mut(node_mut(&mut facts, "n2"))
        .configured
        .insert(name("n3"), Default::default());
    let step = decide(&facts, &wish, NOW).steps;
    assert_eq!(step[0].nodes(), (&name("n2"), &name("n3")));
    let mut booting = facts.clone();
    node_mut(&mut booting, "n2").api_ready = Observed::Known(false);
    assert!(decide(&booting, &wish, NOW).is_complete());
    markers_mut(node_mut(&mut facts, "n2")).configured.clear();
    assert!(decide(&facts, &wish, NOW).is_complete());
}

/// It died with its new vote, and its join holds the slot until it serves.
#[test]
fn a_join_ends_when_its_node_is_given_up() {
    let (mut facts, mut wish) = cluster(Distribution::Etcd, &["n1", "n2"]);
    removal_mut(&mut wish).dead = true;
    node_mut(&mut facts, "n3").connected = false;
    members_mut(&mut facts)[2].health = Observed::Unknown;
    facts.change = Some(Change {
        kind: ChangeKind::Join,
        node: name("n3"),
        peer_url: peer_url(3),
        since: Time(0),
        started: true,
    });
    let membership = |facts: &Facts, wish: &Intent| round::next(facts, wish, NOW).membership;
    assert_eq!(membership(&facts, &wish), Membership::Complete(name("n3")));
    let given_up = wish.operation.take();
    assert!(matches!(membership(&facts, &wish), Membership::Wait(_)));
    (facts.change, wish.operation) = (None, given_up);
    assert!(removes(&facts, &wish));
}

/// One that was never promoted and that no join owns, such as somebody made by hand.
#[test]
fn a_node_leaves_with_its_learner() {
    let (mut facts, mut wish) = cluster(Distribution::Etcd, &["n1", "n2"]);
    removal_mut(&mut wish).dead = true;
    node_mut(&mut facts, "n3").connected = false;
    members_mut(&mut facts)[2] = learner(3, true);
    let membership = round::next(&facts, &wish, NOW).membership;
    let removed = matches!(
        &membership,
        Membership::Begin(change, MembershipStep::Remove { member: 3, voter: None, .. })
            if change.kind == ChangeKind::Leave
    );
    assert!(removed, "{membership:?}");
}

/// One row a thing that is not known or not so: nothing is done to the node then.
#[test]
fn whatever_is_not_known_is_waited_for() {
    type Row = (&'static str, fn(&mut Facts, &mut Intent));
    let rows: [Row; 9] = [
        ("its agent is away", |f, _| {
            node_mut(f, "n3").connected = false
        }),
        ("its marks are unknown", |f, _| {
            node_mut(f, "n3").marks = Observed::Unknown
        }),
        ("whether it serves is unknown", |f, _| {
            node_mut(f, "n3").etcd_running = Observed::Unknown
        }),
        ("the list is unknown", |f, _| {
            f.etcd.list = MemberList::Unknown
        }),
        ("the load balancer has not told", |f, _| {
            node_mut(f, "n8").balancer = Observed::Unknown
        }),
        ("the load balancer may yet return", |f, _| {
            f.nodes.insert(name("n8"), unheard_node());
        }),
        ("the load balancer still has it", |f, w| {
            *f = cluster(w.distribution, &["n3"]).0;
        }),
        ("another member is unwell", |f, _| {
            members_mut(f)[1].health = Observed::Unknown
        }),
        ("not stable yet", |f, _| f.etcd.stable_since = None),
    ];
    for (what, change) in rows {
        let (mut facts, mut wish) = cluster(Distribution::Etcd, &["n1", "n2"]);
        assert_eq!(steps(&facts, &wish), [StepKind::StopServing]);
        change(&mut facts, &mut wish);
        let decision = decide(&facts, &wish, NOW);
        assert!(!decision.waits.is_empty(), "{what}: {decision:?}");
        assert!(
            decision.steps.is_empty() && decision.membership.is_none() && !decision.is_complete(),
            "{what}: {decision:?}"
        );
    }
}

#[test]
fn a_dead_one_is_neither_drained_nor_stopped_nor_reset() {
    for distribution in [Distribution::Etcd, Distribution::Kubeadm] {
        let (mut facts, mut wish) = cluster(distribution, &["n1", "n2"]);
        removal_mut(&mut wish).dead = true;
        node_mut(&mut facts, "n3").connected = false;
        members_mut(&mut facts)[2].health = Observed::Unknown;
        facts.etcd.stable_since = None;
        match round::next(&facts, &wish, NOW).membership {
            Membership::Begin(_, MembershipStep::Remove { voter, via, .. }) => {
                let voter = voter.expect("a voter");
                assert!(voter.dead && voter.expected_voters == [1, 2, 3]);
                assert_eq!(via, name("n1"));
            }
            other => panic!("{other:?}"),
        }
        members_mut(&mut facts).pop();
        if distribution == Distribution::Kubeadm {
            assert_eq!(steps(&facts, &wish), [StepKind::DeleteNode]);
            removal_mut(&mut wish).deleted = true;
        }
        assert!(decide(&facts, &wish, NOW).is_complete());
    }
}

#[test]
fn a_worker_and_a_load_balancer_touch_no_membership() {
    let (mut facts, mut wish) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    let mut worker = node_intent(5);
    (worker.member, worker.worker) = (false, true);
    wish.nodes.push(worker);
    let mut node = prepared_node();
    if let Observed::Known(marks) = &mut node.marks {
        marks.worker = true;
    }
    facts.nodes.insert(name("n5"), node);
    for (node, expected) in [
        (
            "n5",
            vec![StepKind::Drain, StepKind::Reset, StepKind::DeleteNode],
        ),
        ("n8", vec![StepKind::Reset]),
    ] {
        wish.operation = Some(ActiveOperation::Removal(removal(node)));
        let stages = predict::unroll(&facts, &wish, NOW);
        assert!(stages.iter().all(|it| it.membership.is_none()));
        let kinds: Vec<StepKind> = stages
            .iter()
            .flat_map(|stage| stage.side.iter().map(SideStep::kind))
            .filter(|kind| *kind != StepKind::ConfigureBalancer)
            .collect();
        assert_eq!(kinds, expected, "{node}");
    }
}

#[test]
fn the_slot_is_given_back_when_the_word_is_gone_or_etcd_refuses_for_good() {
    let (mut facts, mut wish) = cluster(Distribution::Etcd, &["n1", "n2"]);
    facts.change = Some(lock(ChangeKind::Leave, 3));
    let membership = |facts: &Facts, wish: &Intent| round::next(facts, wish, NOW).membership;
    // It runs again.
    assert_eq!(membership(&facts, &wish), Membership::Release(name("n3")));
    node_mut(&mut facts, "n3").etcd_running = Observed::Known(false);
    assert!(matches!(
        membership(&facts, &wish),
        Membership::Continue(MembershipStep::Remove { member: 3, .. })
    ));
    // The rules are asked again before each try.
    let mut unwell = facts.clone();
    members_mut(&mut unwell)[1].health = Observed::Unknown;
    assert!(matches!(membership(&unwell, &wish), Membership::Wait(_)));
    let mut refused = facts.clone();
    refused
        .troubles
        .push(failure("n3", StepKind::RemoveMember, MAX_ATTEMPTS));
    assert_eq!(membership(&refused, &wish), Membership::Release(name("n3")));
    refused.change = None;
    assert_eq!(
        round::next(&refused, &wish, NOW).outcome,
        Outcome::Stuck(vec![name("n3")])
    );
    members_mut(&mut facts).pop();
    assert_eq!(membership(&facts, &wish), Membership::Complete(name("n3")));
    let (mut facts, _) = cluster(Distribution::Etcd, &["n1", "n2"]);
    facts.change = Some(lock(ChangeKind::Leave, 3));
    wish.operation = None;
    assert_eq!(membership(&facts, &wish), Membership::Release(name("n3")));
}

/// A founder that was reinstalled has none of its marks; it joins what it once formed.
#[test]
fn nobody_forms_a_cluster_again_that_a_node_has_left() {
    let mut facts = healthy(3);
    facts.formed = true;
    members_mut(&mut facts).remove(0);
    facts.nodes.insert(name("n1"), fresh_node());
    let wish = intent(3);
    let stages = predict::unroll(&facts, &wish, NOW);
    let kinds: Vec<StepKind> = stages
        .iter()
        .flat_map(|stage| stage.side.iter().map(SideStep::kind))
        .collect();
    assert!(!kinds.contains(&StepKind::CreateAuthority), "{kinds:?}");
    assert!(kinds.contains(&StepKind::Prepare), "{kinds:?}");
    assert_eq!(stages.iter().filter_map(|it| it.voters).max(), Some(3));
    // Nor while nobody tells who is a member.
    facts.etcd.list = MemberList::Unknown;
    let round = round::next(&facts, &wish, NOW);
    assert!(matches!(round.membership, Membership::Wait(_)));
    let made = round
        .side
        .iter()
        .any(|it| it.kind() == StepKind::CreateAuthority);
    assert!(!made, "{:?}", round.side);
}
