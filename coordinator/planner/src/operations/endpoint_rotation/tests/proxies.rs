//! When kube-proxy is restarted.

use super::*;

#[test]
fn a_proxy_that_uses_the_old_address_is_restarted() {
    let (mut facts, mut desired) = soaking();
    rotation_mut(&mut desired).rolling_back = true;
    assert_advances(&facts, &desired, EndpointRotationStage::Drop);
    facts.stale_proxies.insert(name("n5"));
    let restarted = Step::RestartProxies {
        via: name("n1"),
        nodes: [name("n5")].into(),
    };
    let decision = next(&facts, &desired, NOW);
    assert_eq!(decision.steps, vec![restarted.clone()]);
    assert_eq!(decision.advance, None);
    // It is restarted only once.
    let steps = planned(&facts, &desired);
    assert_eq!(steps.iter().filter(|step| **step == restarted).count(), 1);
}

#[test]
fn proxies_restart_in_parallel_with_admin_kubeconfigs_only() {
    let alone = &[StepKind::UpdateKubeconfigs][..];
    let beside = &[StepKind::UpdateKubeconfigs, StepKind::RestartProxies][..];
    for (node, file, expected) in [
        ("n2", "super-admin.conf", beside),
        ("n2", "kubelet.conf", alone),
        ("n2", "controller-manager.conf", alone),
        ("n4", "kubelet.conf", alone),
    ] {
        let (mut facts, desired) = switching();
        for (node, file) in [("n1", "admin.conf"), (node, file)] {
            let reference = &mut endpoint_mut(&mut facts, node).references[0];
            reference.location = format!("/etc/kubernetes/{file}");
            reference.value = address("10.0.0.1").to_string();
        }
        assert_eq!(steps(&facts, &desired), expected, "{file} of {node}");
    }
}

/// The control plane that runs the step has just had its kubeconfigs updated, and has not reported since.
#[test]
fn a_running_restart_is_not_started_on_another_node() {
    let (mut facts, desired) = switching();
    assert_eq!(steps(&facts, &desired), [StepKind::RestartProxies]);
    facts.running = vec![running("n1", StepKind::RestartProxies)].into();
    node_mut(&mut facts, "n1").api_ready = Observed::Unknown;
    let decision = next(&facts, &desired, NOW);
    assert_eq!((kinds(&decision.steps), decision.advance), (vec![], None));
}

#[test]
fn a_running_object_update_is_not_started_on_another_node() {
    let (mut facts, desired) = switching();
    known_mut(&mut facts.objects).kubeadm.clear();
    assert_eq!(steps(&facts, &desired), [StepKind::UpdateEndpointObjects]);
    facts.running = vec![running("n1", StepKind::UpdateEndpointObjects)].into();
    node_mut(&mut facts, "n1").api_ready = Observed::Unknown;
    assert_eq!(next(&facts, &desired, NOW).steps, []);
}
