//! The storage check precedes each step that takes the node down, unless the operator overrides it.

use super::*;

fn next_action(facts: &Facts, desired: &DesiredState) -> (Vec<StepKind>, bool) {
    let decision = decide(facts, desired, NOW);
    let kinds = kinds(&decision.steps);
    (kinds, decision.membership.is_some())
}

/// Turns the storage check on, and asserts that it then precedes the action.
#[track_caller]
fn assert_checked_first(facts: &Facts, desired: &mut DesiredState, action: &(Vec<StepKind>, bool)) {
    assert_eq!(&next_action(facts, desired), action);
    desired.storage = true;
    let asks = (vec![StepKind::CheckStorage], false);
    assert_eq!(next_action(facts, desired), asks, "before {action:?}");
}

#[test]
fn the_check_precedes_the_leadership_transfer_and_the_member_removal() {
    let (mut leads, mut desired) = cluster(Distribution::Etcd, &["n1", "n2"]);
    removal_mut(&mut desired).drained = true;
    set_leader(&mut leads, 3);
    let (mut down, mut stopped) = cluster(Distribution::Kubeadm, &["n1", "n2"]);
    removal_mut(&mut stopped).drained = true;
    removal_mut(&mut stopped).stopped = true;
    node_mut(&mut down, "n3").api_ready = Observed::Known(false);
    let transfers = (vec![StepKind::TransferLeadership; 3], false);
    for (facts, desired, proceeds) in [
        (&leads, &mut desired, transfers),
        (&down, &mut stopped, (vec![], true)),
    ] {
        assert_checked_first(facts, desired, &proceeds);
        removal_mut(desired).without_storage = true;
        assert_eq!(next_action(facts, desired), proceeds);
    }
}

/// No earlier step of a dead worker's removal runs the check. The same applies to a purge.
#[test]
fn the_check_precedes_the_deletion_of_a_dead_worker() {
    let (mut facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    add_node(&mut facts, &mut desired, worker(5), prepared_node());
    disconnect(&mut facts, "n5");
    desired.operation = Some(ActiveOperation::Removal(removal("n5")));
    removal_mut(&mut desired).dead = true;
    let proceeds = (vec![StepKind::DeleteNode], false);
    assert_checked_first(&facts, &mut desired, &proceeds);
    // For a live worker the check ran before the reset.
    removal_mut(&mut desired).reset = true;
    assert_eq!(next_action(&facts, &desired), proceeds);
}

#[test]
fn the_data_is_waited_for_only_if_it_has_somewhere_to_go() {
    let (facts, mut desired) = cluster(Distribution::Kubeadm, &["n1", "n2", "n3"]);
    desired.nodes.push(worker(5));
    for (dead, replacement, expected) in [
        (false, None, StoragePurpose::Evacuate),
        (false, Some("n2"), StoragePurpose::Evacuate),
        (false, Some("n5"), StoragePurpose::Remove),
        (false, Some("n3"), StoragePurpose::Remove),
        (true, None, StoragePurpose::Remove),
    ] {
        let removal = Removal {
            dead,
            replacement: replacement.map(name),
            ..removal("n3")
        };
        assert_eq!(
            removal.storage_purpose(inputs(&facts, &desired, NOW)),
            expected,
            "{replacement:?}"
        );
    }
}
