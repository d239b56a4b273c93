//! The removal of etcd's leader.

use super::*;

/// Every voter holds its clients during the transfer, and the member stops only afterwards.
#[test]
fn leadership_is_transferred_first_while_all_voters_hold_their_clients() {
    for distribution in [Distribution::Etcd, Distribution::Kubeadm] {
        let (mut facts, mut desired) = cluster(distribution, &["n1", "n2"]);
        removal_mut(&mut desired).drained = true;
        set_leader(&mut facts, 3);
        health_mut(&mut facts, 1).applied += 1;
        let expected: Vec<Step> = ["n1", "n2", "n3"]
            .map(|node| Step::TransferLeadership {
                node: name(node),
                leader: 3,
                transferee: 2,
            })
            .into();
        assert_eq!(decide(&facts, &desired, NOW).steps, expected);
        // While one of the steps is running, the others are not repeated.
        facts.running = vec![running("n1", StepKind::TransferLeadership)].into();
        assert_eq!(steps(&facts, &desired), []);
        facts.running.clear();
        facts.failures = vec![StepFailure {
            retry_at: NOW.plus(1),
            ..failure("n3", StepKind::TransferLeadership, 1)
        }]
        .into();
        assert_eq!(steps(&facts, &desired), []);
        facts.failures.clear();
        // The old leader reports that the leadership has moved.
        set_leader(&mut facts, 1);
        assert_eq!(steps(&facts, &desired), [StepKind::StopServing]);
    }
}
