//! Rotations of a Kubernetes cluster over predicted facts, and what must hold in every round.
// A test that matches one variant fails on all others, new ones too.
#![allow(clippy::wildcard_enum_match_arm)]

mod missing_parts;
mod proxies;
mod unreachable;

use super::*;
use crate::model::*;
use crate::testing::*;
use crate::{predict, round};

/// From the first control plane's address to an external load balancer.
fn rotation(stage: Stage) -> Rotation {
    crate::testing::rotation(address("10.0.0.1"), address("lb"), stage)
}

fn address(host: &str) -> Address {
    crate::testing::address(host, 6443)
}

fn rotation_mut(intent: &mut Intent) -> &mut Rotation {
    let Some(ActiveOperation::Rotation(rotation)) = &mut intent.operation else {
        panic!("no rotation is active");
    };
    rotation
}

/// Three control planes and workers from n4 on, all at the first one's address; the rotation has just begun.
fn cluster(workers: usize) -> (Facts, Intent) {
    let (mut facts, mut intent) = (healthy(3), intent(3));
    intent.distribution = Distribution::Kubeadm;
    intent.nodes.extend((4..4 + workers).map(worker));
    intent.endpoint.address = address("10.0.0.1");
    intent.operation = Some(ActiveOperation::Rotation(rotation(Stage::Accept)));
    for n in 4..4 + workers {
        let mut node = fresh_node();
        node.marks = Observed::Known(Marks {
            worker: true,
            ..Marks::default()
        });
        facts.nodes.insert(name(&format!("n{n}")), node);
    }
    let old = address("10.0.0.1").to_string();
    for (name, node) in &mut facts.nodes {
        let n: usize = name.0[1..].parse().unwrap();
        let member = n <= 3;
        node.endpoint = Observed::Known(EndpointFacts {
            serving: member.then(|| ServingFacts {
                names: ["10.0.0.1".to_owned(), format!("10.0.0.{n}")].into(),
                fingerprint: format!("f{n}"),
            }),
            carriers: vec![CarrierFacts {
                place: "kubelet.conf".into(),
                value: old.clone(),
                follows: true,
            }],
        });
    }
    facts.objects = Observed::Known(ObjectFacts {
        kubeadm: old.clone(),
        names: ["10.0.0.1".to_owned()].into(),
        info: old.clone(),
        info_signed: true,
        proxy: old,
        proxies: facts
            .nodes
            .keys()
            .map(|node| (node.clone(), String::new()))
            .collect(),
        serving_requests: BTreeSet::new(),
    });
    (facts, intent)
}

#[test]
fn accept_prove_switch_drop_in_this_order() {
    let (facts, intent) = cluster(12);
    let stages = predict::unroll_rotation(&facts, &intent, NOW);
    let found: Vec<(StepKind, usize)> = stages
        .iter()
        .map(|stage| (stage.side[0].kind(), stage.side.len()))
        .collect();
    let expected = [
        (StepKind::SetNames, 1),
        (StepKind::SetNames, 1),
        (StepKind::SetNames, 1),
        (StepKind::Probe, 15),
        (StepKind::SetObjects, 1),
        (StepKind::SetCarriers, 1),
        (StepKind::SetCarriers, 1),
        (StepKind::SetCarriers, 1),
        (StepKind::SetCarriers, 10),
        (StepKind::SetCarriers, 2),
        (StepKind::RestartProxies, 1),
        (StepKind::RestartProxies, 1),
        // The first master keeps its own name. The objects lose it beside the first of the others.
        (StepKind::SetNames, 2),
        (StepKind::SetNames, 1),
    ];
    assert_eq!(found, expected);
}

#[test]
fn one_member_at_a_time_and_only_while_the_others_serve() {
    let (mut facts, intent) = cluster(0);
    assert_eq!(
        next(&facts, &intent, NOW).steps,
        vec![SideStep::SetNames { node: name("n1") }]
    );
    facts.running = vec![running("n2", StepKind::SetNames)].into();
    let decision = next(&facts, &intent, NOW);
    assert_eq!(
        (decision.steps, decision.waits),
        (vec![], vec![WaitingOn::OneAtATime(name("n2"))])
    );
    facts.running.clear();
    node_mut(&mut facts, "n3").api_ready = Observed::Known(false);
    let decision = next(&facts, &intent, NOW);
    assert_eq!(
        (decision.steps, decision.waits),
        (vec![], vec![WaitingOn::ApiNotReady(name("n3"))])
    );
}

