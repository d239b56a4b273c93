//! Describes a running node: what it is, how it differs from what kubeadm generates, and why quorate could not keep it.

use super::{ca_hash, earlier, others, read_yaml, refusal};
use crate::containerd::host_config;
use crate::context::Context;
use crate::host::logs::redact_flag;
use crate::host::{files, service};
use crate::kubeadm::config::Config;
use crate::kubeadm::etcd_manifest::value as flag;
use crate::kubeadm::kubelet::node_name;
use crate::kubeadm::layout::{KUBELET_CONF, KUBELET_FLAGS};
use crate::kubeadm::{baseline, duplicate_pods, kubelet, pki};
use crate::kubernetes::prelude::*;
use crate::net::http::authority;
use crate::orders::install::packages::installed::Installed;
use crate::orders::install::packages::required;
use crate::orders::install::{prepare_host, runtime};
use crate::orders::kubeadm::control_plane::images::tag_version;
use crate::paths::{KUBELET, Paths};
use k8s_openapi::api::core::v1::Pod;
use quorate_proto::kubeadm::{API_PORT, documents::Kind, external_cloud_provider};
use quorate_proto::releases::dotted;
use quorate_proto::v1::{ClusterConfig, DiscoveredNode, NodeConfig, Problem};
use serde_json::Value;

const API_SERVER: &str = "kube-apiserver.yaml";
const RUNTIME_FLAG: &str = "--container-runtime-endpoint=";
/// The flags of the kubelet's unit in kubeadm's package.
const UNIT_FLAGS: [&str; 3] = [
    "--bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf",
    "--kubeconfig=/etc/kubernetes/kubelet.conf",
    "--config=/var/lib/kubelet/config.yaml",
];

pub async fn discover(context: &Context) -> Result<Option<DiscoveredNode>, Problem> {
    let paths = &context.paths;
    let mut found = earlier::discover(paths).await?;
    let is_node = paths.kubernetes(KUBELET_CONF).exists();
    let Some(hash) = ca_hash(paths).ok().filter(|_| is_node) else {
        return Ok(found.load_balancer.is_some().then_some(found));
    };
    let node = identify(paths, context.node()?)?;
    found.refusals = refusals(paths, &node).await?;
    if found.refusals.is_empty() {
        let generated = generate(context, context.cluster()?, &node).await;
        match generated.and_then(|it| baseline::edits(paths, &it)) {
            Ok(edits) => found.edits = edits,
            Err(problem) => found.refusals.push(Problem {
                code: refusal("").code,
                ..problem
            }),
        }
    }
    let from_kubeadm = flags_in(paths, KUBELET_FLAGS[0]);
    let mut own = kubelet_flags(paths).await;
    own.retain(|it| !from_kubeadm.contains(it) && !UNIT_FLAGS.contains(&it.as_str()));
    found.edits.extend(
        own.iter()
            .map(|it| format!("{} adds {}", kubelet::UNIT, redact_flag(it))),
    );
    if own.iter().any(|it| it.starts_with("--config=")) {
        found.warnings.push(format!("the kubelet does not read {KUBELET}/config.yaml, so changes of the KubeletConfiguration do not reach it"));
    }
    found.warnings.extend(
        duplicate_pods::problem(paths)
            .map(|it| format!("{}; after the adoption: quorate repair StaticPods", it.what)),
    );
    found
        .warnings
        .extend(prepare_host::lost_at_reboot(paths).map(|it| {
            format!(
                "{}; after the adoption: quorate repair KernelSettings",
                it.what
            )
        }));
    let containerd = host_config::current(paths);
    if let Ok(generation) = runtime::generation().await {
        let lost = containerd.overridden_settings(generation).into_iter();
        found.warnings.extend(lost.map(|it| {
            format!("the first update replaces containerd's setting {it}; to keep it, repeat it in kubernetes.containerd.dropIns")
        }));
    }
    let server = read_yaml(&paths.manifest(API_SERVER))?;
    Ok(Some(DiscoveredNode {
        ca_hash: hash,
        kubelet_version: required::version("kubelet").await.unwrap_or_default(),
        server_version: image_version(&server).unwrap_or_default(),
        others: others::on_node(paths),
        packaged: Installed::read().await?.version("kubelet").is_some(),
        restrict_oom_score_adj: containerd.restricts_oom_score_adj(),
        node: Some(node),
        ..found
    }))
}

/// The node's name, address and role according to its files. `assumed` has the values for what they do not show.
pub fn identify(paths: &Paths, assumed: &NodeConfig) -> Result<NodeConfig, Problem> {
    let server: Pod = read_yaml(&paths.manifest(API_SERVER))?;
    let name = node_name(paths);
    let flags = KUBELET_FLAGS.map(|it| flags_in(paths, it)).concat();
    let node_ips = flags
        .iter()
        .rev()
        .find_map(|it| it.strip_prefix("--node-ip="));
    let node_ips = node_ips.into_iter().flat_map(|it| it.split(','));
    let node_ips = Vec::from_iter(node_ips.filter(|it| !["0.0.0.0", "::"].contains(it)));
    let address = flag(&server, "--advertise-address=")
        .or(node_ips.first().map(|it| it.to_string()))
        .unwrap_or_else(|| assumed.address.clone());
    let secondary = match node_ips[..] {
        [first, second] if first == address => second,
        [first, second] if second == address => first,
        _ => "",
    };
    let member = server != Pod::default();
    Ok(NodeConfig {
        name: name.unwrap_or_else(|| assumed.name.clone()),
        address,
        secondary_address: secondary.to_owned(),
        member,
        worker: assumed.worker || !member,
        ..assumed.clone()
    })
}

