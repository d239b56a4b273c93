use super::*;

const POD: &str = "kube-apiserver.yaml";
const BASELINE: &str = "kind: Pod
metadata: {creationTimestamp: null, name: kube-apiserver}
spec:
  containers:
  - name: kube-apiserver
    command: [kube-apiserver, --profiling=true, --secure-port=6443]
    image: k8s/kube-apiserver:v1.32.3
    livenessProbe: {failureThreshold: 8, httpGet: {port: 6443}}
    volumeMounts: [{name: certs, mountPath: /certs}]
  volumes: [{name: certs, hostPath: {path: /certs}}]
status: {}
";

fn with(text: &str, changes: &[(&str, &str)]) -> String {
    changes.iter().fold(text.to_owned(), |text, (old, new)| {
        assert!(text.contains(old), "{old}");
        text.replacen(old, new, 1)
    })
}

fn upgrade(current: &str, next: &str) -> Merged {
    merge(POD, BASELINE, current, next, &BTreeSet::new()).unwrap()
}

fn value(text: &str) -> Value {
    parse(POD, text).unwrap()
}

const UPGRADE: [(&str, &str); 2] = [("v1.32.3", "v1.33.4"), ("port: 6443}", "port: probe-port}")];

#[test]
fn edits_outlast_an_upgrade() {
    let edits = [
        ("--profiling=true", "--profiling=false"),
        (
            "--secure-port=6443",
            "--secure-port=6443, --issuer=a, --issuer=b",
        ),
        ("Threshold: 8", "Threshold: 20"),
        ("/certs}}]", "/certs}}, {name: scratch, emptyDir: {}}]"),
    ];
    let current = with(BASELINE, &edits);
    let next = with(BASELINE, &UPGRADE);
    let merged = upgrade(&current, &next);
    assert_eq!(merged.conflicts, [""; 0]);
    assert_eq!(value(&merged.text), value(&with(&next, &edits)));
    let expected = [
        "replaces --profiling=true with --profiling=false",
        "adds --issuer=a",
        "adds --issuer=b",
        "sets livenessProbe.failureThreshold to 20 instead of 8",
        r#"sets spec.volumes.scratch to {"emptyDir":{},"name":"scratch"}"#,
    ];
    assert_eq!(find(POD, BASELINE, &current).unwrap(), expected);
    assert_eq!(find(POD, &next, &merged.text).unwrap(), expected);
}

#[test]
fn what_quorate_changes_is_no_edit_and_leaves_the_generated_text_as_it_is() {
    let ours = [
        (
            "creationTimestamp: null",
            "annotations: {quorate.dev/files: x}",
        ),
        (
            "--profiling=true, --secure-port=6443",
            "--secure-port=6443, --initial-cluster=a=b, --profiling=true",
        ),
        (
            "/certs}}]",
            "/certs}}, {name: etcd-member, hostPath: {path: /m}}]",
        ),
    ];
    let current = with(BASELINE, &ours);
    let next = with(BASELINE, &UPGRADE);
    assert_eq!(find(POD, BASELINE, &current).unwrap(), [""; 0]);
    assert_eq!(upgrade(&current, &next).text, next);
}

#[test]
fn a_field_that_both_have_changed_conflicts_unless_they_agree() {
    let next = with(BASELINE, &[("=true", "=false"), UPGRADE[0], UPGRADE[1]]);
    let probe = "    livenessProbe: {failureThreshold: 8, httpGet: {port: 6443}}\n";
    let current = with(
        BASELINE,
        &[("=true", "=false"), ("k8s/", "mirror/"), (probe, "")],
    );
    let merged = upgrade(&current, &next);
    assert_eq!(
        merged.conflicts,
        [
            "sets image to mirror/kube-apiserver:v1.32.3 instead of k8s/kube-apiserver:v1.32.3",
            "removes livenessProbe"
        ]
    );
    assert_eq!(merged.text, next);
}

