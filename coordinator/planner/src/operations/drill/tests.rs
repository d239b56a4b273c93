use super::*;
use crate::model::*;
use crate::round;
use crate::testing::*;

fn drill(part: Part, node: &str) -> Drill {
    Drill {
        part,
        node: name(node),
        pod: String::new(),
        observer: name("n3"),
        seconds: 30,
        accept_downtime: false,
        since: NOW,
        answered: false,
        returned: false,
        measured: false,
    }
}

/// Three members behind two load balancers, reached by a name.
fn cluster() -> (Facts, Intent) {
    let (mut facts, mut intent) = (healthy(3), intent(3));
    intent.balancing = Balancing::Managed;
    intent.endpoint.address = Address {
        host: "api.example".into(),
        port: 2379,
    };
    for n in [7, 8] {
        let balancer = NodeIntent {
            member: false,
            balancer: true,
            ..node_intent(n)
        };
        let mut known = prepared_node();
        known.balancer = Observed::Known(BalancerFacts {
            running: true,
            up: [name("n1")].into(),
            ..BalancerFacts::default()
        });
        facts.nodes.insert(balancer.name.clone(), known);
        intent.nodes.push(balancer);
    }
    (facts, intent)
}

type Edit = fn(&mut Facts, &mut Intent);

/// One row a rule: what is different, the drill, and what speaks against it.
#[test]
fn what_speaks_against_a_drill() {
    use Part::{ControlPlane, LoadBalancer, Node, Pod};
    let dead: Edit = |f, _| health_mut(f, 1).serving = false;
    let own: Edit = |_, i| i.endpoint.address.host = "10.0.0.7".into();
    let lone: Edit = |f, _| {
        let other = node_mut(f, "n8");
        other.balancer = Observed::Known(BalancerFacts::default());
    };
    let first: Edit = |_, i| {
        i.balancing = Balancing::None;
        i.endpoint.address.host = "10.0.0.1".into();
    };
    let down = |n: &str, healthy| WaitingOn::DownCostsQuorum {
        node: name(n),
        voters: 3,
        healthy,
        needed: 2,
    };
    let away = WaitingOn::Offline(name("n1"));
    let silent = WaitingOn::MemberNotServing { name: "n2".into() };
    let table: Vec<(Edit, Part, &str, Vec<WaitingOn>)> = vec![
        (|_, _| {}, ControlPlane, "n1", vec![]),
        (|_, _| {}, LoadBalancer, "n7", vec![]),
        (|_, _| {}, Node, "n1", vec![]),
        // With one of three down already.
        (
            dead,
            ControlPlane,
            "n1",
            vec![down("n1", 1), silent.clone()],
        ),
        (dead, Node, "n1", vec![down("n1", 1), silent.clone()]),
        // The one that is down costs no quorum; the cluster is not well all the same.
        (dead, ControlPlane, "n2", vec![silent.clone()]),
        (dead, LoadBalancer, "n7", vec![silent.clone()]),
        (dead, Pod, "n3", vec![silent]),
        (
            |f, _| f.etcd.list = MemberList::Unknown,
            ControlPlane,
            "n1",
            vec![WaitingOn::MemberListUnknown],
        ),
        (
            |f, _| node_mut(f, "n1").connected = false,
            ControlPlane,
            "n1",
            vec![away],
        ),
        (
            |f, _| health_mut(f, 2).alarms = vec!["NOSPACE".into()],
            ControlPlane,
            "n1",
            vec![WaitingOn::Alarm {
                alarm: "NOSPACE on n3".into(),
            }],
        ),
        (
            own,
            LoadBalancer,
            "n7",
            vec![WaitingOn::EndpointIs(name("n7"))],
        ),
        (own, Node, "n7", vec![WaitingOn::EndpointIs(name("n7"))]),
        (own, LoadBalancer, "n8", vec![]),
        (own, ControlPlane, "n1", vec![]),
        (
            lone,
            LoadBalancer,
            "n7",
            vec![WaitingOn::LastBalancer(name("n7"))],
        ),
        // Without a load balancer the first control plane is the endpoint.
        (
            first,
            ControlPlane,
            "n1",
            vec![WaitingOn::EndpointIs(name("n1"))],
        ),
        (first, ControlPlane, "n2", vec![]),
        (
            |_, i| i.nodes.retain(|it| it.name != name("n1")),
            Node,
            "n1",
            vec![WaitingOn::NodeLost(name("n1"))],
        ),
    ];
    for (row, (change, part, node, expected)) in table.into_iter().enumerate() {
        let (mut facts, mut intent) = cluster();
        change(&mut facts, &mut intent);
        let drill = drill(part, node);
        let found = against(&facts, &intent, &drill);
        assert_eq!(found, expected, "row {row}: {part:?} of {node}");
        // The operator's word lifts what costs only time, and nothing else.
        let accepted = Drill {
            accept_downtime: true,
            ..drill
        };
        let lifted =
            |it: &WaitingOn| matches!(it, WaitingOn::EndpointIs(_) | WaitingOn::LastBalancer(_));
        let left: Vec<WaitingOn> = expected.into_iter().filter(|it| !lifted(it)).collect();
        assert_eq!(against(&facts, &intent, &accepted), left, "row {row}");
    }
}

