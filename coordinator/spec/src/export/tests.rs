use super::*;
use std::collections::BTreeMap;

const FILE: &str = "\
# Production.
name: prod
distribution: kubeadm
version: v1.33.4
nodes:
  # The first rack.
  - name: cp1
    address: 10.0.0.1 # static
    roles: [control-plane]
    taints:
    - dedicated=api:NoSchedule
  # Goes away.
  - {name: cp2, address: 10.0.0.2, roles: [control-plane]}

# Keep this.
snapshots: {keep: 3}
";

fn resolved(text: &str, attachments: &BTreeMap<String, String>) -> Spec {
    crate::resolve::resolve(text, attachments, &|_| None)
        .unwrap_or_else(|it| panic!("{text}\n{it:?}"))
}

fn worker(address: &str) -> NodeConfig {
    NodeConfig {
        name: "007".to_owned(),
        address: address.to_owned(),
        worker: true,
        zone: "no".to_owned(),
        ..NodeConfig::default()
    }
}

fn changed(text: &str) -> Spec {
    let mut spec = resolved(text, &BTreeMap::new());
    spec.nodes[1] = SpecNode {
        config: worker("10.0.0.3"),
    };
    spec.cluster.endpoint = parse_endpoint("api.example.com", 6443).ok();
    spec.cluster.extra_names = vec!["k8s.example.com".to_owned()];
    spec
}

#[test]
fn an_unchanged_cluster_gives_the_applied_text() {
    assert_eq!(file(&resolved(FILE, &BTreeMap::new()), Some(FILE)), FILE);
}

#[test]
fn changes_are_written_into_the_text_and_its_comments_stay() {
    let spec = changed(FILE);
    let exported = file(&spec, Some(FILE));
    assert_eq!(resolved(&exported, &BTreeMap::new()), spec);
    for kept in [
        "# Production.",
        "# The first rack.",
        "10.0.0.1 # static",
        "\n\n# Keep this.\nsnapshots: {keep: 3}",
    ] {
        assert!(exported.contains(kept), "{kept}: {exported}");
    }
    assert!(!exported.contains("Goes away"), "{exported}");
}

#[test]
fn other_styles_of_the_file_give_the_same_desired_state() {
    let json = quorate_proto::yaml::from_str::<Value>(FILE).unwrap();
    let flow = format!(
        "name: prod\ndistribution: kubeadm\nversion: v1.33.4\nnodes: {}",
        json["nodes"]
    );
    for text in [
        format!("{json:#}"),
        flow,
        FILE.replace("\n  ", "\n"),
        FILE.replace('\n', "\r\n"),
        format!("\u{feff}---\n{FILE}---\n"),
    ] {
        let spec = changed(&text);
        let exported = file(&spec, Some(&text));
        assert_eq!(resolved(&exported, &BTreeMap::new()), spec);
        assert!(!exported.contains("Generated"), "{exported}");
    }
}

#[test]
fn a_file_is_rebuilt_from_the_desired_state() {
    let kubeadm = FILE.replace("snapshots: {keep: 3}\n", "") + "  - {name: lb, address: 10.0.0.9, roles: [load-balancer], labels: {a: b}}
loadBalancer: {mode: managed, statsPort: 81, proveWithin: 30s, shutdownDelay: 1m, frontends: [{name: web, port: 80, backendPort: 30080, to: all}]}
kubernetes:
  podSubnet: 172.16.0.0/16
  addons: [a]
  config: {apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, maxPods: 50}
  containerd: {dropIns: {one: a}, systemdCgroup: false}
install: {hold: false, packages: [open-iscsi], apt: {uri: 'https://example.com/deb/', suite: /, key: a}}
snapshots: {every: never}
deadNodes: {policy: purge, after: 3m, purgeAfter: 2d}
storage: {check: {command: [/bin/true]}}
rollout: {maxUnavailable: 25%}
maintenance: {autoRepair: false, window: Sat 02:00-06:00, timeZone: UTC}
files: [{path: /etc/x, content: hunter2, mode: '0640', roles: [worker]}]
";
    let etcd = "{name: e, distribution: etcd, install: {hostSources: true}, nodes: [{name: e1, address: 'fd00::1', roles: [etcd]}]}";
    for text in [&kubeadm, etcd] {
        let spec = resolved(text, &BTreeMap::from([("a".to_owned(), String::new())]));
        let (exported, attachments) = rebuild(&spec);
        assert_eq!(resolved(&exported, &attachments), spec, "{exported}");
        assert!(
            !exported.contains("hunter2") && !exported.contains("orphans"),
            "{exported}"
        );
    }
}

#[test]
fn a_new_node_is_checked_as_if_it_were_in_the_file() {
    let spec = resolved(FILE, &BTreeMap::new());
    assert_eq!(problems_with(&spec, &worker("10.0.0.3")), []);
    let problems = problems_with(&spec, &worker("10.0.0.2"));
    assert_eq!(
        problems[0].what,
        "the address 10.0.0.2 is used more than once"
    );
}

#[test]
fn another_version_changes_only_the_version() {
    let text = format!(
        "{FILE}install:\n  apt: {{uri: 'https://apt.example/v1.33/deb/', suite: /, key: key.asc}}\n"
    );
    let key = "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\nAA==\n-----END PGP PUBLIC KEY BLOCK-----\n";
    let attachments = BTreeMap::from([("key.asc".to_owned(), key.to_owned())]);
    let spec = resolved(&text, &attachments);
    let (examined, written) = with_version(&spec, Some(&text), "1.34.1").unwrap();
    assert_eq!(written, text.replace("v1.33.4", "v1.34.1"));
    assert_eq!(examined.spec, resolved(&written, &attachments));
    let problems = with_version(&spec, Some(&text), "latest").err().unwrap();
    assert!(
        problems[0].what.contains("not a full version"),
        "{problems:?}"
    );
}
