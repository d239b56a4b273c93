use crate::resolve::{Examined, examine, resolve};
use quorate_proto::kubeadm::documents::{Kind, parse};
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const KUBEADM: &str = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ";
const KUBELET: &str = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n";

fn cluster_file(version: &str, kubernetes: Value) -> Value {
    json!({
        "name": "prod", "distribution": "kubeadm", "version": version, "endpoint": "lb.example:6443",
        "nodes": [
            {"name": "cp1", "address": "10.0.0.1", "roles": ["control-plane"]},
            {"name": "w1", "address": "10.0.0.2", "roles": ["worker"]},
        ],
        "kubernetes": kubernetes,
    })
}

/// The problems of a file with this inline configuration and this attached file.
fn problems(inline: &str, beside: &str, containerd: serde_json::Value) -> Vec<Problem> {
    let kubernetes =
        json!({"config": inline, "configFiles": ["own.yaml"], "containerd": containerd});
    let file = cluster_file("v1.33.13", kubernetes);
    let attachments = BTreeMap::from([("own.yaml".to_owned(), beside.to_owned())]);
    let resolved = resolve(&file.to_string(), &attachments, &|_| None);
    resolved.err().unwrap_or_default()
}

fn places(inline: &str, beside: &str) -> Vec<String> {
    let problems = problems(inline, beside, json!({}));
    problems.into_iter().map(|it| it.r#where).collect()
}

#[test]
fn every_error_has_its_location() {
    const CONFIG: &str = "cluster file, kubernetes.config";
    let cluster = |more: &str| format!("{KUBEADM}ClusterConfiguration\n{more}\n");
    let init = |more: &str| format!("{KUBEADM}InitConfiguration\n{more}\n");
    for (text, expected) in [
        (cluster("controlPlaneEndpoint: lb.example:6443"), vec![]),
        (cluster("networking: {dnsDomain: x.local}"), vec![]),
        ("---\n---\n".to_owned(), vec![]),
        ("a: [".to_owned(), vec![String::new()]),
        ("kind: Pod".to_owned(), vec![", document 1".to_owned()]),
        (
            format!(
                "{KUBELET}---\napiVersion: kubeadm.k8s.io/v1beta2\nkind: ClusterConfiguration\n"
            ),
            vec![", document 2".to_owned()],
        ),
        (
            cluster("controlPlaneEndpoint: other:6443\nkubernetesVersion: v1.34.0"),
            vec![
                ", document 1, ClusterConfiguration controlPlaneEndpoint".to_owned(),
                ", document 1, ClusterConfiguration kubernetesVersion".to_owned(),
            ],
        ),
        (
            init("nodeRegistration: {name: other}"),
            vec![", document 1, InitConfiguration nodeRegistration.name".to_owned()],
        ),
    ] {
        let expected: Vec<String> = expected.iter().map(|it| format!("{CONFIG}{it}")).collect();
        assert_eq!(places(&text, ""), expected, "{text}");
    }
    let beside = places("", "kind: Pod");
    assert_eq!(
        beside,
        ["cluster file, kubernetes.configFiles, own.yaml, document 1"]
    );
}

#[test]
fn kubelet_and_containerd_must_use_the_same_cgroup_driver() {
    let cgroupfs = format!("{KUBELET}cgroupDriver: cgroupfs\n");
    for (inline, containerd, right) in [
        ("", json!({}), true),
        ("", json!({"systemdCgroup": false}), false),
        (&*cgroupfs, json!({}), false),
        (&*cgroupfs, json!({"systemdCgroup": false}), true),
        (&*cgroupfs, json!({"dropIns": {"own": "own.yaml"}}), true),
    ] {
        let found = problems(inline, "", containerd.clone());
        assert_eq!(found.is_empty(), right, "{inline} {containerd}: {found:?}");
    }
}

fn examined(version: &str, config: &str) -> Result<Examined, Vec<Problem>> {
    let kubernetes = json!({"config": config, "serviceSubnet": "10.96.0.0/12"});
    let file = cluster_file(version, kubernetes);
    examine(&file.to_string(), &BTreeMap::new(), &|_| None)
}

fn document(kind: Kind, fields: &str) -> String {
    let version = kind.api_version();
    let name = kind.name();
    format!("{{apiVersion: {version}, kind: {name}, {fields}}}\n")
}

/// The documents that agents get, and the warnings.
fn accepted(config: &str) -> (Vec<Value>, Vec<String>) {
    let examined = examined("v1.33.4", config).unwrap_or_else(|it| panic!("{config}: {it:?}"));
    assert_eq!(examined.mistakes, [], "{config}");
    let documents = parse(&examined.spec.cluster.kubeadm_documents).expect("agents read them");
    let documents = documents.into_iter().map(|(_, it)| it);
    (documents.collect(), examined.warnings)
}

#[test]
fn an_error_names_its_field_and_the_correct_form() {
    use Kind::*;
    #[rustfmt::skip]
    let cases = [
        (Cluster, "apiServer: {extraArgs: {audit-log-maxage: '7'}}", "apiServer.extraArgs", r#"[{name: audit-log-maxage, value: "7"}]"#),
        (Cluster, "apiServer: {extraArgs: [{name: audit-log-maxage, value: 7}]}", "apiServer.extraArgs.audit-log-maxage.value", r#"write it as "7""#),
        (Cluster, "scheduler: {extraArgs: [--v=2]}", "scheduler.extraArgs[0]", r#"{name: v, value: "2"}"#),
        (Cluster, "scheduler: {extraArgs: [{name: --v, value: '2'}]}", "scheduler.extraArgs.--v", r#"{name: v, value: "2"}"#),
        (Cluster, "scheduler: {extraArgs: [{profiling: 'false'}]}", "scheduler.extraArgs[0]", "has no name"),
        (Cluster, "apiServer: {certSANs: a.example}", "apiServer.certSANs", r#"["a.example"]"#),
        (Cluster, "certificateValidityPeriod: 365d", "certificateValidityPeriod", "8760h"),
        (Cluster, "apiServer: {certSans: [a.example]}", "apiServer.certSans", "did you mean certSANs?"),
        (Cluster, "apiserver: {}", "apiserver", "did you mean apiServer?"),
        (Cluster, "certSANs: [a.example]", "certSANs", "did you mean apiServer.certSANs?"),
        (Cluster, "maxPods: 50", "maxPods", "KubeletConfiguration document"),
        (Init, "nodeRegistration: {extraArgs: []}", "nodeRegistration.extraArgs", "did you mean kubeletExtraArgs?"),
        (Kubelet, "maxPod: 50", "maxPod", "did you mean maxPods?"),
        (Kubelet, "maxPods: '50'", "maxPods", "must be a whole number"),
        (Kubelet, "failSwapOn: 'false'", "failSwapOn", "without quotes"),
        (Kubelet, "kubeReserved: {cpu: 1}", "kubeReserved.cpu", r#""1""#),
        (KubeProxy, "ipvs: {strictArp: true}", "ipvs.strictArp", "did you mean strictARP?"),
        (KubeProxy, "mode: IPVS", "mode", "did you mean ipvs?"),
        (Cluster, "networking: {serviceSubnet: 172.20.0.0/16}", "networking.serviceSubnet", "kubernetes.serviceSubnet (10.96.0.0/12)"),
        (Cluster, "controllerManager: {extraArgs: [{name: cluster-cidr, value: 10.1.0.0/16}]}", "controllerManager.extraArgs.cluster-cidr", "kubernetes.podSubnet"),
        (Cluster, "apiServer: {extraArgs: [{name: secure-port, value: '443'}]}", "apiServer.extraArgs.secure-port", "6443"),
        (Cluster, "kubernetesVersion: v1.33.0", "kubernetesVersion", "version (v1.33.4)"),
        (Kubelet, "clusterDomain: k8s.local", "clusterDomain", "kubernetes.dnsDomain"),
        (KubeProxy, "clusterCIDR: 10.1.0.0/16", "clusterCIDR", "kubernetes.podSubnet"),
        (Join, "nodeRegistration: {criSocket: 'unix:///run/crio/crio.sock'}", "nodeRegistration.criSocket", "containerd.sock"),
        (Join, "nodeRegistration: {kubeletExtraArgs: [{name: node-labels, value: 'a=b,node-role.kubernetes.io/worker='}]}", "nodeRegistration.kubeletExtraArgs.node-labels", "nodes[].labels"),
        (Cluster, "apiServer: {extraArgs: [{name: anonymous-auth, value: 'false'}]}", "apiServer.extraArgs.anonymous-auth", "AuthenticationConfiguration"),
        (Cluster, "apiServer: {extraArgs: [{name: authorization-mode, value: RBAC}]}", "apiServer.extraArgs.authorization-mode", "Node,RBAC"),
        (Cluster, "apiServer: {extraArgs: [{name: authorization-mode, value: 'Node,RBAC,Webhook'}, {name: enable-bootstrap-token-auth, value: 'false'}]}", "apiServer.extraArgs.enable-bootstrap-token-auth", "bootstrap token"),
        (KubeProxy, "mode: userspace", "mode", "iptables, ipvs or nftables"),
        (Kubelet, "address: 10.0.0.1", "address", "but w1 gets this document too"),
        (KubeProxy, "metricsBindAddress: '10.0.0.2:10249'", "metricsBindAddress", "the address of w1"),
        (Cluster, "etcd: {local: {extraArgs: [{name: listen-metrics-urls, value: 'http://127.0.0.1:2381,http://10.0.0.2:2381'}]}}", "etcd.local.extraArgs.listen-metrics-urls", "but cp1 gets"),
        (Init, "skipPhases: [addon/kube-proxy, etcd]", "skipPhases", "remove it from the document"),
        (Join, "nodeRegistration: {kubeletExtraArgs: [{name: cgroup-driver, value: cgroupfs}]}", "nodeRegistration.kubeletExtraArgs.cgroup-driver", "containerd uses systemd"),
        (Init, "nodeRegistration: {kubeletExtraArgs: [{name: cgroup-driver, value: systemd}, {name: container-runtime, value: remote}]}", "nodeRegistration.kubeletExtraArgs.container-runtime", "was removed"),
        (Cluster, "scheduler: {extraArgs: [{name: port, value: '0'}]}", "scheduler.extraArgs.port", "was removed"),
        (Cluster, "apiServer: {certSANs: ['*.A.example', 'fd00::1', 'a.example:6443']}", "apiServer.certSANs[2]", "without a scheme or a port"),
        (Cluster, "encryptionAlgorithm: RSA2048", "encryptionAlgorithm", "did you mean RSA-2048?"),
        (Cluster, "networking: {podSubnet: 10.244.0.0}", "networking.podSubnet", "is not a CIDR"),
        (Cluster, "networking: {podSubnet: 10.244.0.0/25}", "networking.podSubnet", "/8 to /24"),
        (Cluster, "networking: {podSubnet: 10.100.0.0/16}", "networking.podSubnet", "overlaps the service subnet"),
    ];
    for (kind, fields, field, hint) in cases {
        let found = examined("v1.33.4", &document(kind, fields));
        let found = found.map_or_else(|problems| problems, |it| it.mistakes);
        assert_eq!(found.len(), 1, "{fields}: {found:?}");
        let location = format!("document 1, {} {field}", kind.name());
        assert!(found[0].r#where.ends_with(&location), "{}", found[0]);
        assert!(found[0].to_string().contains(hint), "{}", found[0]);
    }
}

#[test]
fn fields_of_a_newer_kubernetes_pass() {
    let (_, warnings) = accepted(&document(Kind::Kubelet, "defaultPodSysctls: {a: b}"));
    assert!(warnings.is_empty(), "{warnings:?}");
    let (documents, warnings) = accepted(&document(Kind::Kubelet, "someFutureField: {a: 1}"));
    assert_eq!(documents[0]["someFutureField"]["a"], 1);
    assert!(warnings[0].contains("someFutureField"), "{warnings:?}");
    for (field, mistakes) in [("maxPads", 0), ("maxpods", 1)] {
        let newer = examined("v1.99.0", &document(Kind::Kubelet, &format!("{field}: 1")));
        assert_eq!(newer.expect("examined").mistakes.len(), mistakes, "{field}");
    }
}

#[test]
fn a_valid_document_reaches_the_agents_unchanged() {
    let labels = "a=b,node.kubernetes.io/pool=x,topology.kubernetes.io/region=eu,notk8s.io/c=d";
    let arguments = format!(
        "nodeRegistration: {{kubeletExtraArgs: [{{name: node-labels, value: '{labels}'}}, {{name: anonymous-auth, value: 'false'}}]}}"
    );
    let config = format!("# Ours.\n{}", document(Kind::Join, &arguments));
    let examined = examined("v1.33.4", &config).expect("examined");
    assert_eq!((examined.mistakes, examined.warnings), (vec![], vec![]));
    assert_eq!(examined.spec.cluster.kubeadm_documents, [config]);
}

#[test]
fn settings_that_repeat_the_cluster_file_are_removed() {
    for socket in [
        "unix:///var/run/containerd/containerd.sock",
        "/var/run/containerd/containerd.sock",
        "/run/containerd/containerd.sock",
    ] {
        let fields =
            format!("nodeRegistration: {{name: cp1, criSocket: '{socket}', taints: null}}");
        let (documents, _) = accepted(&document(Kind::Init, &fields));
        assert_eq!(documents[0]["nodeRegistration"], json!({}), "{socket}");
    }
    let fields = "controlPlaneEndpoint: LB.example, kubernetesVersion: 1.33.4, apiServer: null";
    let (documents, warnings) = accepted(&document(Kind::Cluster, fields));
    assert_eq!(
        (documents, warnings),
        (vec![Kind::Cluster.document()], vec![])
    );
}

#[test]
fn a_document_sets_the_networks_that_the_file_leaves_out() {
    let fields = "networking: {podSubnet: 192.168.0.0/16, dnsDomain: k8s.local}";
    let examined = examined("v1.33.4", &document(Kind::Cluster, fields)).expect("examined");
    let cluster = &examined.spec.cluster;
    assert_eq!(examined.mistakes, []);
    assert_eq!(cluster.pod_subnet, "192.168.0.0/16");
    assert_eq!(cluster.dns_domain, "k8s.local");
}

/// The fixture is the output of `kubeadm config print init-defaults` of 1.33.4, with both component configurations.
#[test]
fn kubeadms_printed_defaults_are_accepted_without_their_placeholders() {
    let (documents, warnings) = accepted(include_str!("init-defaults.yaml"));
    let sent = json!(documents).to_string();
    for placeholder in ["1.2.3.4", "is node,", "abcdef.0123456789abcdef", "1.33.0"] {
        assert!(!sent.contains(placeholder), "{placeholder}");
        let named = warnings.iter().any(|it| it.contains(placeholder));
        assert!(named, "{placeholder}: {warnings:?}");
    }
    assert_eq!((documents.len(), warnings.len()), (4, 4), "{warnings:?}");
}

/// `kubeadm config migrate` puts these settings in the same places.
#[test]
fn v1beta3_is_converted() {
    let old = |kind, fields| document(kind, fields).replace("v1beta4", "v1beta3");
    let config = [
        old(
            Kind::Cluster,
            "apiServer: {timeoutForControlPlane: 9m, extraArgs: {v: '2', audit-log-path: '-'}}, etcd: {local: {extraArgs: {a: b}}}",
        ),
        old(
            Kind::Join,
            "nodeRegistration: {kubeletExtraArgs: {max-pods: '50'}}, discovery: {timeout: 7m}",
        ),
    ];
    let converted = [
        document(
            Kind::Cluster,
            "apiServer: {extraArgs: [{name: audit-log-path, value: '-'}, {name: v, value: '2'}]}, etcd: {local: {extraArgs: [{name: a, value: b}]}}",
        ),
        document(
            Kind::Init,
            "timeouts: {controlPlaneComponentHealthCheck: 9m}",
        ),
        document(
            Kind::Join,
            "nodeRegistration: {kubeletExtraArgs: [{name: max-pods, value: '50'}]}, timeouts: {discovery: 7m}",
        ),
    ];
    assert_eq!(
        accepted(&config.join("---\n")),
        accepted(&converted.join("---\n"))
    );
}

#[test]
fn the_only_control_plane_may_listen_on_its_own_address() {
    for address in ["10.0.0.1", "0.0.0.0"] {
        let fields =
            format!("scheduler: {{extraArgs: [{{name: bind-address, value: {address}}}]}}");
        let (documents, _) = accepted(&document(Kind::Cluster, &fields));
        assert_eq!(documents[0]["scheduler"]["extraArgs"][0]["value"], address);
    }
}

#[test]
fn a_skipped_addon_phase_disables_the_addon() {
    for (phases, disabled) in [
        ("addon/kube-proxy", "proxy: {disabled: true}"),
        ("addon/coredns", "dns: {disabled: true}"),
        ("addon", "dns: {disabled: true}, proxy: {disabled: true}"),
    ] {
        let (cluster, _) = accepted(&document(Kind::Cluster, disabled));
        let expected = [vec![Kind::Init.document()], cluster].concat();
        for version in ["v1beta3", "v1beta4"] {
            let init = document(Kind::Init, &format!("skipPhases: [{phases}]"));
            let (documents, _) = accepted(&init.replace("v1beta4", version));
            assert_eq!(documents, expected, "{phases} {version}");
        }
    }
}

#[test]
fn the_version_stable_and_a_repeated_hostname_are_removed() {
    let (documents, warnings) = accepted(&document(Kind::Cluster, "kubernetesVersion: stable"));
    assert_eq!(documents, [Kind::Cluster.document()]);
    assert!(warnings[0].contains("v1.33.4"), "{warnings:?}");
    let fields = "nodeRegistration: {kubeletExtraArgs: [{name: hostname-override, value: cp1}]}";
    let (documents, _) = accepted(&document(Kind::Init, fields));
    let arguments = &documents[0]["nodeRegistration"]["kubeletExtraArgs"];
    assert_eq!(arguments, &json!([]));
}

#[test]
fn zero_values_and_trailing_slashes_change_nothing() {
    use Kind::*;
    #[rustfmt::skip]
    let cases = [
        (Init, "dryRun: false, certificateKey: '', localAPIEndpoint: {bindPort: 0}", "localAPIEndpoint: {}"),
        (Join, "dryRun: false, skipPhases: [], discovery: {tlsBootstrapToken: ''}", "dryRun: null"),
        (Cluster, "certificatesDir: ''", "certificatesDir: null"),
        (Cluster, "certificatesDir: /etc/kubernetes/pki/", "certificatesDir: /etc/kubernetes/pki"),
        (Kubelet, "cgroupDriver: '', port: 0, staticPodPath: '', readOnlyPort: 0", "readOnlyPort: 0"),
        (Kubelet, "staticPodPath: /etc/kubernetes/manifests/", "staticPodPath: /etc/kubernetes/manifests"),
    ];
    for (kind, written, plain) in cases {
        assert_eq!(
            accepted(&document(kind, written)),
            accepted(&document(kind, plain))
        );
    }
    let off = examined("v1.33.4", &document(Kubelet, "healthzPort: 0"));
    assert_eq!(off.expect("examined").mistakes.len(), 1);
}

#[test]
fn a_dns_address_outside_the_service_subnet_gets_a_warning() {
    let flag = "JoinConfiguration\nnodeRegistration: {kubeletExtraArgs: [{name: cluster-dns, value: '10.96.0.10,10.3.0.10'}]}";
    for (config, expected) in [
        (format!("{KUBELET}clusterDNS: [10.3.0.10]"), 1),
        (
            format!("{KUBELET}clusterDNS: [169.254.20.10, 10.3.0.10]"),
            1,
        ),
        (
            format!("{KUBELET}clusterDNS: [169.254.20.10, 10.96.0.53]"),
            0,
        ),
        (format!("{KUBEADM}{flag}"), 1),
    ] {
        let (_, mut outside) = accepted(&config);
        outside.retain(|warning| warning.contains("outside of"));
        assert_eq!(outside.len(), expected, "{config}: {outside:?}");
        assert!(
            outside.iter().all(|it| it.contains("10.3.0.10")),
            "{outside:?}"
        );
    }
}