/// Turned round in the first stage, while a member is still getting the new name.
#[test]
fn what_was_begun_before_a_rollback_is_undone() {
    let (mut facts, mut intent) = cluster(0);
    let rotation = rotation_mut(&mut intent);
    *rotation = rotation.reversed().unwrap();
    assert_eq!(
        (rotation.stage, &rotation.target),
        (Stage::Drop, &address("10.0.0.1"))
    );
    assert_eq!(
        next(&facts, &intent, NOW).advance,
        Some(Advance::To(Stage::Retire))
    );
    facts.running = vec![running("n1", StepKind::SetNames)].into();
    assert_eq!(next(&facts, &intent, NOW).advance, None);
    facts.running.clear();
    let node = node_mut(&mut facts, "n1");
    if let Observed::Known(known) = &mut node.endpoint {
        known.serving.as_mut().unwrap().names.insert("lb".into());
    }
    assert_eq!(
        next(&facts, &intent, NOW).steps,
        vec![SideStep::SetNames { node: name("n1") }]
    );
}

#[test]
fn unknown_is_waited_for() {
    let (mut facts, mut intent) = cluster(1);
    node_mut(&mut facts, "n2").endpoint = Observed::Unknown;
    let decision = next(&facts, &intent, NOW);
    assert_eq!(decision.advance, None);
    assert!(
        decision
            .waits
            .contains(&WaitingOn::StateUnknown(name("n2")))
            || !decision.steps.is_empty()
    );
    let (mut facts, _) = cluster(1);
    intent.endpoint.address = address("lb");
    intent.operation = Some(ActiveOperation::Rotation(rotation(Stage::Switch)));
    for n in 1..=3 {
        let node = node_mut(&mut facts, &format!("n{n}"));
        if let Observed::Known(known) = &mut node.endpoint {
            known.serving.as_mut().unwrap().names.insert("lb".into());
        }
    }
    facts.objects = Observed::Unknown;
    let decision = next(&facts, &intent, NOW);
    assert_eq!(
        (decision.steps, decision.waits),
        (vec![], vec![WaitingOn::ObjectsUnknown])
    );
}

#[test]
fn a_member_that_is_silent_is_looked_at_again_and_one_that_is_down_is_prepared() {
    let (mut facts, intent) = cluster(0);
    let node = node_mut(&mut facts, "n1");
    if let Observed::Known(known) = &mut node.endpoint {
        known.serving = None;
    }
    let decision = next(&facts, &intent, NOW);
    assert!(
        decision
            .waits
            .contains(&WaitingOn::StateUnknown(name("n1")))
    );
    let of_n1 = vec![SideStep::SetNames { node: name("n1") }];
    assert_ne!(decision.steps, of_n1);
    node_mut(&mut facts, "n1").api_ready = Observed::Known(false);
    assert_eq!(next(&facts, &intent, NOW).steps, of_n1);
}

/// At the soak, with everybody in line.
fn soaking() -> (Facts, Intent) {
    let (mut facts, mut intent) = cluster(2);
    let new = address("lb").to_string();
    intent.endpoint.address = address("lb");
    intent.operation = Some(ActiveOperation::Rotation(rotation(Stage::Soak)));
    for node in facts.nodes.values_mut() {
        if let Observed::Known(known) = &mut node.endpoint {
            known.carriers[0].value = new.clone();
            if let Some(serving) = &mut known.serving {
                serving.names.insert("lb".into());
            }
        }
    }
    if let Observed::Known(objects) = &mut facts.objects {
        (objects.kubeadm, objects.info, objects.proxy) = (new.clone(), new.clone(), new.clone());
        objects.names.insert("lb".into());
        objects
            .proxies
            .values_mut()
            .for_each(|it| *it = new.clone());
    }
    facts.quiet_since = Some(Time(NOW.0 - SOAK_MS));
    (facts, intent)
}

