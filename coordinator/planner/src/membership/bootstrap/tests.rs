use super::*;
use crate::membership::{self, join};
use crate::model::*;
use crate::round;
use crate::testing::*;

/// Silent for longer than an agent needs to find a coordinator that was restarted.
fn away() -> NodeFacts {
    NodeFacts {
        heard: Time(0),
        ..unheard_node()
    }
}

/// An installed machine that bears nothing of the cluster.
fn empty() -> NodeFacts {
    let mut node = fresh_node();
    node.marks = Observed::Known(Marks {
        preflight: Digest("p".into()),
        install: Digest("i".into()),
        ..Marks::default()
    });
    node
}

/// The first of three is here, the others are away.
fn first(node: NodeFacts, founder: Option<&str>, may_hold: &[&str]) -> Facts {
    let nodes = [
        (name("n1"), node),
        (name("n2"), away()),
        (name("n3"), away()),
    ];
    Facts {
        nodes: nodes.into(),
        founder: founder.map(name),
        may_hold: may_hold.iter().copied().map(name).collect(),
        ..Facts::default()
    }
}

/// What holds the slot while the first one forms the cluster.
fn forming() -> Change {
    lock(ChangeKind::Found, 1)
}

fn makes_authorities(facts: &Facts) -> bool {
    let step = SideStep::CreateAuthority { node: name("n1") };
    controller_steps(facts, &intent(3), NOW).contains(&step)
}

fn next(facts: &Facts) -> Membership {
    membership::next(facts, &intent(3), NOW)
}

/// The first one was reinstalled, and the coordinator restored from a backup of before the others had joined.
#[test]
fn silence_does_not_let_anybody_form_anew_what_others_may_hold() {
    let silent = |of: &str| WaitingOn::MayHoldData(name(of));
    let lost = WaitingOn::BootstrapDataLost(name("n1"));
    let unprepared = WaitingOn::NotPrepared(name("n1"));
    // founder on record, who may hold the cluster, whether it is formed, what is waited for
    for (founder, may_hold, forms, waits) in [
        (None, vec![], true, vec![]),
        (Some("n1"), vec![], true, vec![unprepared]),
        (None, vec!["n2"], false, vec![silent("n2")]),
        (Some("n1"), vec!["n2"], false, vec![silent("n2")]),
        (
            Some("n1"),
            vec!["n2", "n3"],
            false,
            vec![silent("n2"), silent("n3")],
        ),
        // Had formed it by the time of the backup: that it is empty now says nothing of others.
        (Some("n1"), vec!["n1"], false, vec![lost.clone()]),
        (
            Some("n1"),
            vec!["n1", "n2"],
            false,
            vec![lost, silent("n2")],
        ),
        // Not a node of the file any more.
        (None, vec!["n4"], false, vec![silent("n4")]),
        // Nobody is given up while one that is here may hold it.
        (None, vec!["n1", "n2"], false, vec![]),
    ] {
        let facts = first(empty(), founder, &may_hold);
        let case = format!("{founder:?} {may_hold:?}");
        assert_eq!(makes_authorities(&facts), forms, "{case}");
        assert_eq!(next(&facts), Membership::Wait(waits), "{case}");
    }
}

#[test]
fn who_has_made_the_authorities_goes_on_whoever_is_silent() {
    let mut node = prepared_node();
    let marks = markers_mut(&mut node);
    (marks.prepared, marks.authority) = (false, true);
    let unnamed = first(node.clone(), None, &["n2", "n3"]);
    assert!(makes_authorities(&unnamed), "it is put on record");
    let founds = next(&first(node, Some("n1"), &["n2", "n3"]));
    let expected = MembershipStep::Found { node: name("n1") };
    assert!(
        matches!(&founds, Membership::Begin(_, step) if *step == expected),
        "{founds:?}"
    );
}

