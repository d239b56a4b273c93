use super::*;
use crate::resolve::valid;
use crate::{export, settings};
use quorate_proto::kubeadm::security::ENCRYPTION_CONFIG;
use std::collections::BTreeMap;

const FILE: &str = "name: a\ndistribution: kubeadm\nversion: v1.33.1\nnodes: [{name: a, address: 192.0.2.1, roles: [control-plane]}]\n";
const ROOTLESS: &str = "featureGates: {RootlessControlPlane: true}";

fn created(defaults: Defaults, rest: &str) -> Spec {
    let mut spec = valid(&format!("{FILE}{rest}"));
    apply(&mut spec, defaults);
    spec
}

fn config(fields: &str) -> String {
    format!(
        "kubernetes: {{config: {{apiVersion: kubeadm.k8s.io/v1beta3, kind: ClusterConfiguration, {fields}}}}}"
    )
}

fn flags(arguments: &str) -> String {
    config(&format!("apiServer: {{extraArgs: {{{arguments}}}}}"))
}

fn generated(spec: &Spec) -> &str {
    let last = spec
        .documents
        .security
        .and(spec.cluster.kubeadm_documents.last());
    last.map_or("", String::as_str)
}

#[test]
fn a_new_cluster_gets_what_its_file_neither_has_nor_declines() {
    let patch = "files: [{path: /etc/patches/kube-apiserver.yaml, content: '- --encryption-provider-config=/a', roles: [control-plane]}]";
    for (rest, encrypts, audits) in [
        (String::new(), true, true),
        ("security: false".into(), false, false),
        ("security: {auditLog: false}".into(), true, false),
        (flags("encryption-provider-config: /a"), false, true),
        (patch.into(), false, true),
        (flags("audit-policy-file: /a"), true, true),
        (
            flags("audit-policy-file: /a, audit-log-path: /b"),
            true,
            false,
        ),
        (
            flags("audit-policy-file: /a, audit-webhook-config-file: /b"),
            true,
            false,
        ),
        (config(ROOTLESS), false, false),
    ] {
        let spec = created(OF_NEW_CLUSTERS, &rest);
        let found = (
            spec.encrypts_secrets(),
            generated(&spec).contains("audit-log"),
        );
        assert_eq!(found, (encrypts, audits), "{rest}");

        let file = crate::file::parse(&format!("{FILE}{rest}")).unwrap();
        let path = crate::encryption::path(&file, &BTreeMap::new(), OF_NEW_CLUSTERS);
        let is_ours = path == Some(ENCRYPTION_CONFIG.into());
        assert_eq!(is_ours, encrypts, "{rest}");
    }
}

#[test]
fn the_defaults_restrict_no_pod_and_no_kubelet() {
    let spec = created(OF_NEW_CLUSTERS, "");
    for name in settings::of_documents(&spec.cluster.kubeadm_documents).keys() {
        let expected = ["audit-", "encryption-", "extraVolumes", "shutdown-delay"];
        assert!(expected.iter().any(|part| name.contains(part)), "{name}");
    }
}

#[test]
fn earlier_and_standalone_etcd_clusters_get_nothing() {
    assert_eq!(created(Defaults::Kubeadm, ""), valid(FILE));
    let etcd =
        valid("name: a\ndistribution: etcd\nnodes: [{name: a, address: 192.0.2.1, roles: [etcd]}]");
    let mut spec = etcd.clone();
    apply(&mut spec, OF_NEW_CLUSTERS);
    assert_eq!((finding(&spec), spec), (None, etcd));
}

#[test]
fn a_rebuilt_file_gives_the_same_cluster() {
    let spec = created(OF_NEW_CLUSTERS, "");
    let mut rebuilt = valid(&export::file(&spec, None));
    apply(&mut rebuilt, OF_NEW_CLUSTERS);
    assert_eq!(rebuilt.cluster, spec.cluster);
}

#[test]
fn a_cluster_without_them_is_named() {
    use Defaults::{Kubeadm, Protective};
    let own = flags("encryption-provider-config: /a, audit-policy-file: /b, audit-log-path: /c");
    for (defaults, rest, expected) in [
        (Protective, "", None),
        (Protective, "security: false", Some(Severity::Ignored)),
        (
            Protective,
            config(ROOTLESS).as_str(),
            Some(Severity::Warning),
        ),
        (Kubeadm, "", Some(Severity::Warning)),
        (
            Kubeadm,
            flags("encryption-provider-config: /a").as_str(),
            Some(Severity::Warning),
        ),
        (
            Kubeadm,
            "ignorePreflightErrors: [Hardening]",
            Some(Severity::Ignored),
        ),
        (Kubeadm, "security:", None),
        (Kubeadm, own.as_str(), None),
    ] {
        let found = finding(&created(defaults, rest));
        assert_eq!(found.map(|it| it.severity()), expected, "{rest}");
    }
}
