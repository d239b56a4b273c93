use crate::resolve::{Examined, examine, valid};
use crate::settings;
use quorate_proto::kubeadm::security::{ENCRYPTION_CONFIG, names};
use std::collections::BTreeMap;

const FILE: &str = "name: a\ndistribution: kubeadm\nversion: v1.33.1\nnodes: [{name: a, address: 192.0.2.1, roles: [control-plane]}]\n";

fn examined(rest: &str) -> Examined {
    examine(&format!("{FILE}{rest}"), &BTreeMap::new(), &|_| None)
        .unwrap_or_else(|it| panic!("{it:?}"))
}

fn setting_names(it: &Examined) -> String {
    Vec::from_iter(settings::of_documents(&it.spec.cluster.kubeadm_documents).into_keys()).join(" ")
}

#[test]
fn the_name_of_the_section_turns_everything_on() {
    assert!(examined("").spec.cluster.kubeadm_documents.is_empty());
    let bare = examined("security:\n");
    assert_eq!(bare.spec, examined("security: {profile: default}").spec);
    let all = setting_names(&bare);
    for name in [
        super::ENCRYPTS,
        super::VERIFIES_KUBELETS,
        "audit-log-maxsize",
        "scheduler.extraArgs.profiling",
        "seccompDefault",
        "admission-control",
    ] {
        assert!(all.contains(name), "{name}: {all}");
    }
    assert!(
        !all.contains("extend-token")
            && setting_names(&examined("security: {profile: cis}")).contains("extend-token")
    );
    let off = "security: {encryptSecrets: false, auditLog: false, verifyKubelets: false, profiling: true, defaultSeccomp: false, podSecurity: privileged}";
    assert_eq!(examined("security: false").spec, examined(off).spec);
    assert_eq!(
        setting_names(&examined(off)),
        "ClusterConfiguration.apiServer.extraArgs.shutdown-delay-duration"
    );
}

#[test]
fn the_load_balancers_delay_replaces_that_of_the_section() {
    let both = examined("security:\nloadBalancer: {shutdownDelay: 1m}");
    let texts = both.spec.cluster.kubeadm_documents.concat();
    assert!(texts.contains("\"60s\"") && !texts.contains("\"3s\""));
    assert_eq!(both.warnings, examined("security:").warnings);
}

#[test]
fn the_users_settings_win_and_are_named() {
    let it = examined(
        "security: {}
kubernetes:
  config: |
    apiVersion: kubeadm.k8s.io/v1beta3
    kind: ClusterConfiguration
    apiServer:
      extraArgs: {encryption-provider-config: /own.yaml, profiling: 'false'}
      extraVolumes: [{name: own, hostPath: /own.yaml, mountPath: /own.yaml}]
    ---
    apiVersion: kubelet.config.k8s.io/v1beta1
    kind: KubeletConfiguration
    serverTLSBootstrap: false
",
    );
    let texts = &it.spec.cluster.kubeadm_documents;
    let generated = texts.last().unwrap();
    assert!(
        !names(texts, ENCRYPTION_CONFIG) && !setting_names(&it).contains(super::VERIFIES_KUBELETS)
    );
    assert!(
        generated.contains("\"own\"") && generated.contains("\"quorate-audit\""),
        "{generated}"
    );
    let settings = it.spec.documents.hardening().unwrap().settings;
    let has = |name: &str| settings.iter().any(|setting| setting == name);
    assert!(has("--audit-log-path") && has("seccompDefault") && !has("serverTLSBootstrap"));
    let named = "ClusterConfiguration apiServer.extraArgs.encryption-provider-config, KubeletConfiguration serverTLSBootstrap";
    assert!(
        it.warnings.iter().any(|it| it.ends_with(named)),
        "{:?}",
        it.warnings
    );
}

#[test]
fn a_rebuilt_file_has_the_section_and_not_its_documents() {
    let spec = examined("security: {profile: cis, auditLog: false}").spec;
    let text = crate::export::file(&spec, None);
    assert!(!text.contains("extraArgs"), "{text}");
    assert_eq!(valid(&text).cluster, spec.cluster);
}

#[test]
fn mistakes_are_refused() {
    let etcd = "name: a\ndistribution: etcd\nnodes: [{name: a, address: 192.0.2.1, roles: [etcd]}]\nsecurity: {}";
    for (text, expected) in [
        (etcd.to_owned(), "only to Kubernetes"),
        (format!("{FILE}security: {{profile: CIS}}"), "cis"),
        (format!("{FILE}security: {{audit: true}}"), "auditLog"),
    ] {
        let problems = examine(&text, &BTreeMap::new(), &|_| None).err().unwrap();
        assert!(format!("{problems:?}").contains(expected), "{problems:?}");
    }
}