#[test]
fn a_member_tells_that_it_holds_nothing() {
    let runs = |running| NodeFacts {
        etcd_running: running,
        ..prepared_node()
    };
    for (what, node, nothing) in [
        ("an empty machine", fresh_node(), true),
        ("certificates only", prepared_node(), true),
        ("the founder", member_node(true), false),
        ("who has joined", member_node(false), false),
        ("who is joining", runs(Observed::Known(true)), false),
        ("not told yet", runs(Observed::Unknown), false),
        ("silent", away(), false),
    ] {
        assert_eq!(holds_nothing(&node), nothing, "{what}");
    }
    let mut stopped = member_node(false);
    stopped.etcd_running = Observed::Known(false);
    assert!(!holds_nothing(&stopped), "its etcd is down");
}

/// The backup was made while it formed the cluster.
#[test]
fn a_founder_that_is_gone_holds_the_slot_until_others_are_seen_to_have_joined() {
    let mut facts = first(away(), Some("n1"), &[]);
    facts.change = Some(forming());
    let waits = Membership::Wait(vec![WaitingOn::MayHoldData(name("n1"))]);
    assert_eq!(next(&facts), waits);
    facts.formed = true;
    assert_eq!(next(&facts), Membership::Complete(name("n1")));
}

/// The power went while it formed the cluster, and was back too late for the order: its etcd serves by itself.
#[test]
fn what_was_cut_short_is_done_again_though_etcd_serves() {
    let mut facts = healthy(1);
    facts.change = Some(forming());
    let next = |facts: &Facts| membership::next(facts, &intent(1), NOW);
    assert_eq!(next(&facts), Membership::Complete(name("n1")));
    let node = node_mut(&mut facts, "n1");
    let marks = markers_mut(node);
    (marks.founded, marks.finished) = (false, false);
    let again = MembershipStep::Found { node: name("n1") };
    assert_eq!(next(&facts), Membership::Continue(again));
    node_mut(&mut facts, "n1").marks = Observed::Unknown;
    assert!(matches!(next(&facts), Membership::Wait(_)));
}

#[test]
fn a_second_control_plane_learns_at_once_and_votes_when_the_first_is_finished() {
    let intent = Intent {
        distribution: Distribution::Kubeadm,
        ..intent(2)
    };
    let change = lock(ChangeKind::Join, 2);
    let next = |started: bool, finished: bool| {
        let mut facts = Facts::default();
        facts.etcd.list = MemberList::Known(vec![voter(1), learner(2, started)]);
        let marks = Observed::Known(Marks {
            finished,
            ..Marks::default()
        });
        facts.nodes.insert(
            name("n1"),
            NodeFacts {
                marks,
                ..prepared_node()
            },
        );
        facts.nodes.insert(name("n2"), prepared_node());
        join::resume(&facts, &intent, &change, NOW)
    };
    assert!(matches!(
        next(false, false),
        Membership::Continue(MembershipStep::Start { .. })
    ));
    assert_eq!(
        next(true, false),
        Membership::Wait(vec![WaitingOn::ApiNotReady(name("n1"))])
    );
    assert!(matches!(
        next(true, true),
        Membership::Continue(MembershipStep::Promote { .. })
    ));
}

#[test]
fn all_wait_for_a_founder_that_is_not_finished() {
    let intent = Intent {
        distribution: Distribution::Kubeadm,
        manifests: Some(Digest("add-ons".into())),
        ..intent(1)
    };
    let mut facts = healthy(1);
    let founder = node_mut(&mut facts, "n1");
    let marks = markers_mut(founder);
    (marks.finished, marks.founded, marks.authority) = (false, true, true);
    let finish = [SideStep::Finish { node: name("n1") }];
    assert_eq!(
        controller_steps(&facts, &intent, NOW),
        finish,
        "no add-ons yet"
    );

    let mut replaced = intent.clone();
    replaced.operation = Some(ActiveOperation::Removal(Leaving {
        successor: Some(name("n2")),
        ..removal("n1")
    }));
    assert_eq!(controller_steps(&facts, &replaced, NOW), finish);

    facts.change = Some(Change {
        kind: ChangeKind::Join,
        node: name("n2"),
        peer_url: peer_url(2),
        since: NOW,
        started: true,
    });
    facts.troubles.push(Trouble {
        permanent: true,
        ..failure("n1", StepKind::Finish, 1)
    });
    let outcome = round::next(&facts, &intent, NOW).outcome;
    assert_eq!(outcome, Outcome::Stuck(vec![name("n1")]));
}
