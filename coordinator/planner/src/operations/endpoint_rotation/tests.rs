//! Rotations of a Kubernetes cluster, on given and on predicted facts.
// A wildcard arm fails the test, which is also right for new variants.
#![allow(clippy::wildcard_enum_match_arm)]

mod missing_parts;
mod proxies;
mod unreachable;

use super::*;
use crate::model::*;
use crate::testing::*;
use crate::{predict, round};

fn address(host: &str) -> Address {
    crate::testing::address(host, 6443)
}

fn endpoint_mut<'a>(facts: &'a mut Facts, node: &str) -> &'a mut EndpointFacts {
    known_mut(&mut node_mut(facts, node).endpoint)
}

/// Adds these names to the serving certificate of every control plane.
fn add_to_certificates(facts: &mut Facts, names: &[&str]) {
    for node in ["n1", "n2", "n3"] {
        certified_names(facts, node).extend(names.iter().map(|it| (*it).to_owned()));
    }
}

fn certified_names<'a>(facts: &'a mut Facts, node: &str) -> &'a mut BTreeSet<String> {
    &mut endpoint_mut(facts, node).serving.as_mut().unwrap().names
}

fn steps(facts: &Facts, desired: &DesiredState) -> Vec<StepKind> {
    kinds(&next(facts, desired, NOW).steps)
}

/// The steps in all stages of the rotation's plan.
fn planned(facts: &Facts, desired: &DesiredState) -> Vec<Step> {
    let stages = predict::unroll_endpoint_rotation(facts, desired, NOW);
    stages.into_iter().flat_map(|stage| stage.steps).collect()
}

#[track_caller]
fn assert_advances(facts: &Facts, desired: &DesiredState, stage: EndpointRotationStage) {
    let decision = next(facts, desired, NOW);
    assert_eq!(decision.steps, []);
    assert_eq!(decision.advance, Some(Advance::To(stage)));
}

/// The same cluster, at the start of a rotation from the load balancer n9 to `host`.
fn leaving_n9(desired: &DesiredState, host: &str, external: bool) -> DesiredState {
    let mut desired = desired.clone();
    desired.endpoint.address = address("10.0.0.9");
    let rotation = rotation_mut(&mut desired);
    (rotation.previous, rotation.target) = (Some(address("10.0.0.9")), address(host));
    rotation.external = external;
    desired
}

fn rotation_mut(desired: &mut DesiredState) -> &mut EndpointRotation {
    let Some(ActiveOperation::EndpointRotation(rotation)) = &mut desired.operation else {
        panic!("no rotation is active");
    };
    rotation
}

