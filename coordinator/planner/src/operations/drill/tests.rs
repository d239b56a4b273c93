use super::*;
use crate::model::*;
use crate::round;
use crate::testing::*;

fn drill(part: DrillTarget, node: &str) -> Drill {
    Drill {
        part,
        node: name(node),
        observer: name("n3"),
        seconds: 30,
        since: NOW,
        ..Drill::default()
    }
}

/// Three members behind two load balancers, with a DNS name as the endpoint.
fn cluster() -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    let mut desired = desired(3);
    desired.balancing = Balancing::Managed;
    desired.endpoint.address = address("api.example", 2379);
    for n in [7, 8] {
        let mut known = prepared_node();
        known.balancer = haproxy(&["n1", "n2", "n3"], &["n1"]);
        add_node(&mut facts, &mut desired, balancer(n), known);
    }
    (facts, desired)
}

/// Each row has a change to the cluster, the drill, and the expected blockers.
#[test]
fn each_rule_blocks_a_drill() {
    use DrillTarget::{ControlPlane, LoadBalancer, Network, Node, Pod};
    use WaitReason::{LastBalancer, MemberListUnknown, NodeIsEndpoint, NodeLost, Offline};
    let dead: Edit = |f, _| health_mut(f, 1).serving = false;
    let own: Edit = |_, i| i.endpoint.address.host = "10.0.0.7".into();
    let lone: Edit = |f, _| known_mut(&mut node_mut(f, "n8").balancer).running = false;
    let first: Edit = |_, i| {
        i.balancing = Balancing::None;
        i.endpoint.address.host = "10.0.0.1".into();
    };
    let down = |n: &str, healthy| WaitReason::DownCostsQuorum {
        node: name(n),
        voters: 3,
        healthy,
        needed: 2,
    };
    let silent = || WaitReason::MemberNotServing { name: "n2".into() };
    let endpoint = |node| NodeIsEndpoint(name(node));
    let unlisted: Edit = |f, _| f.etcd.list = MemberList::Unknown;
    let away: Edit = |f, _| disconnect(f, "n1");
    let full: Edit = |f, _| health_mut(f, 2).alarms = vec!["NOSPACE".into()];
    let alarm = WaitReason::Alarm {
        kind: "NOSPACE".into(),
        name: "n3".into(),
    };
    let dropped: Edit = |_, i| i.nodes.retain(|it| it.name != name("n1"));
    let lacking: Edit = |f, _| known_mut(&mut node_mut(f, "n8").balancer).members = names(&["n1"]);
    let changing: Edit = |f, _| f.running = vec![running("n8", StepKind::ConfigureBalancer)].into();
    let outdated = || WaitReason::BalancerOutdated(name("n8"));
    let table: Vec<(Edit, DrillTarget, &str, Vec<WaitReason>)> = vec![
        (|_, _| {}, ControlPlane, "n1", vec![]),
        (|_, _| {}, LoadBalancer, "n7", vec![]),
        (|_, _| {}, Node, "n1", vec![]),
        // One of the three members is already down.
        (dead, ControlPlane, "n1", vec![down("n1", 1), silent()]),
        (dead, Node, "n1", vec![down("n1", 1), silent()]),
        (dead, Network, "n1", vec![down("n1", 1), silent()]),
        // Taking down the failed member costs no quorum, but the cluster is still unhealthy.
        (dead, ControlPlane, "n2", vec![silent()]),
        (dead, LoadBalancer, "n7", vec![silent()]),
        (dead, Pod, "n3", vec![silent()]),
        (unlisted, ControlPlane, "n1", vec![MemberListUnknown]),
        (away, ControlPlane, "n1", vec![Offline(name("n1"))]),
        (full, ControlPlane, "n1", vec![alarm]),
        (lacking, ControlPlane, "n1", vec![outdated()]),
        (changing, ControlPlane, "n1", vec![outdated()]),
        (own, LoadBalancer, "n7", vec![endpoint("n7")]),
        (own, Node, "n7", vec![endpoint("n7")]),
        (own, Network, "n7", vec![endpoint("n7")]),
        (own, LoadBalancer, "n8", vec![]),
        (own, ControlPlane, "n1", vec![]),
        (lone, LoadBalancer, "n7", vec![LastBalancer(name("n7"))]),
        // Without a load balancer the first control plane is the endpoint.
        (first, ControlPlane, "n1", vec![endpoint("n1")]),
        (first, ControlPlane, "n2", vec![]),
        (dropped, Node, "n1", vec![NodeLost(name("n1"))]),
    ];
    for (row, (change, part, node, expected)) in table.into_iter().enumerate() {
        let (mut facts, mut desired) = cluster();
        change(&mut facts, &mut desired);
        let drill = drill(part, node);
        let found = blockers(&facts, &desired, &drill);
        assert_eq!(found, expected, "row {row}: {part:?} of {node}");
        // Accepting downtime overrides the availability checks and no others.
        let accepted = Drill {
            accept_downtime: true,
            ..drill
        };
        let lifted = |it: &WaitReason| matches!(it, NodeIsEndpoint(_) | LastBalancer(_));
        let left: Vec<WaitReason> = expected.into_iter().filter(|it| !lifted(it)).collect();
        assert_eq!(blockers(&facts, &desired, &accepted), left, "row {row}");
    }
}

