//! Golden and table tests of kubeadm's configuration.

use super::*;
use crate::testing::fixtures::{member_at, node_at, strings};
use crate::testing::temp_root::{temp_paths, write_private};
use quorate_proto::kubeadm::CRI_SOCKET;
use quorate_proto::kubeadm::ours::CERTIFICATES;
use quorate_proto::v1::Endpoint;

fn cluster() -> ClusterConfig {
    ClusterConfig {
        version: "v1.33.13".to_owned(),
        endpoint: Some(Endpoint::new("10.0.0.50", 6443)),
        extra_names: vec!["api.example".to_owned(), "10.0.0.50".to_owned()],
        pod_subnet: "10.244.0.0/16".to_owned(),
        service_subnet: "10.96.0.0/12".to_owned(),
        dns_domain: "cluster.local".to_owned(),
        ..ClusterConfig::default()
    }
}

fn node() -> NodeConfig {
    NodeConfig {
        member: true,
        ..node_at("cp1", "10.0.0.11")
    }
}

fn default_config() -> Config {
    Config::build(&cluster(), &node()).unwrap()
}

fn with_documents(texts: &[&str]) -> Result<Config, Problem> {
    let cluster = ClusterConfig {
        kubeadm_documents: strings(texts),
        ..cluster()
    };
    Config::build(&cluster, &node())
}

fn parsed(text: &str) -> Vec<Value> {
    quorate_proto::yaml::from_multiple(text).unwrap()
}

#[test]
fn only_the_kubelets_of_a_new_cluster_reserve_memory() {
    let (_root, paths) = temp_paths();
    write_private(&paths, "/proc/meminfo", "MemTotal: 8000000 kB\n");
    for (defaults, reserves) in [(Defaults::Kubeadm, false), (Defaults::Protective, true)] {
        let mut cluster = cluster();
        cluster.set_defaults(defaults);
        let control_plane = Config::on(&paths, &cluster, &node()).unwrap().for_init();
        assert_eq!(control_plane.contains("eviction-hard"), reserves);
        let worker = NodeConfig {
            member: false,
            ..node()
        };
        let worker = Config::on(&paths, &cluster, &worker).unwrap();
        let joins = worker.for_join("", &[]);
        let updates = worker.with_join_settings().for_init();
        for text in [control_plane, joins, updates] {
            assert_eq!(text.contains("system-reserved"), reserves, "{text}");
            assert!(text.contains("node-ip"), "{text}");
        }
    }
}

/// Builds with one user document, given from the value of its `kind` on.
fn with_document(text: &str) -> Result<Config, Problem> {
    with_documents(&[&format!("apiVersion: kubeadm.k8s.io/v1beta4\nkind: {text}")])
}

/// The taints of a control plane that is also a worker.
fn taints_of_a_worker_too(cluster: &ClusterConfig) -> Vec<Value> {
    let both = NodeConfig {
        worker: true,
        ..node()
    };
    let config = Config::build(cluster, &both).unwrap();
    config.control_plane_taints()
}

