//! Derives the desired state from a cluster record, including the completion markers that each node should report.

use super::records::ClusterRecord;
use super::updates;
use quorate_artifacts::Platform;
use quorate_planner::model::{
    Address, Balancing, DesiredEndpoint, DesiredMarkers, DesiredNode, DesiredState, DesiredVolumes,
    Digest, EtcdPlacement, NodeName,
};
use quorate_proto::kubeadm::first_service;
use quorate_proto::v1::Endpoint;
use quorate_spec::file::Mode;
use quorate_spec::{Spec, SpecNode};
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

pub fn desired_state(record: &ClusterRecord) -> DesiredState {
    let spec = &record.spec;
    let kubernetes = spec.has_kubernetes();
    let mut inputs = SharedInputs {
        cluster: to_raw_value(&spec.cluster).unwrap_or_default(),
        installs: BTreeMap::new(),
    };
    DesiredState {
        distribution: spec.distribution(),
        balancing: match spec.mode {
            Mode::None | Mode::External | Mode::Managed if record.endpoint.external => {
                Balancing::External
            }
            Mode::None => Balancing::None,
            Mode::External => Balancing::External,
            Mode::Managed => Balancing::Managed,
        },
        virtual_ip: spec.virtual_ip.clone(),
        node_local: spec.cluster.node_local,
        switching_nodes: record.endpoint.switching_nodes,
        as_adopted: record.adoption.as_ref().is_some_and(|it| !it.changed),
        nodes: spec
            .nodes
            .iter()
            .map(|node| desired_node(record, node, &mut inputs))
            .collect(),
        manifests: (kubernetes && !spec.manifests.is_empty())
            .then(|| match record.addons_changed {
                Some(revision) => digest(&(&spec.manifests, revision)),
                None => digest(&spec.manifests),
            })
            .filter(|it| record.applied_addons.as_ref() != Some(&it.0)),
        endpoint: DesiredEndpoint {
            address: address(spec.cluster.endpoint.as_ref()),
            extra_names: spec.cluster.extra_names.iter().cloned().collect(),
            service: first_service(&spec.cluster.service_subnet)
                .filter(|_| kubernetes)
                .map(|ip| ip.to_string()),
        },
        operation: record.active.current().cloned(),
        suspended_endpoint_rotation: record.active.suspended_endpoint_rotation().cloned(),
        dead_nodes: spec.dead_nodes.clone(),

        storage: spec.storage.is_some(),

        orphans_after_ms: spec.orphans_after_ms,
        update: updates::desired(record),
        volumes: desired_volumes(record),
        services: super::services::desired(record),
    }
}

fn desired_volumes(record: &ClusterRecord) -> DesiredVolumes {
    let settings = record.spec.local_volumes.clone().unwrap_or_default();
    DesiredVolumes {
        has_class: record.spec.local_volumes.is_some(),
        root: quorate_proto::volumes::root(&settings.directory, &record.id),
        keep_ms: u64::from(settings.keep_seconds) * 1_000,
        is_restoring: record.restore.is_some() && record.spec.has_kubernetes(),
    }
}

pub fn address(endpoint: Option<&Endpoint>) -> Address {
    let endpoint = endpoint.cloned().unwrap_or_default();
    Address {
        // Input validation rejects ports beyond 16 bits.
        port: u16::try_from(endpoint.port).unwrap_or_default(),
        host: endpoint.host,
    }
}

pub fn endpoint(address: &Address) -> Endpoint {
    Endpoint::new(address.host.clone(), address.port.into())
}

/// The digest inputs that all nodes share. They are computed once, because there may be thousands of nodes.
struct SharedInputs {
    cluster: Box<RawValue>,
    /// The install digest for each combination of roles.
    installs: BTreeMap<((bool, bool, bool), bool), Digest>,
}