/// Three control planes, and workers from n4 on. All use the first node's address, and the rotation has just begun.
fn cluster(workers: usize) -> (Facts, DesiredState) {
    let mut facts = healthy(3);
    let mut desired = kubeadm(3);
    desired.endpoint.address = address("10.0.0.1");
    let from = address("10.0.0.1");
    let to = address("lb");
    let rotation = rotation(from, to, EndpointRotationStage::Accept);
    desired.operation = Some(ActiveOperation::EndpointRotation(rotation));
    for n in 4..4 + workers {
        add_node(&mut facts, &mut desired, worker(n), as_worker(fresh_node()));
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
            references: vec![EndpointReference {
                location: "kubelet.conf".into(),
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
    (facts, desired)
}

#[test]
fn a_rotation_accepts_probes_switches_and_drops_in_order() {
    let (facts, mut desired) = cluster(12);
    desired.update.max_unavailable = 5;
    let stages = predict::unroll_endpoint_rotation(&facts, &desired, NOW);
    let found: Vec<(StepKind, usize)> = stages
        .iter()
        .map(|stage| (stage.steps[0].kind(), stage.steps.len()))
        .collect();
    let expected = [
        (StepKind::SetSans, 1),
        (StepKind::SetSans, 1),
        (StepKind::SetSans, 1),
        (StepKind::Probe, 15),
        (StepKind::UpdateEndpointObjects, 1),
        (StepKind::UpdateKubeconfigs, 1),
        (StepKind::UpdateKubeconfigs, 1),
        (StepKind::UpdateKubeconfigs, 1),
        (StepKind::UpdateKubeconfigs, 5),
        (StepKind::UpdateKubeconfigs, 5),
        (StepKind::UpdateKubeconfigs, 2),
        (StepKind::RestartProxies, 1),
        (StepKind::RestartProxies, 1),
        // The first control plane keeps its own address as a SAN. The API objects drop it in parallel with the second.
        (StepKind::SetSans, 2),
        (StepKind::SetSans, 1),
    ];
    assert_eq!(found, expected);
}

#[test]
fn one_control_plane_is_updated_at_a_time_while_the_others_serve() {
    let (mut facts, desired) = cluster(0);
    let steps = next(&facts, &desired, NOW).steps;
    assert_eq!(steps, [Step::SetSans { node: name("n1") }]);
    facts.running = vec![running("n2", StepKind::SetSans)].into();
    let decision = next(&facts, &desired, NOW);
    assert_blocked(decision, WaitReason::OneAtATime(name("n2")));
    facts.running.clear();
    node_mut(&mut facts, "n3").api_ready = Observed::Known(false);
    let decision = next(&facts, &desired, NOW);
    assert_blocked(decision, WaitReason::ApiNotReady(name("n3")));
}

/// The rotation is rolled back in its first stage, while a control plane is still getting the new name.
#[test]
fn a_rollback_undoes_a_step_that_was_running() {
    let (mut facts, mut desired) = cluster(0);
    let rotation = rotation_mut(&mut desired);
    *rotation = rotation.rollback().unwrap();
    assert_eq!(
        (rotation.stage, &rotation.target),
        (EndpointRotationStage::Drop, &address("10.0.0.1"))
    );
    assert_advances(&facts, &desired, EndpointRotationStage::Retire);
    facts.running = vec![running("n1", StepKind::SetSans)].into();
    assert_eq!(next(&facts, &desired, NOW).advance, None);
    facts.running.clear();
    certified_names(&mut facts, "n1").insert("lb".into());
    let steps = next(&facts, &desired, NOW).steps;
    assert_eq!(steps, [Step::SetSans { node: name("n1") }]);
}

#[test]
fn unknown_facts_block_the_rotation() {
    let (mut facts, mut desired) = cluster(1);
    node_mut(&mut facts, "n2").endpoint = Observed::Unknown;
    let decision = next(&facts, &desired, NOW);
    assert_eq!(decision.advance, None);
    let unknown = WaitReason::StateUnknown(name("n2"));
    assert!(decision.waits.contains(&unknown) || !decision.steps.is_empty());
    assert!(!decision.steps.contains(&Step::SetSans { node: name("n2") }));
    let (mut facts, _) = cluster(1);
    desired.endpoint.address = address("lb");
    rotation_mut(&mut desired).stage = EndpointRotationStage::Switch;
    add_to_certificates(&mut facts, &["lb"]);
    facts.objects = Observed::Unknown;
    let decision = next(&facts, &desired, NOW);
    assert_blocked(decision, WaitReason::ObjectsUnknown);
}

#[test]
fn a_missing_handshake_is_awaited_unless_the_api_server_is_down() {
    let (mut facts, desired) = cluster(0);
    endpoint_mut(&mut facts, "n1").serving = None;
    let decision = next(&facts, &desired, NOW);
    let unknown = WaitReason::StateUnknown(name("n1"));
    assert!(decision.waits.contains(&unknown));
    let of_n1 = vec![Step::SetSans { node: name("n1") }];
    assert_ne!(decision.steps, of_n1);
    node_mut(&mut facts, "n1").api_ready = Observed::Known(false);
    assert_eq!(next(&facts, &desired, NOW).steps, of_n1);
}

/// A rotation in the soak stage, with every reference up to date.
fn soaking() -> (Facts, DesiredState) {
    let (mut facts, mut desired) = cluster(2);
    let new = address("lb").to_string();
    desired.endpoint.address = address("lb");
    rotation_mut(&mut desired).stage = EndpointRotationStage::Soak;
    for node in facts.nodes.values_mut() {
        known_mut(&mut node.endpoint).references[0].value = new.clone();
    }
    add_to_certificates(&mut facts, &["lb"]);
    let objects = known_mut(&mut facts.objects);
    (objects.kubeadm, objects.info, objects.proxy) = (new.clone(), new.clone(), new.clone());
    objects.names.insert("lb".into());
    for proxy in objects.proxies.values_mut() {
        *proxy = new.clone();
    }
    facts.old_endpoint_unused_since = Some(ago(SOAK_MS));
    (facts, desired)
}

/// A rotation in the switch stage, with only kube-proxy left to update.
fn switching() -> (Facts, DesiredState) {
    let (mut facts, mut desired) = soaking();
    rotation_mut(&mut desired).stage = EndpointRotationStage::Switch;
    known_mut(&mut facts.objects)
        .proxies
        .values_mut()
        .for_each(String::clear);
    (facts, desired)
}

#[test]
fn the_drop_waits_for_the_soak_and_for_unreachable_nodes() {
    let (facts, desired) = soaking();
    assert_advances(&facts, &desired, EndpointRotationStage::Drop);

    let mut early = facts.clone();
    early.old_endpoint_unused_since = Some(ago(SOAK_MS - 1));
    let decision = next(&early, &desired, NOW);
    assert_eq!(decision.advance, None);
    assert_eq!(decision.waits, [WaitReason::Soaking { remaining_ms: 1 }]);

    let mut dialed = facts.clone();
    dialed.old_endpoint_unused_since = None;
    dialed.old_endpoint_clients = vec!["n4".into()];
    assert_eq!(next(&dialed, &desired, NOW).advance, None);

    let mut away = facts.clone();
    disconnect(&mut away, "n4");
    let decision = next(&away, &desired, NOW);
    assert_eq!(decision.advance, None);
    assert_eq!(decision.waits, vec![WaitReason::Unreachable(name("n4"))]);
    let mut requested = desired.clone();
    let rotation = rotation_mut(&mut requested);
    (rotation.without_absent, rotation.skip_soak) = (true, true);
    assert_advances(&away, &requested, EndpointRotationStage::Drop);
    assert_advances(&dialed, &requested, EndpointRotationStage::Drop);
}

#[test]
fn a_reference_that_drifts_during_the_soak_is_repaired_first() {
    let (mut facts, desired) = soaking();
    endpoint_mut(&mut facts, "n5").references[0].value = "10.0.0.10:6443".into();
    let decision = next(&facts, &desired, NOW);
    let repair = Step::UpdateKubeconfigs { node: name("n5") };
    assert_eq!(decision.steps, [repair]);
    assert_eq!(decision.advance, None);
}

#[test]
fn kubelets_restart_one_at_a_time_and_a_failed_one_holds_up_no_other() {
    let (mut facts, desired) = switching();
    for node in ["n4", "n5"] {
        endpoint_mut(&mut facts, node).references[0].value = "10.0.0.10:6443".into();
    }
    let only = |node| [Step::UpdateKubeconfigs { node: name(node) }];
    assert_eq!(next(&facts, &desired, NOW).steps, only("n4"));

    fail(&mut facts, "n4", StepKind::UpdateKubeconfigs, 1);
    facts.failures[0].retry_at = Time(NOW.0 + 1);
    assert_eq!(next(&facts, &desired, NOW).steps, only("n5"));

    facts.running = vec![running("n5", StepKind::UpdateKubeconfigs)].into();
    facts.failures.clear();
    let decision = next(&facts, &desired, NOW);
    assert_eq!((decision.steps, decision.advance), (vec![], None));
}

/// One step changes a worker's kubeconfig and then restarts its kubelet.
#[test]
fn kube_proxy_waits_for_the_last_kubelet() {
    let (mut facts, desired) = switching();
    facts.running = vec![running("n5", StepKind::UpdateKubeconfigs)].into();
    assert_eq!(steps(&facts, &desired), []);
    facts.running.clear();
    assert_eq!(steps(&facts, &desired), [StepKind::RestartProxies]);
}

#[test]
fn joins_wait_for_a_rotation() {
    let (mut facts, mut desired) = cluster(0);
    add_node(&mut facts, &mut desired, joiner(), prepared_node());
    let round = round::next(&facts, &desired, NOW);
    assert_eq!(
        round.membership.waits(),
        [WaitReason::EndpointRotationInProgress]
    );
    assert!(round.steps.iter().all(|it| it.kind() == StepKind::SetSans));
    desired.operation = None;
    assert!(matches!(
        next_membership(&facts, &desired, NOW),
        MembershipDecision::Begin(..)
    ));
}
