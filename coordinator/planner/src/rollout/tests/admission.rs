//! Each operation takes a member down only with the consent of [`outage::blockers`].

use super::*;

/// The operations that are about to take n3 down, each with its outage and the step that would do it.
const OPERATIONS: [(Outage, StepKind, Edit); 6] = [
    (Outage::Update, StepKind::UpdateControlPlane, |_, d| {
        d.update.servers = names(&["n3"])
    }),
    (Outage::Update, StepKind::UpdateNode, |_, d| {
        (d.update.nodes, d.update.cordoned) = (names(&["n3"]), names(&["n3"]))
    }),
    (Outage::Kubelet, StepKind::UpdateNode, |_, d| {
        d.update.nodes = names(&["n3"])
    }),
    (
        Outage::Reboot {
            accept_downtime: false,
        },
        StepKind::Reboot,
        |_, d| d.operation = Some(reboot("n3", MaintenanceStage::Drained)),
    ),
    (Outage::Restart, StepKind::Renew, |_, d| {
        let since_unix = 100;
        let nodes = names(&["n3"]);
        d.operation = Some(ActiveOperation::Renewal(Renewal { since_unix, nodes }));
    }),
    (Outage::Removal, StepKind::StopServing, |_, d| {
        let drained = Removal {
            drained: true,
            ..removal("n3")
        };
        d.operation = Some(ActiveOperation::Removal(drained));
    }),
];

/// The decision of each operation after the `fault`, and what the one answer says against it.
fn decisions(fault: Edit) -> [(Decision, Vec<WaitReason>); 6] {
    OPERATIONS.map(|(outage, _, begin)| {
        let mut facts = healthy(3);
        let mut desired = kubeadm(3);
        let third = node_mut(&mut facts, "n3");
        third.boot_id = Observed::Known("boot".into());
        third.oldest_issue_unix = Observed::Known(Some(99));
        markers_mut(third).update_prepared = true;
        (desired.update.active, desired.update.begun) = (true, true);
        begin(&mut facts, &mut desired);
        fault(&mut facts, &mut desired);
        let cx = inputs(&facts, &desired, NOW);
        let blockers = outage::blockers(cx, &desired_node(3), outage, false);
        (decide(&facts, &desired, NOW), blockers)
    })
}

#[test]
fn each_operation_waits_for_exactly_what_the_one_answer_names() {
    // The digits say which of the operations wait.
    let faults: [(&str, Edit); 5] = [
        ("000000", |_, _| {}),
        ("111111", |f, _| {
            f.running.push(running("n2", StepKind::Renew))
        }),
        ("111110", |f, _| {
            node_mut(f, "n2").api_ready = Observed::Known(false)
        }),
        ("110101", |f, _| health_mut(f, 1).serving = false),
        ("111111", |f, _| {
            health_mut(f, 1).serving = false;
            node_mut(f, "n2").api_ready = Observed::Known(false);
        }),
    ];
    for (waiting, fault) in faults {
        let cases = decisions(fault).into_iter().zip(OPERATIONS);
        for (((decision, blockers), (outage, step, _)), waits) in cases.zip(waiting.chars()) {
            let expected = Vec::from_iter((waits == '0').then_some(step));
            assert_eq!(kinds(&decision.steps), expected, "{waiting} {outage:?}");
            assert_eq!(decision.waits, blockers, "{waiting} {outage:?}");
        }
    }
}

#[test]
fn each_operation_that_stops_the_leader_hands_the_leadership_over_first() {
    let leads = decisions(|facts, desired| {
        set_leader(facts, 3);
        desired.update.restarts_etcd = names(&["n3"]);
    });
    let transfers = |it: &Decision| kinds(&it.steps) == [StepKind::TransferLeadership; 3];
    let transfers = leads.map(|(decision, _)| transfers(&decision));
    assert_eq!(transfers, [true, true, false, true, false, true]);
}

#[test]
fn a_node_that_reboots_by_itself_during_its_drain_is_not_left_cordoned() {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    desired.operation = Some(reboot("n3", MaintenanceStage::Pending));
    let third = node_mut(&mut facts, "n3");
    third.boot_id = Observed::Known("next".into());
    (third.kubelet_healthy, third.node_ready) = (Observed::Known(true), Observed::Known(true));
    facts.running.push(running_via("n1", StepKind::Drain, "n3"));
    let waits = WaitReason::StepRunning(name("n3"));
    assert_blocked(decide(&facts, &desired, NOW), waits);
}