#[test]
fn a_single_voter_is_never_taken_down() {
    let (facts, intent) = (healthy(1), intent(1));
    let drill = Drill {
        observer: name("n1"),
        accept_downtime: true,
        ..drill(Part::ControlPlane, "n1")
    };
    let costs = WaitingOn::DownCostsQuorum {
        node: name("n1"),
        voters: 1,
        healthy: 0,
        needed: 1,
    };
    assert_eq!(against(&facts, &intent, &drill), [costs]);
}

#[test]
fn the_leader_goes_and_a_follower_measures() {
    let (mut facts, intent) = cluster();
    for n in 0..3 {
        health_mut(&mut facts, n).leader = 2;
    }
    let leader = hardest(&facts, &intent);
    assert_eq!(leader, Some(name("n2")));
    assert_eq!(observer(&facts, &intent, leader.as_ref()), Some(name("n1")));
    // Of those that stay, the one that does not lead.
    let of_first = observer(&facts, &intent, Some(&name("n1")));
    assert_eq!(of_first, Some(name("n3")));
}

/// What is done next, by what is done and what runs.
#[test]
fn in_order_and_once() {
    let measure = SideStep::Measure {
        node: name("n1"),
        via: name("n3"),
    };
    let take = SideStep::TakeDown { node: name("n1") };
    let run = |kind| Running {
        on: name("n3"),
        kind,
        subject: name("n1"),
    };
    let failed = |kind| Trouble {
        subject: name("n1"),
        kind,
        attempts: 1,
        last_error: String::new(),
        retry_at: NOW,
        permanent: false,
    };
    let (m, t) = (StepKind::Measure, StepKind::TakeDown);
    type Row<'a> = (
        &'a [StepKind],
        &'a [StepKind],
        [bool; 3],
        Option<&'a SideStep>,
        bool,
    );
    // running, failed; answered, returned, measured; the step, and whether it is over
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
    for (row, (running, troubles, [answered, returned, measured], step, over)) in
        table.into_iter().enumerate()
    {
        let (mut facts, mut intent) = cluster();
        running.iter().for_each(|it| facts.running.push(run(*it)));
        facts.troubles = troubles.iter().map(|it| failed(*it)).collect();
        let drill = Drill {
            answered,
            returned,
            measured,
            ..drill(Part::ControlPlane, "n1")
        };
        intent.operation = Some(ActiveOperation::Drill(drill));
        let round = round::next(&facts, &intent, NOW);
        assert_eq!(
            round.side,
            step.cloned().into_iter().collect::<Vec<_>>(),
            "row {row}"
        );
        assert_eq!(round.operation.is_complete(), over, "row {row}");
    }
}

/// Whatever has changed since the operator looked holds it back; what never begins ends.
#[test]
fn looks_again_before_anything_goes_down() {
    let (mut facts, mut intent) = cluster();
    health_mut(&mut facts, 1).serving = false;
    let mut drill = drill(Part::ControlPlane, "n1");
    for (at, over) in [(NOW, false), (NOW.plus(START_DEADLINE_MS), true)] {
        let decision = drill.next(context(&facts, &intent, at));
        assert!(decision.steps.is_empty(), "{decision:?}");
        assert_eq!(decision.is_complete(), over);
    }
    drill.answered = true;
    facts
        .running
        .push(running_via("n3", StepKind::Measure, "n1"));
    let held = drill.next(context(&facts, &intent, NOW));
    assert!(held.steps.is_empty() && !held.is_complete(), "{held:?}");

    // Storage is asked before a whole node goes, and its no holds.
    let (facts, _) = cluster();
    intent.storage = true;
    let node = Drill {
        part: Part::Node,
        ..drill.clone()
    };
    let asked = node.next(context(&facts, &intent, NOW));
    let kinds: Vec<StepKind> = asked.steps.iter().map(SideStep::kind).collect();
    assert_eq!(kinds, [StepKind::CheckStorage]);
}