#[test]
fn the_kubelet_keeps_its_own_flags_and_loses_those_that_kubeadm_has_dropped() {
    let name = "kubeadm-flags.env";
    let baseline =
        "KUBELET_KUBEADM_ARGS=\"--node-ip=10.0.0.1 --pod-infra-container-image=p:3.10\"\n";
    let current =
        "KUBELET_KUBEADM_ARGS=\"--max-pods=50 --pod-infra-container-image=p:3.9\"\nA=hunter2\n";
    let next = "KUBELET_KUBEADM_ARGS=\"--node-ip=10.0.0.1 --v=2\"\n";
    assert_eq!(
        find(name, baseline, current).unwrap(),
        ["adds --max-pods=50", "sets variables"]
    );
    let merged = merge(name, baseline, current, next, &BTreeSet::new()).unwrap();
    assert_eq!(
        merged.text,
        "KUBELET_KUBEADM_ARGS=\"--v=2 --max-pods=50\"\nA=hunter2\n"
    );
}

#[test]
fn variables_are_named_without_their_values_and_a_broken_file_is_an_error() {
    let current = with(
        BASELINE,
        &[(
            "    image",
            "    env: [{name: A, value: hunter2}]\n    image",
        )],
    );
    assert_eq!(find(POD, BASELINE, &current).unwrap(), ["sets env"]);
    assert!(find(POD, BASELINE, "a: [").unwrap_err().what.contains(POD));
}

#[test]
fn no_secret_of_an_edited_file_is_shown() {
    let sidecar = |secret: &str| {
        let container = format!(
            "  - {{name: log, env: [{{name: DSN, value: {secret}}}], command: [sh, -c, 'run {secret}'], args: [--dsn={secret}, -p{secret}, {secret}], \
             lifecycle: {{preStop: {{exec: {{command: [stop, {secret}]}}}}}}}}\n  volumes:"
        );
        with(BASELINE, &[("  volumes:", &container)])
    };
    let edit = |old: &str, new: &str| (POD, BASELINE.to_owned(), with(BASELINE, &[(old, new)]));
    let other = |name, baseline: &str, added: &str| {
        (name, baseline.to_owned(), format!("{baseline}{added}\n"))
    };
    let flags = "KUBELET_KUBEADM_ARGS=\"--v=2\"\n";
    for (name, baseline, current) in [
        (POD, BASELINE.to_owned(), sidecar("hunter2")),
        (POD, sidecar("hunter1"), sidecar("hunter2")),
        (POD, sidecar("hunter2"), BASELINE.to_owned()),
        edit(
            "{port: 6443}",
            "{port: 6443, httpHeaders: [{name: X-Key, value: hunter2}]}",
        ),
        edit("{port: 6443}", "{port: 6443, path: '/livez?k=hunter2'}"),
        edit(
            "  volumes:",
            "  initContainers: [{name: a, args: [hunter2], env: [{name: A, value: hunter2}]}]\n  volumes:",
        ),
        edit("creationTimestamp: null", "annotations: {applied: hunter2}"),
        edit(
            "--profiling=true",
            "--oidc-client-secret, hunter2, --token=hunter2",
        ),
        other(
            "config.yaml",
            "kind: KubeletConfiguration\n",
            "staticPodURLHeader: {X-Key: [hunter2]}",
        ),
        other("kubeadm-flags.env", flags, "DSN=hunter2"),
        other(
            "kubeadm-flags.env",
            flags,
            "KUBELET_KUBEADM_ARGS=\"--manifest-url-header=X-Key:hunter2\"",
        ),
    ] {
        let edits = find(name, &baseline, &current).unwrap();
        assert!(!edits.is_empty(), "{current}");
        let shown = format!("{edits:?} {}", redacted(name, &current).unwrap());
        assert!(!shown.contains("hunter"), "{shown}");
    }
    let kept = redacted(POD, &sidecar("hunter2")).unwrap();
    for part in [
        "--secure-port=6443",
        "DSN",
        "--dsn=",
        "k8s/kube-apiserver:v1.32.3",
    ] {
        assert!(kept.contains(part), "{part}: {kept}");
    }
}