#[test]
fn a_virtual_ip_needs_a_load_balancer_that_stands_by() {
    use VirtualIpState::{Holder, Off, Standby};
    let last = || vec![WaitReason::LastBalancer(name("n8"))];
    for (other, expected) in [(Standby, vec![]), (Off, last())] {
        let (mut facts, mut desired) = cluster();
        desired.virtual_ip = Some("10.0.0.100".into());
        desired.endpoint.address.host = "10.0.0.100".into();
        for (node, virtual_ip) in [("n7", other), ("n8", Holder)] {
            known_mut(&mut node_mut(&mut facts, node).balancer).virtual_ip = virtual_ip;
        }
        assert_eq!(virtual_ip_holder(&facts, &desired), Some(name("n8")));
        for part in [DrillTarget::LoadBalancer, DrillTarget::Network] {
            assert_eq!(blockers(&facts, &desired, &drill(part, "n8")), expected);
        }
    }
}

/// The coordinator loses the node that is cut off, or all others if it runs there.
#[test]
fn a_network_drill_outlasts_lost_sessions() {
    for lost in [&["n1"][..], &["n2", "n3"]] {
        let (mut facts, mut desired) = cluster();
        lost.iter().for_each(|it| disconnect(&mut facts, it));
        for (via, kind) in [("n3", StepKind::Measure), ("n1", StepKind::TakeDown)] {
            facts.running.push(running_via(via, kind, "n1"));
        }
        desired.operation = Some(ActiveOperation::Drill(Drill {
            answered: true,
            ..drill(DrillTarget::Network, "n1")
        }));
        let round = round::next(&facts, &desired, NOW.plus(120_000));
        assert!(round.steps.is_empty() && !round.operation.is_complete());
        assert_eq!(round.outcome, Outcome::Working);
    }
}

#[test]
fn a_single_voter_is_never_taken_down() {
    let facts = healthy(1);
    let desired = desired(1);
    let drill = Drill {
        observer: name("n1"),
        accept_downtime: true,
        ..drill(DrillTarget::ControlPlane, "n1")
    };
    let costs = WaitReason::DownCostsQuorum {
        node: name("n1"),
        voters: 1,
        healthy: 0,
        needed: 1,
    };
    assert_eq!(blockers(&facts, &desired, &drill), [costs]);
}

#[test]
fn the_leader_is_taken_down_and_a_follower_measures() {
    let (mut facts, desired) = cluster();
    set_leader(&mut facts, 2);
    let leader = default_target(&facts, &desired);
    assert_eq!(leader, Some(name("n2")));
    assert_eq!(
        observer(&facts, &desired, leader.as_ref()),
        Some(name("n1"))
    );
    // A follower is preferred.
    let of_first = observer(&facts, &desired, Some(&name("n1")));
    assert_eq!(of_first, Some(name("n3")));
}

#[test]
fn steps_run_in_order_and_only_once() {
    let measure = Step::Measure {
        node: name("n1"),
        via: name("n3"),
    };
    let take = Step::TakeDown { node: name("n1") };
    let run = |kind| running_via("n3", kind, "n1");
    let failed = |kind| failure("n1", kind, 1);
    let m = StepKind::Measure;
    let t = StepKind::TakeDown;
    type Row<'a> = (
        &'a [StepKind],
        &'a [StepKind],
        [bool; 3],
        Option<&'a Step>,
        bool,
    );
    // running steps, failed steps, [answered, returned, measured], the expected step, whether the drill is complete
    let table: [Row<'_>; 11] = [
        (&[], &[], [false; 3], Some(&measure), false),
        (&[m], &[], [false; 3], None, false),
        (&[m], &[], [true, false, false], Some(&take), false),
        (&[m, t], &[], [true, false, false], None, false),
        (&[m], &[], [true, true, false], None, false),
        (&[t], &[], [true, false, true], None, false),
        (&[], &[], [true, true, true], None, true),
        (&[], &[m], [false; 3], None, true),
        (&[t], &[m], [true, false, false], None, false),
        (&[m], &[t], [true, false, false], None, false),
        (&[], &[t], [true, false, true], None, true),
    ];
    for (row, (running, failures, [answered, returned, measured], step, over)) in
        table.into_iter().enumerate()
    {
        let (mut facts, mut desired) = cluster();
        running.iter().for_each(|it| facts.running.push(run(*it)));
        facts.failures = failures.iter().map(|it| failed(*it)).collect();
        let drill = Drill {
            answered,
            returned,
            measured,
            ..drill(DrillTarget::ControlPlane, "n1")
        };
        desired.operation = Some(ActiveOperation::Drill(drill));
        let round = round::next(&facts, &desired, NOW);
        assert_eq!(round.steps, Vec::from_iter(step.cloned()), "row {row}");
        assert_eq!(round.operation.is_complete(), over, "row {row}");
    }
}

/// A change since the request blocks the drill, and a drill that cannot start ends.
#[test]
fn preconditions_are_checked_again_before_the_takedown() {
    let (mut facts, mut desired) = cluster();
    health_mut(&mut facts, 1).serving = false;
    let mut drill = drill(DrillTarget::ControlPlane, "n1");
    for (at, over) in [(NOW, false), (NOW.plus(START_DEADLINE_MS), true)] {
        let decision = drill.next(inputs(&facts, &desired, at));
        assert!(decision.steps.is_empty(), "{decision:?}");
        assert_eq!(decision.is_complete(), over);
    }
    drill.answered = true;
    facts
        .running
        .push(running_via("n3", StepKind::Measure, "n1"));
    let held = drill.next(inputs(&facts, &desired, NOW));
    assert!(held.steps.is_empty() && !held.is_complete(), "{held:?}");

    // The storage check runs before a whole node is taken down.
    let (facts, _) = cluster();
    desired.storage = true;
    let node = Drill {
        part: DrillTarget::Node,
        ..drill.clone()
    };
    let asked = node.next(inputs(&facts, &desired, NOW));
    let kinds = kinds(&asked.steps);
    assert_eq!(kinds, [StepKind::CheckStorage]);
}