#[test]
fn renders_the_defaults_for_a_control_plane() {
    let text = default_config().for_init();
    assert_eq!(
        parsed(&text),
        [
            json!({
                "apiVersion": "kubeadm.k8s.io/v1beta4",
                "kind": "InitConfiguration",
                "localAPIEndpoint": {"advertiseAddress": "10.0.0.11", "bindPort": 6443},
                "nodeRegistration": {
                    "name": "cp1",
                    "criSocket": "unix:///run/containerd/containerd.sock",
                    "kubeletExtraArgs": [{"name": "node-ip", "value": "10.0.0.11"}],
                },
            }),
            json!({
                "apiVersion": "kubeadm.k8s.io/v1beta4",
                "kind": "ClusterConfiguration",
                "apiServer": {"certSANs": ["10.0.0.50", "api.example"]},
                "certificatesDir": "/etc/kubernetes/pki",
                "controlPlaneEndpoint": "10.0.0.50:6443",
                "encryptionAlgorithm": "ECDSA-P256",
                "kubernetesVersion": "v1.33.13",
                "networking": {
                    "dnsDomain": "cluster.local",
                    "podSubnet": "10.244.0.0/16",
                    "serviceSubnet": "10.96.0.0/12",
                },
            }),
            json!({"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}),
            json!({"apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration"}),
        ]
    );
}

#[test]
fn user_values_override_unguarded_fields() {
    let config = with_documents(&[
        "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nencryptionAlgorithm: RSA-2048\n\
         apiServer: {certSANs: [extra.example], extraArgs: [{name: v, value: '2'}]}\netcd: {local: {dataDir: /srv/etcd}}\n",
        "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\ncgroupDriver: cgroupfs\nfailSwapOn: false\n\
         ---\napiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\n\
         nodeRegistration: {kubeletExtraArgs: [{name: v, value: '3'}]}\n",
    ])
    .unwrap();
    let documents = parsed(&config.for_init());
    assert_eq!(
        documents[0]["nodeRegistration"]["kubeletExtraArgs"],
        json!([{"name": "node-ip", "value": "10.0.0.11"}, {"name": "v", "value": "3"}])
    );
    assert_eq!(documents[1]["encryptionAlgorithm"], "RSA-2048");
    assert_eq!(
        documents[1]["apiServer"]["certSANs"],
        json!(["10.0.0.50", "api.example", "extra.example"])
    );
    assert_eq!(documents[2]["cgroupDriver"], "cgroupfs");
    assert_eq!(config.etcd_data(), "/srv/etcd");
}

#[test]
fn an_empty_data_directory_means_the_default() {
    let config = with_document("ClusterConfiguration\netcd: {local: {dataDir: ''}}\n").unwrap();
    assert_eq!(config.etcd_data(), "/var/lib/etcd");
}

#[test]
fn a_member_keeps_its_data_where_it_is() {
    let moved = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\netcd: {local: {dataDir: /srv/etcd}}\n";
    for documents in [&[][..], &[moved]] {
        let config = with_documents(documents).unwrap();
        let config = config.with_etcd_data("/var/lib/before");
        assert_eq!(config.etcd_data(), "/var/lib/before");
    }
}

#[test]
fn a_guarded_field_is_refused_by_name() {
    let problem =
        with_document("ClusterConfiguration\ncontrolPlaneEndpoint: other:6443\n").unwrap_err();
    assert_eq!(problem.r#where, "ClusterConfiguration controlPlaneEndpoint");
}

/// kubeadm parses some of these as addresses, and others as host and port.
#[test]
fn ipv6_is_bracketed_where_a_port_follows() {
    let cluster = ClusterConfig {
        endpoint: Some(Endpoint::new("fd00::50", 8443)),
        extra_names: vec!["fd00::51".to_owned()],
        pod_subnet: "fd00:10:244::/56".to_owned(),
        service_subnet: "fd00:10:96::/112".to_owned(),
        ..cluster()
    };
    let node = NodeConfig {
        address: "fd00::11".to_owned(),
        ..node()
    };
    let member = member_at("cp1", "https://[fd00::11]:2380");
    let config = Config::build(&cluster, &node).unwrap();
    let init = parsed(&config.for_init());
    let joining = parsed(&config.for_existing_etcd(&[member]));
    let worker = parsed(&config.for_join("abcdef.0123456789abcdef", &[]));
    let node_ip = json!({"name": "node-ip", "value": "fd00::11"});
    for document in [&init[0], &worker[0]] {
        assert_eq!(document["nodeRegistration"]["kubeletExtraArgs"][0], node_ip);
    }
    assert_eq!(init[0]["localAPIEndpoint"]["advertiseAddress"], "fd00::11");
    assert_eq!(init[1]["controlPlaneEndpoint"], "[fd00::50]:8443");
    assert_eq!(
        init[1]["apiServer"]["certSANs"],
        json!(["fd00::50", "fd00::51"])
    );
    assert_eq!(init[1]["networking"]["podSubnet"], "fd00:10:244::/56");
    assert_eq!(init[1]["networking"]["serviceSubnet"], "fd00:10:96::/112");
    let members = json!({"name": "initial-cluster", "value": "cp1=https://[fd00::11]:2380"});
    assert_eq!(joining[1]["etcd"]["local"]["extraArgs"][0], members);
    let discovery = &worker[0]["discovery"]["bootstrapToken"];
    assert_eq!(discovery["apiServerEndpoint"], "[fd00::50]:8443");
}

#[test]
fn a_joining_etcd_gets_its_members_and_keeps_the_users_arguments() {
    let config = with_document(
        "ClusterConfiguration\n\
         etcd: {local: {extraArgs: [{name: quota-backend-bytes, value: '8'}]}}\n",
    )
    .unwrap();
    let members = [("cp1", "10.0.0.11"), ("cp2", "10.0.0.12")]
        .map(|(name, address)| member_at(name, &format!("https://{address}:2380")));
    let documents = parsed(&config.for_existing_etcd(&members));
    assert_eq!(
        documents[1]["etcd"]["local"]["extraArgs"],
        json!([
            {"name": "quota-backend-bytes", "value": "8"},
            {"name": "initial-cluster", "value": "cp1=https://10.0.0.11:2380,cp2=https://10.0.0.12:2380"},
            {"name": "initial-cluster-state", "value": "existing"},
        ])
    );
    // The configuration that is stored in the cluster does not include the member list.
    assert!(!config.for_init().contains("initial-cluster"));
}

#[test]
fn only_the_certs_phase_uses_the_staging_directory() {
    let config = default_config();
    let staged = parsed(&config.for_certificates("/staged"));
    assert_eq!(staged[1]["certificatesDir"], "/staged");
    assert_eq!(
        parsed(&config.for_init())[1]["certificatesDir"],
        CERTIFICATES
    );
}

#[test]
fn a_worker_joins_through_the_endpoint() {
    let cluster = ClusterConfig {
        ignore_preflight_errors: vec!["SystemVerification".to_owned()],
        ..cluster()
    };
    let worker = NodeConfig {
        worker: true,
        ..node_at("w1", "10.0.0.21")
    };
    let config = Config::build(&cluster, &worker).unwrap();
    let text = config.for_join("abcdef.0123456789abcdef", &["sha256:00".to_owned()]);
    assert_eq!(
        parsed(&text),
        [json!({
            "apiVersion": "kubeadm.k8s.io/v1beta4",
            "kind": "JoinConfiguration",
            "discovery": {"bootstrapToken": {
                "apiServerEndpoint": "10.0.0.50:6443",
                "token": "abcdef.0123456789abcdef",
                "caCertHashes": ["sha256:00"],
            }},
            "nodeRegistration": {
                "name": "w1",
                "criSocket": CRI_SOCKET,
                "ignorePreflightErrors": ["SystemVerification"],
                "kubeletExtraArgs": [{"name": "node-ip", "value": "10.0.0.21"}],
            },
        })]
    );
}

#[test]
fn control_plane_taints_depend_on_roles_and_user_settings() {
    let default =
        vec![json!({"key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule"})];
    assert_eq!(default_config().control_plane_taints(), default);
    assert!(taints_of_a_worker_too(&cluster()).is_empty());
    let own = with_document(
        "InitConfiguration\nnodeRegistration: {taints: [{key: a, effect: NoExecute}]}\n",
    );
    assert_eq!(
        own.unwrap().control_plane_taints(),
        [json!({"key": "a", "effect": "NoExecute"})]
    );
}

#[test]
fn a_control_plane_that_is_a_worker_keeps_only_the_users_other_taints() {
    let cluster = ClusterConfig {
        kubeadm_documents: vec![
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: InitConfiguration\nnodeRegistration: {taints: \
             [{key: node-role.kubernetes.io/control-plane, effect: NoSchedule}, {key: a, effect: NoExecute}]}\n"
                .to_owned(),
        ],
        ..cluster()
    };
    assert_eq!(
        taints_of_a_worker_too(&cluster),
        [json!({"key": "a", "effect": "NoExecute"})]
    );
}

#[test]
fn the_service_account_key_is_rsa_unless_the_user_chose_an_algorithm() {
    let algorithm = |text: String| parsed(&text)[1]["encryptionAlgorithm"].clone();
    let plain = default_config();
    assert_eq!(algorithm(plain.for_service_account_key("/x")), "RSA-2048");
    assert_eq!(algorithm(plain.for_certificates("/x")), "ECDSA-P256");
    let own = with_document("ClusterConfiguration\nencryptionAlgorithm: RSA-4096\n");
    assert_eq!(
        algorithm(own.unwrap().for_service_account_key("/x")),
        "RSA-4096"
    );
}

#[test]
fn user_tokens_replace_the_throwaway_token() {
    let plain = default_config();
    let tokens =
        &parsed(&plain.for_cluster_objects("aaaaaa.bbbbbbbbbbbbbbbb"))[0]["bootstrapTokens"];
    assert_eq!(tokens[0]["groups"], json!(["system:bootstrappers:unused"]));
    assert!(!plain.has_user_tokens());
    let own =
        with_document("InitConfiguration\nbootstrapTokens: [{token: cccccc.dddddddddddddddd}]\n")
            .unwrap();
    assert!(own.has_user_tokens());
    assert!(
        !own.for_cluster_objects("aaaaaa.bbbbbbbbbbbbbbbb")
            .contains("aaaaaa")
    );
}

#[test]
fn a_cluster_without_a_version_is_refused() {
    let cluster = ClusterConfig {
        version: String::new(),
        ..cluster()
    };
    let problem = Config::build(&cluster, &node()).unwrap_err();
    assert!(problem.what.contains("no Kubernetes version"), "{problem}");
}