fn desired_node(record: &ClusterRecord, node: &SpecNode, inputs: &mut SharedInputs) -> DesiredNode {
    let spec = &record.spec;
    let config = &node.config;
    // An implied load balancer gets its package by itself, so that a running node becomes one without an installation.
    let balancer = spec.has_balancer_role(config);
    let listens = balancer.then_some((spec.stats_port, &spec.frontends));
    let roles = (config.member, config.worker, balancer);
    let install = inputs
        .installs
        .entry((roles, config.etcd))
        .or_insert_with(|| {
            let distribution = &spec.cluster.distribution;
            let version = &spec.cluster.version;
            let packages = role_packages(spec, node);
            let inputs = (
                distribution,
                version,
                roles,
                packages,
                &spec.containerd,
                &spec.apt,
            );
            let install = match spec.cluster.containerd_version.as_str() {
                "" => digest(&inputs),
                containerd => digest(&(inputs, containerd)),
            };
            // Only containerd keeps these settings. apt gets the proxy with each order.
            match spec.access != Default::default() && spec.has_kubelet(config) {
                true => digest(&(install, &spec.access)),
                false => install,
            }
        });
    let virtual_ip = spec.virtual_ip.as_ref().filter(|_| config.load_balancer);
    let added = added_packages(spec, node);
    // The ID is included so that another cluster from the same file checks the machine again.
    let preflight = digest(&(&record.id, &inputs.cluster, config, listens));
    DesiredNode {
        name: NodeName(config.name.clone()),
        address: config.address.clone(),
        control_plane: config.member,
        worker: config.worker,
        balancer: config.load_balancer,
        peer_url: node.peer_url(),
        etcd: match (config.member, spec.holds_etcd(config)) {
            (false, true) => EtcdPlacement::Dedicated,
            (true, false) => EtcdPlacement::Remote,
            (true, true) | (false, false) => EtcdPlacement::Stacked,
        },
        zone: (!config.zone.is_empty()).then(|| config.zone.clone()),
        markers: DesiredMarkers {
            preflight: virtual_ip
                .map(|ip| digest(&(&preflight, ip)))
                .unwrap_or(preflight),
            // The address is included so that a new one is checked before it is used.
            packages: match added.is_empty() {
                true => Digest::default(),
                false => digest(&(added, virtual_ip)),
            },
            install: install.clone(),
            images: Digest(record.images.clone()),
            configure: configure_digest(record, node),
        },
    }
}

/// The completion marker of a step that a node runs once for its cluster.
pub fn once_marker(record: &ClusterRecord, node: &NodeName) -> String {
    digest(&(&record.id, &node.0)).0
}

/// The completion marker of a control plane's preparation, which is repeated if `kubernetes.config` changes before the node has joined.
pub fn prepare_marker(record: &ClusterRecord, node: &NodeName) -> String {
    match record.spec.has_kubernetes() {
        true => digest(&(&record.id, &node.0, &record.spec.cluster.kubeadm_documents)).0,
        false => once_marker(record, node),
    }
}

/// A marker that an earlier release wrote does not identify the configuration, and counts as current.
pub fn is_outdated(record: &ClusterRecord, node: &NodeName, marker: &str) -> bool {
    marker != prepare_marker(record, node) && marker != once_marker(record, node)
}

/// The digest of a Kubernetes node's labels, taints, zone and provider ID. `None` if it has none.
fn configure_digest(record: &ClusterRecord, node: &SpecNode) -> Option<Digest> {
    let spec = &record.spec;
    let config = &node.config;
    let any = !config.labels.is_empty() || !config.taints.is_empty() || !config.zone.is_empty();
    let wanted = (&config.labels, &config.taints, &config.zone);
    let has_id = !config.provider_id.is_empty();
    let removed = record.removed_at_revision.get(&config.name);
    (spec.has_kubelet(config) && (any || has_id)).then(|| match (removed, has_id) {
        (None, false) => digest(&wanted),
        (Some(left), false) => digest(&(wanted, left)),
        (_, true) => digest(&(wanted, removed, &config.provider_id)),
    })
}

/// The Kubernetes programs, which are installed as packages or as binaries.
pub const PROGRAMS: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];

/// The Debian packages that a node needs, without [`PROGRAMS`].
pub fn packages<'a>(spec: &'a Spec, node: &SpecNode) -> Vec<&'a str> {
    [role_packages(spec, node), added_packages(spec, node)].concat()
}

/// The packages of the settings that an apply can turn on. They are added to a running node without a new installation.
pub fn added_packages<'a>(spec: &'a Spec, node: &SpecNode) -> Vec<&'a str> {
    [
        availability_packages(spec, node),
        extra_packages(spec, node),
    ]
    .concat()
}

