//! Which step carries a changed setting to a running node, and what restarts for it (pure).

use super::Spec;
use super::settings::{KUBELET_VERSION, MEMBER_FILES, PROXY, VERSION, WORKER_FILES};
use quorate_proto::v1::NodeConfig;

/// It applies to the images of the control planes, CoreDNS and kube-proxy.
pub const IMAGE_REPOSITORY: &str = "ClusterConfiguration.imageRepository";
pub const ETCD: &str = "etcd";
const STATIC_PODS: [(&str, &str); 4] = [
    ("ClusterConfiguration.etcd.local.", ETCD),
    ("ClusterConfiguration.apiServer.", "kube-apiserver"),
    (
        "ClusterConfiguration.controllerManager.",
        "kube-controller-manager",
    ),
    ("ClusterConfiguration.scheduler.", "kube-scheduler"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The setting does not concern the node.
    Nothing,
    /// The update of a control plane or of a standalone etcd member.
    Server,
    /// The update of the kubelet and the container runtime.
    Node,
    /// The node takes the setting only when it joins.
    Join,
}

pub fn of(spec: &Spec, setting: &str, node: &NodeConfig) -> Reach {
    let kubernetes = spec.has_kubelet(node);
    let files = if node.member {
        Reach::Server
    } else {
        Reach::Node
    };
    let registration = match setting.contains(".nodeRegistration.kubeletExtraArgs.") {
        true => Reach::Node,
        false => Reach::Join,
    };
    let (concerned, reach) = match setting.split('.').next().unwrap_or_default() {
        // Without a version, any version of etcd will do.
        _ if setting == VERSION => (
            node.member && !spec.cluster.version.is_empty(),
            Reach::Server,
        ),
        _ if setting == KUBELET_VERSION => (kubernetes, Reach::Node),
        _ if setting.starts_with(MEMBER_FILES) => (node.member, files),
        _ if setting.starts_with(WORKER_FILES) => (node.worker, files),
        "install" if kubernetes => (true, Reach::Node),
        "install" if node.member => (true, Reach::Server),
        // The source changes with each minor version of Kubernetes, of which these nodes have no package.
        "install" => (setting != "install.apt", Reach::Join),
        "kubernetes" | "KubeletConfiguration" | PROXY | "registries" => (kubernetes, Reach::Node),
        "JoinConfiguration" => (node.worker && !node.member, registration),
        // The API server reloads its certificate without a restart.
        _ if setting.starts_with("ClusterConfiguration.apiServer.certSANs.") => {
            (node.member, Reach::Server)
        }
        _ if !static_pods(setting).is_empty() => (node.member, Reach::Server),
        _ => (node.member && !is_cluster_wide(setting), registration),
    };
    if concerned { reach } else { Reach::Nothing }
}

pub fn is_cluster_wide(setting: &str) -> bool {
    const PREFIXES: [&str; 5] = [
        "KubeProxyConfiguration.",
        "ClusterConfiguration.dns.",
        "ClusterConfiguration.proxy.",
        "InitConfiguration.bootstrapTokens",
        IMAGE_REPOSITORY,
    ];
    PREFIXES.iter().any(|prefix| setting.starts_with(prefix))
}

/// The static pods whose manifests the setting changes.
fn static_pods(setting: &str) -> Vec<&'static str> {
    let all = [VERSION, IMAGE_REPOSITORY].contains(&setting)
        || setting.starts_with("ClusterConfiguration.featureGates.");
    let in_no_manifest = setting.contains("ertSANs") || setting.ends_with("etcd.local.dataDir");
    let pods = STATIC_PODS.iter();
    let pods = pods.filter(|(prefix, _)| !in_no_manifest && (all || setting.starts_with(prefix)));
    pods.map(|(_, pod)| *pod).collect()
}

/// What restarts on the node when the setting reaches it.
pub fn restarts(spec: &Spec, setting: &str, node: &NodeConfig) -> Vec<&'static str> {
    match of(spec, setting, node) {
        Reach::Nothing | Reach::Join => Vec::new(),
        Reach::Server | Reach::Node if setting.starts_with("install.") => Vec::new(),
        Reach::Server if !spec.has_kubernetes() => vec![ETCD],
        Reach::Server | Reach::Node if setting.starts_with("files.") => {
            vec!["the components that use the changed files"]
        }
        Reach::Server => {
            let mut pods = static_pods(setting);
            pods.retain(|it| *it != ETCD || spec.holds_etcd(node));
            pods
        }
        Reach::Node
            if ["kubernetes.containerd.", PROXY, "registries."]
                .iter()
                .any(|it| setting.starts_with(it)) =>
        {
            vec!["containerd"]
        }
        Reach::Node => vec!["kubelet"],
    }
}