/// The documents that make new nodes wait for a cloud controller manager, if this node does. The cluster stores no kubelet flags.
pub fn cloud_documents(paths: &Paths) -> Vec<Value> {
    let flags = KUBELET_FLAGS.map(|file| flags_in(paths, file)).concat();
    if !flags.iter().any(|flag| flag == "--cloud-provider=external") {
        return Vec::new();
    }
    let mut documents = vec![Kind::Init.document(), Kind::Join.document()];
    for document in &mut documents {
        document["nodeRegistration"]["kubeletExtraArgs"] = vec![external_cloud_provider()].into();
    }
    documents
}

/// The files that kubeadm generates for this node from the cluster's configuration.
pub async fn generate(
    context: &Context,
    cluster: &ClusterConfig,
    node: &NodeConfig,
) -> Result<baseline::Files, Problem> {
    let config = Config::build(cluster, node)?;
    let mut generated = baseline::kubelet(context, &config, node.member).await?;
    if node.member {
        let etcd = files::read_text(&context.paths.etcd_manifest())?;
        generated.extend(baseline::static_pods(context, &config, Some(&etcd)).await?);
    }
    Ok(generated)
}

pub async fn refusals(paths: &Paths, node: &NodeConfig) -> Result<Vec<Problem>, Problem> {
    let flags = [
        flags_in(paths, KUBELET_FLAGS[0]),
        kubelet_flags(paths).await,
    ]
    .concat();
    let settings: Value = read_yaml(&paths.kubelet("config.yaml"))?;
    let socket = flags
        .iter()
        .rev()
        .find_map(|it| it.strip_prefix(RUNTIME_FLAG));
    let socket = socket.or(settings["containerRuntimeEndpoint"].as_str());
    let socket =
        socket.filter(|it| !it.is_empty() && !it.ends_with("/run/containerd/containerd.sock"));
    let mut found = Vec::from_iter(socket.map(other_runtime));
    if node.member {
        found.extend(control_plane_refusals(paths, node)?);
    }
    Ok(found)
}

pub fn other_runtime(runtime: &str) -> Problem {
    refusal(format!("the kubelet uses the container runtime {runtime}"))
        .because("quorate updates, stops and inspects containers only through containerd's default socket")
        .next("move the node to containerd, then adopt the cluster")
}

pub(super) fn control_plane_refusals(
    paths: &Paths,
    node: &NodeConfig,
) -> Result<Vec<Problem>, Problem> {
    let server = read_yaml(&paths.manifest(API_SERVER))?;
    let etcd = read_yaml(&paths.etcd_manifest())?;
    let peer_url = format!("https://{}", authority(&node.address, 2380));
    let member = flag(&etcd, "--name=").zip(flag(&etcd, "--initial-advertise-peer-urls="));
    let servers = flag(&server, "--etcd-servers=").unwrap_or_default();
    let is_local = ["127.0.0.1", "::1", &node.address]
        .iter()
        .any(|it| servers.contains(&authority(it, 2379)));
    let mut found = Vec::new();
    match member.filter(|_| is_local) {
        None => found.push(
            refusal("etcd does not run in kubeadm's static pod on this control plane")
                .because(format!("kube-apiserver uses {servers}, whose members, certificates and data quorate could not manage"))
                .next("form a new cluster and move the workloads; `quorate import` converts the installer's file"),
        ),
        Some((name, url)) if (&name, &url) != (&node.name, &peer_url) => found.push(
            refusal(format!("the etcd member is {name} at {url}, and not {} at {peer_url}", node.name))
                .because("quorate finds a control plane's member by the node's name and the API server's address")
                .next("remove this control plane from the cluster, adopt the others, and add it again"),
        ),
        Some(_) => {}
    }
    if let Some(port) = flag(&server, "--secure-port=").filter(|it| *it != API_PORT.to_string()) {
        found.push(
            refusal(format!("kube-apiserver listens on port {port}"))
                .because(format!("load balancers and checks use port {API_PORT}"))
                .next(format!(
                    "move the API server to port {API_PORT}, then adopt the cluster"
                )),
        );
    }
    let cas = ["ca", "front-proxy-ca", "etcd/ca"].into_iter();
    let cas = cas.filter(|it| is_local || !it.starts_with("etcd"));
    for problem in cas.filter_map(|it| pki::load_ca(paths, it).err()) {
        found.push(
            refusal(format!(
                "the CA key {} is missing or unusable",
                problem.r#where
            ))
            .because("without it, quorate can neither renew certificates nor add a control plane")
            .next("put the key there, then adopt the cluster"),
        );
    }
    Ok(found)
}

/// The version in the tag of a static pod's image.
pub fn image_version(pod: &Pod) -> Option<String> {
    Some(format!("v{}", dotted(tag_version(pod.image()?)?)))
}

/// The arguments of the running kubelet.
async fn kubelet_flags(paths: &Paths) -> Vec<String> {
    let process = service::property(kubelet::UNIT, "MainPID")
        .await
        .unwrap_or_default();
    let command = files::text_or_empty(&paths.at(&format!("/proc/{process}/cmdline")));
    let mut flags: Vec<String> = Vec::new();
    for word in command.split_terminator('\0').skip(1) {
        match flags
            .last_mut()
            .filter(|it| !word.starts_with('-') && !it.contains('='))
        {
            Some(flag) => *flag = format!("{flag}={word}"),
            None => flags.push(word.to_owned()),
        }
    }
    flags
}

/// The flags in a file of variables.
fn flags_in(paths: &Paths, file: &str) -> Vec<String> {
    let text = files::text_or_empty(&paths.at(file));
    let values = text
        .lines()
        .filter(|it| !it.starts_with('#'))
        .filter_map(|it| it.split_once('='));
    let words = values.flat_map(|it| it.1.trim().trim_matches(['"', '\'']).split_whitespace());
    words.map(str::to_owned).collect()
}
