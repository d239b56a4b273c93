use super::*;
use crate::membership::{self, join};
use crate::model::*;
use crate::testing::*;

/// A node that has been silent for longer than an agent needs to reconnect to a restarted coordinator.
fn away() -> NodeFacts {
    NodeFacts {
        last_seen: Time(0),
        ..reconnecting_node()
    }
}

/// Three nodes, of which only the first is reachable.
fn first(node: NodeFacts, bootstrap_node: Option<&str>, may_hold: &[&str]) -> Facts {
    let nodes = [
        (name("n1"), node),
        (name("n2"), away()),
        (name("n3"), away()),
    ];
    Facts {
        nodes: nodes.into(),
        bootstrap_node: bootstrap_node.map(name),
        may_hold_data: names(may_hold),
        ..Facts::default()
    }
}

fn creates_cas(facts: &Facts) -> bool {
    let step = Step::CreateCa { node: name("n1") };
    controller_steps(facts, &desired(3)).contains(&step)
}

fn next(facts: &Facts) -> MembershipDecision {
    membership::next(facts, &desired(3), NOW)
}

/// The first node was reinstalled, and the coordinator was restored from a backup that predates the other joins.
#[test]
fn an_unreachable_node_that_may_hold_data_blocks_the_bootstrap() {
    let silent = |of: &str| WaitReason::MayHoldData(name(of));
    let lost = WaitReason::BootstrapDataLost(name("n1"));
    let unprepared = WaitReason::NotPrepared(name("n1"));
    // recorded bootstrap node, possible data holders, whether the CAs are created, expected waits
    for (bootstrap_node, may_hold, forms, waits) in [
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
        // It had bootstrapped before the backup, so others may have joined although it is empty now.
        (Some("n1"), vec!["n1"], false, vec![lost.clone()]),
        (
            Some("n1"),
            vec!["n1", "n2"],
            false,
            vec![lost, silent("n2")],
        ),
        // The node is no longer in the cluster file.
        (None, vec!["n4"], false, vec![silent("n4")]),
        // No node is reported while a connected one may hold the cluster.
        (None, vec!["n1", "n2"], false, vec![]),
    ] {
        let facts = first(installed_node(), bootstrap_node, &may_hold);
        let case = format!("{bootstrap_node:?} {may_hold:?}");
        assert_eq!(creates_cas(&facts), forms, "{case}");
        assert_eq!(next(&facts), MembershipDecision::Wait(waits), "{case}");
    }
}

#[test]
fn the_node_with_the_cas_bootstraps_although_others_are_silent() {
    let mut node = prepared_node();
    let markers = markers_mut(&mut node);
    (markers.prepared, markers.ca) = (false, true);
    let unnamed = first(node.clone(), None, &["n2", "n3"]);
    assert!(creates_cas(&unnamed), "it is recorded");
    let decision = next(&first(node, Some("n1"), &["n2", "n3"]));
    let expected = MembershipStep::Bootstrap { node: name("n1") };
    assert!(
        matches!(&decision, MembershipDecision::Begin(_, step) if *step == expected),
        "{decision:?}"
    );
}

#[test]
fn only_a_report_shows_that_a_node_holds_no_data() {
    let runs = |running| NodeFacts {
        etcd_running: running,
        ..prepared_node()
    };
    for (what, node, nothing) in [
        ("an empty machine", fresh_node(), true),
        ("certificates only", prepared_node(), true),
        ("the bootstrap node", member_node(true), false),
        ("a joined node", member_node(false), false),
        ("a joining node", runs(Observed::Known(true)), false),
        ("not reported yet", runs(Observed::Unknown), false),
        ("silent", away(), false),
    ] {
        assert_eq!(holds_no_data(&node), nothing, "{what}");
    }
    let mut stopped = member_node(false);
    stopped.etcd_running = Observed::Known(false);
    assert!(!holds_no_data(&stopped), "its etcd is down");
}

/// The backup was taken during the bootstrap.
#[test]
fn a_lost_bootstrap_node_holds_the_lock_until_others_are_seen_to_have_joined() {
    let mut facts = first(away(), Some("n1"), &[]);
    facts.membership_lock = Some(lock(ChangeKind::Bootstrap, 1));
    let waits = MembershipDecision::Wait(vec![WaitReason::MayHoldData(name("n1"))]);
    assert_eq!(next(&facts), waits);
    facts.formation = Formation::Formed;
    assert_eq!(next(&facts), MembershipDecision::Complete(name("n1")));
}

/// A power failure interrupted the bootstrap and outlasted its order. etcd started again by itself.
#[test]
fn an_interrupted_bootstrap_is_repeated_although_etcd_serves() {
    let mut facts = healthy(1);
    facts.membership_lock = Some(lock(ChangeKind::Bootstrap, 1));
    let next = |facts: &Facts| membership::next(facts, &desired(1), NOW);
    assert_eq!(next(&facts), MembershipDecision::Complete(name("n1")));
    let node = node_mut(&mut facts, "n1");
    let markers = markers_mut(node);
    (markers.bootstrapped, markers.finished) = (false, false);
    let again = MembershipStep::Bootstrap { node: name("n1") };
    assert_eq!(next(&facts), MembershipDecision::Continue(again));
    node_mut(&mut facts, "n1").markers = Observed::Unknown;
    assert_waits(next(&facts));
}

#[test]
fn a_second_control_plane_is_promoted_only_when_the_first_has_finished() {
    let desired = kubeadm(2);
    let change = lock(ChangeKind::Join, 2);
    let next = |started: bool, finished: bool| {
        let mut facts = Facts::default();
        facts.etcd.list = MemberList::Known(vec![voter(1), learner(2, started)]);
        let markers = Observed::Known(Markers {
            finished,
            ..Markers::default()
        });
        facts.nodes.insert(name("n1"), prepared_node());
        node_mut(&mut facts, "n1").markers = markers;
        facts.nodes.insert(name("n2"), prepared_node());
        join::resume(inputs(&facts, &desired, NOW), &change)
    };
    let step = continued(next(false, false));
    assert!(matches!(step, MembershipStep::Start { .. }));
    assert_eq!(
        next(true, false),
        MembershipDecision::Wait(vec![WaitReason::ApiNotReady(name("n1"))])
    );
    let step = continued(next(true, true));
    assert!(matches!(step, MembershipStep::Promote { .. }));
}

#[test]
fn everything_waits_for_an_unfinished_bootstrap() {
    let mut desired = kubeadm(1);
    desired.manifests = Some(Digest("add-ons".into()));
    let mut facts = healthy(1);
    let markers = markers_mut(node_mut(&mut facts, "n1"));
    (markers.finished, markers.bootstrapped, markers.ca) = (false, true, true);
    let finish = [Step::Finish { node: name("n1") }];
    let steps = controller_steps(&facts, &desired);
    assert_eq!(steps, finish, "no add-ons yet");

    let mut replaced = desired.clone();
    replaced.operation = Some(ActiveOperation::Removal(Removal {
        replacement: Some(name("n2")),
        ..removal("n1")
    }));
    assert_eq!(controller_steps(&facts, &replaced), finish);

    facts.membership_lock = Some(started_join(2, NOW));
    facts.failures.push(StepFailure {
        permanent: true,
        ..failure("n1", StepKind::Finish, 1)
    });
    assert_eq!(outcome(&facts, &desired), stuck_on("n1"));
}