/// The packages that the node gets only because `install.packages` lists them.
pub fn extra_packages<'a>(spec: &'a Spec, node: &SpecNode) -> Vec<&'a str> {
    let needed = |name: &&str| {
        role_packages(spec, node).contains(name) || availability_packages(spec, node).contains(name)
    };
    let listed = spec.packages.iter().map(String::as_str);
    listed.filter(|it| !needed(it)).collect()
}

fn availability_packages(spec: &Spec, node: &SpecNode) -> Vec<&'static str> {
    let config = &node.config;
    let mut packages = Vec::new();
    if spec.virtual_ip.is_some() && config.load_balancer {
        packages.push("keepalived");
    }
    let has_proxy = spec.cluster.node_local && (config.member || config.worker);
    if (has_proxy || config.load_balancer) && !spec.has_balancer_role(config) {
        packages.push("haproxy");
    }
    packages
}

fn role_packages(spec: &Spec, node: &SpecNode) -> Vec<&'static str> {
    let mut packages = Vec::new();
    if spec.has_balancer_role(&node.config) {
        packages.push("haproxy");
    }
    if spec.has_kubelet(&node.config) {
        packages.extend([
            "containerd",
            "containernetworking-plugins",
            "conntrack",
            "ethtool",
            "iptables",
            "socat",
        ]);
    }
    if spec.holds_etcd(&node.config) && !spec.runs_static_pods(&node.config) {
        packages.extend(["etcd-server", "etcd-client"]);
    }
    packages
}

/// The packages that a node gets if it has a source for them, because bundles and installers of earlier releases lack them. Without
/// nftables, it cannot pause connections while the virtual IP or etcd's leadership moves, or cut itself off in a drill.
pub fn optional_packages(node: &SpecNode) -> Vec<String> {
    // The coordinators' etcd shares its machine, and installs no packages.
    Vec::from_iter((!node.config.coordinator).then(|| "nftables".to_owned()))
}

/// What a node needs from the artifacts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ArtifactNeeds {
    pub platform: Platform,
    /// "socat", or "kubelet=1.33.13" if the version matters. Includes the Kubernetes programs, which may come in either form.
    pub packages: Vec<String>,
    pub optional_packages: Vec<String>,
    pub programs: Vec<String>,
    pub images: bool,
}

impl ArtifactNeeds {
    pub fn all_packages(&self) -> Vec<String> {
        [&self.packages[..], &self.optional_packages].concat()
    }
}

pub fn needs(spec: &Spec, node: &SpecNode, platform: Platform) -> ArtifactNeeds {
    let kubernetes = spec.has_kubelet(&node.config);
    let asked = |name: &&str| with_version(spec, name);
    let programs: &[&str] = if kubernetes { &PROGRAMS } else { &[] };
    let programs: Vec<String> = programs.iter().map(asked).collect();
    let mut packages: Vec<String> = packages(spec, node).iter().map(asked).collect();
    packages.extend_from_slice(&programs);
    ArtifactNeeds {
        platform,
        packages,
        optional_packages: optional_packages(node),
        programs,
        images: kubernetes,
    }
}

/// What a control plane needs to install charts.
pub fn needs_helm(platform: Platform) -> ArtifactNeeds {
    ArtifactNeeds {
        platform,
        programs: vec!["helm".to_owned()],
        ..ArtifactNeeds::default()
    }
}

/// Appends the version that the cluster file requires to the name of a package or program.
fn with_version(spec: &Spec, name: &str) -> String {
    let follows = if spec.has_kubernetes() {
        PROGRAMS.contains(&name)
    } else {
        name.starts_with("etcd-")
    };
    let version = match name {
        "containerd" => &spec.cluster.containerd_version,
        _ if follows => spec.cluster.version.trim_start_matches('v'),
        _ => "",
    };
    match version {
        "" => name.to_owned(),
        _ => format!("{name}={version}"),
    }
}

pub fn digest(value: &impl Serialize) -> Digest {
    // Serializing these types to memory cannot fail. If it did, the digest would match no node's marker.
    let bytes = serde_json::to_vec(value).unwrap_or_default();
    Digest(hex::encode(&Sha256::digest(bytes)[..16]))
}

/// The marker that a node records when it is prepared for the update of this revision.
pub fn update_digest(record: &ClusterRecord) -> String {
    digest(&(&record.id, record.revision)).0
}
