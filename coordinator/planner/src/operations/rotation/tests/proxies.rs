//! kube-proxies that hold something else than their pods say.

use super::*;

#[test]
fn one_that_dials_the_address_that_goes_is_started_anew() {
    let (mut facts, mut intent) = soaking();
    let rotation = rotation_mut(&mut intent);
    rotation.rolling_back = true;
    let settled = next(&facts, &intent, NOW);
    assert_eq!(settled.advance, Some(Advance::To(Stage::Drop)));
    facts.stray_proxies.insert(name("n5"));
    let restarted = SideStep::RestartProxies {
        via: name("n1"),
        nodes: [name("n5")].into(),
    };
    let decision = next(&facts, &intent, NOW);
    assert_eq!(
        (decision.steps, decision.advance),
        (vec![restarted.clone()], None)
    );
    // Once.
    let stages = predict::unroll_rotation(&facts, &intent, NOW);
    let steps = stages.iter().flat_map(|stage| &stage.side);
    assert_eq!(steps.filter(|it| **it == restarted).count(), 1);
}

/// At the switch, with only kube-proxy left to move.
fn switching() -> (Facts, Intent) {
    let (mut facts, mut intent) = soaking();
    intent.operation = Some(ActiveOperation::Rotation(rotation(Stage::Switch)));
    if let Observed::Known(objects) = &mut facts.objects {
        objects.proxies.values_mut().for_each(String::clear);
    }
    (facts, intent)
}

#[test]
fn pods_start_beside_files_that_only_people_read() {
    let alone = &[StepKind::SetCarriers][..];
    let beside = &[StepKind::SetCarriers, StepKind::RestartProxies][..];
    for (node, file, expected) in [
        ("n2", "super-admin.conf", beside),
        ("n2", "kubelet.conf", alone),
        ("n2", "controller-manager.conf", alone),
        ("n4", "kubelet.conf", alone),
    ] {
        let (mut facts, intent) = switching();
        for (node, file) in [("n1", "admin.conf"), (node, file)] {
            let node = node_mut(&mut facts, node);
            if let Observed::Known(known) = &mut node.endpoint {
                known.carriers[0].place = format!("/etc/kubernetes/{file}");
                known.carriers[0].value = address("10.0.0.1").to_string();
            }
        }
        let steps = next(&facts, &intent, NOW).steps;
        assert_eq!(kinds(&steps), expected, "{file} of {node}");
    }
}

/// The member that is at it has just got its own files, and has not reported since.
#[test]
fn nobody_begins_what_another_one_is_at() {
    let (mut facts, intent) = switching();
    assert_eq!(
        kinds(&next(&facts, &intent, NOW).steps),
        [StepKind::RestartProxies]
    );
    facts.running = vec![running("n1", StepKind::RestartProxies)].into();
    node_mut(&mut facts, "n1").api_ready = Observed::Unknown;
    let decision = next(&facts, &intent, NOW);
    assert_eq!((kinds(&decision.steps), decision.advance), (vec![], None));
}

#[test]
fn nobody_writes_objects_that_another_one_is_at() {
    let (mut facts, intent) = switching();
    if let Observed::Known(objects) = &mut facts.objects {
        objects.kubeadm.clear();
    }
    assert_eq!(
        kinds(&next(&facts, &intent, NOW).steps),
        [StepKind::SetObjects]
    );
    facts.running = vec![running("n1", StepKind::SetObjects)].into();
    node_mut(&mut facts, "n1").api_ready = Observed::Unknown;
    assert_eq!(next(&facts, &intent, NOW).steps, []);
}
