use crate::resolve::{resolve, valid};
use std::collections::BTreeMap;

const FILE: &str = "name: prod
distribution: kubeadm
version: v1.33.4
endpoint: 10.0.0.10:6443
nodes:
  - name: cp1
    address: 10.0.0.1
    roles: [control-plane]
    zone: '1'
    labels: {rack: '07', ssd: 'true', tier: '1.10', role: ''}
    taints: [{key: a, value: '1', effect: NoSchedule}, {key: example.org/b, effect: NoExecute}]
kubernetes:
  podSubnet: 10.244.0.0/16,fd00:1::/56
";

#[test]
fn ordinary_forms_mean_the_same() {
    for (plain, other) in [
        ("v1.33.4", "1.33.4"),
        ("10.0.0.10:6443", "https://10.0.0.10:6443/"),
        ("[control-plane]", "[master]"),
        ("[control-plane]", "control-plane"),
        ("[control-plane]", "[controlplane, etcd]"),
        ("'", ""),
        (
            "{key: a, value: '1', effect: NoSchedule}",
            "\"a=1:NoSchedule\"",
        ),
        (
            "{key: example.org/b, effect: NoExecute}",
            "example.org/b:NoExecute",
        ),
        ("/16,", "/16, "),
        ("name: prod", "\u{feff}name: prod"),
        ("name: prod", "---\nname: prod"),
        ("/56\n", "/56\n---\n"),
        (
            "/56\n",
            "/56\n  config:\n  addons:\n  containerd:\ninstall:\nloadBalancer:\n",
        ),
        ("\n", "\r\n"),
    ] {
        assert!(FILE.contains(plain), "{plain}");
        assert_eq!(valid(&FILE.replace(plain, other)), valid(FILE), "{other:?}");
    }
}

#[test]
fn a_missing_field_is_named_without_the_content_of_a_file() {
    let error = super::parse(&format!(
        "{FILE}files: [{{path: /etc/a, content: hunter2}}]\n"
    ));
    let error = error.expect_err("no roles");
    assert!(
        error.contains("missing field `roles`") && !error.contains("hunter2"),
        "{error}"
    );
}

#[test]
fn a_comment_can_have_any_length() {
    let comment = "  # - name: retired\n".repeat(100);
    let commented = FILE.replace("nodes:\n", &format!("nodes:\n{comment}"));
    assert_eq!(valid(&commented).nodes.len(), 1);
}

#[test]
fn a_control_plane_that_is_a_worker_gets_the_workers_traffic() {
    let frontend = "loadBalancer: {frontends: [{name: web, port: 80, to: workers}]}\n";
    let spec = valid(&(FILE.replace("[control-plane]", "[control-plane, worker]") + frontend));
    let node = &spec.nodes[0].config;
    assert!(node.member && spec.frontends[0].leads_to(node));
}

#[test]
fn documents_can_be_written_as_yaml_of_the_file() {
    const KUBELET: &str =
        "{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, maxPods: 50}";
    let settings = |config: &str| {
        let spec = valid(&format!("{FILE}  config: {config}\n"));
        crate::settings::of_documents(&spec.cluster.kubeadm_documents)
    };
    let as_text = settings(&format!("|\n    {KUBELET}"));
    assert_eq!(as_text.len(), 1);
    assert_eq!(settings(KUBELET), as_text);
    assert_eq!(settings(&format!("[{KUBELET}, {KUBELET}]")), as_text);
}

#[test]
fn overlapping_subnets_are_refused_unless_their_check_is_ignored() {
    for (plain, other, check, what) in [
        (
            "10.244.0.0/16",
            "10.100.0.0/16",
            "Subnets",
            "overlaps the service subnet",
        ),
        (
            "10.244.0.0/16",
            "10.64.0.0/10",
            "Subnets",
            "overlaps the service subnet",
        ),
        (
            "10.244.0.0/16",
            "10.0.0.0/16",
            "PodSubnet",
            "the address of cp1",
        ),
        (
            "10.0.0.1\n",
            "10.96.0.7\n",
            "ServiceSubnet",
            "the address of cp1",
        ),
    ] {
        let text = FILE.replace(plain, other);
        let problems = resolve(&text, &BTreeMap::new(), &|_| None).expect_err(other);
        assert!(problems[0].what.contains(what), "{problems:?}");
        valid(&format!("{text}ignorePreflightErrors: [{check}]\n"));
    }
}

#[test]
fn one_taint_needs_no_list() {
    const BOTH: &str =
        "[{key: a, value: '1', effect: NoSchedule}, {key: example.org/b, effect: NoExecute}]";
    assert!(FILE.contains(BOTH));
    let with = |taints: &str| valid(&FILE.replace(BOTH, taints));
    assert_eq!(with("a=b:NoSchedule"), with("['a=b:NoSchedule']"));
    assert_eq!(
        with("{key: a, value: b, effect: NoSchedule}"),
        with("['a=b:NoSchedule']")
    );
    assert_eq!(with(""), with("[]"));
}