#[test]
fn the_drop_waits_for_quiet_and_for_the_absent() {
    let (facts, intent) = soaking();
    let drop = Some(Advance::To(Stage::Drop));
    assert_eq!(next(&facts, &intent, NOW).advance, drop);

    let mut early = facts.clone();
    early.quiet_since = Some(Time(NOW.0 - SOAK_MS + 1));
    let decision = next(&early, &intent, NOW);
    assert_eq!(
        (decision.advance, decision.waits),
        (None, vec![WaitingOn::Soaking { remaining_ms: 1 }])
    );

    let mut dialed = facts.clone();
    (dialed.quiet_since, dialed.dialers) = (None, vec!["n4".into()]);
    assert_eq!(next(&dialed, &intent, NOW).advance, None);

    let mut away = facts.clone();
    node_mut(&mut away, "n4").connected = false;
    let decision = next(&away, &intent, NOW);
    assert_eq!(
        (decision.advance, decision.waits),
        (None, vec![WaitingOn::Unreachable(name("n4"))])
    );
    let mut word = intent.clone();
    let rotation = rotation_mut(&mut word);
    (rotation.without_absent, rotation.hurry) = (true, true);
    assert_eq!(next(&away, &word, NOW).advance, drop);
    assert_eq!(next(&dialed, &word, NOW).advance, drop);
}

#[test]
fn a_stray_during_the_soak_is_brought_back_first() {
    let (mut facts, intent) = soaking();
    let node = node_mut(&mut facts, "n5");
    if let Observed::Known(known) = &mut node.endpoint {
        known.carriers[0].value = "10.0.0.10:6443".into();
    }
    let decision = next(&facts, &intent, NOW);
    assert_eq!(
        (decision.steps, decision.advance),
        (vec![SideStep::SetCarriers { node: name("n5") }], None)
    );
}

/// A worker's file changes before its kubelet is started anew, and both are one order.
#[test]
fn kube_proxy_waits_for_the_last_kubelet() {
    let (mut facts, mut intent) = soaking();
    intent.operation = Some(ActiveOperation::Rotation(rotation(Stage::Switch)));
    if let Observed::Known(objects) = &mut facts.objects {
        objects.proxies.values_mut().for_each(String::clear);
    }
    facts.running = vec![running("n5", StepKind::SetCarriers)].into();
    assert_eq!(kinds(&next(&facts, &intent, NOW).steps), []);
    facts.running.clear();
    let steps = next(&facts, &intent, NOW).steps;
    assert_eq!(kinds(&steps), [StepKind::RestartProxies]);
}

#[test]
fn joins_wait_while_the_endpoint_moves() {
    let (mut facts, mut intent) = cluster(0);
    intent.nodes.push(node_intent(9));
    facts.nodes.insert(name("n9"), prepared_node());
    let round = round::next(&facts, &intent, NOW);
    assert_eq!(
        round.membership,
        Membership::Wait(vec![WaitingOn::RotationInProgress])
    );
    assert!(
        kinds(&round.side)
            .iter()
            .all(|kind| *kind == StepKind::SetNames)
    );
    intent.operation = None;
    assert!(matches!(
        round::next(&facts, &intent, NOW).membership,
        Membership::Begin(..)
    ));
}

#[test]
fn a_foreign_load_balancer_is_proven_before_the_end() {
    let (mut facts, mut intent) = (healthy(3), intent(3));
    intent.balancing = Balancing::External;
    assert_eq!(round::next(&facts, &intent, NOW).outcome, Outcome::Settled);
    facts.verify = true;
    let round = round::next(&facts, &intent, NOW);
    assert_eq!(kinds(&round.side), [StepKind::Probe; 3]);
    assert_eq!(round.outcome, Outcome::Working);
    // It is tried for as long as its health checks may take to let a new member in, and not for ever.
    let all = ["n1", "n2", "n3"].map(name);
    for (attempts, outcome) in [
        (MAX_PROBES - 1, Outcome::Working),
        (MAX_PROBES, Outcome::Stuck(all.to_vec())),
    ] {
        let tried = |subject: &NodeName| Trouble {
            subject: subject.clone(),
            kind: StepKind::Probe,
            attempts,
            last_error: "the endpoint never leads to n3".into(),
            retry_at: NOW,
            permanent: false,
        };
        facts.troubles = all.iter().map(tried).collect();
        assert_eq!(round::next(&facts, &intent, NOW).outcome, outcome);
    }
    facts.troubles.clear();
    facts.proven = all.into();
    assert_eq!(round::next(&facts, &intent, NOW).outcome, Outcome::Settled);
    // Not while a member is still on its way: it would be missed behind the load balancer.
    facts.proven.clear();
    intent.nodes.push(node_intent(4));
    assert!(!kinds(&round::next(&facts, &intent, NOW).side).contains(&StepKind::Probe));
}
