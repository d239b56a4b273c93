//! Validates a cluster file and fills in its defaults. All errors are reported, not only the first.

pub mod access;
mod cloud;
mod cluster;
mod documents;
mod endpoint;
mod entrances;
mod high_availability;
mod install;
pub mod kubelet_names;
mod nodes;
#[cfg(test)]
mod tests;

use super::backups::{self, Backups};
use super::documents::Documents;
use super::file::{self, ClusterFile, Mode, Role};
use super::files::{self, SpecFile};
use super::https::{self, Https};
use super::kubeadm::Findings;
use super::maintenance::{self, Maintenance};
use super::rollout::{self, Rollout};
use super::snapshots::{self, Snapshots};
use super::storage::{self, Storage};
use super::volumes::{self, LocalVolumes, VolumeBackups};
use super::{
    FieldError, addon_security, addon_subnets, address, dead_nodes, orphans, probes, traefik,
};
use quorate_planner::model::{DeadNodeSettings, Distribution, IndexedVec, Keyed, Publishing};
use quorate_proto::check::is_ignored;
use quorate_proto::kubeadm::documents as kubeadm_documents;
use quorate_proto::kubeadm::security;
use quorate_proto::kubeadm::security::PodSecurity;
use quorate_proto::v1::{
    self, AptSource, CheckName, ClusterConfig, Code, ContainerdConfig, Manifest, NetworkAccess,
    NodeConfig, Problem,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub const API_PORT: u16 = 6443;
pub const ETCD_CLIENT_PORT: u16 = 2379;
pub const STATS_PORT: u16 = 8080;

/// The resolved cluster file, which is stored as the cluster's desired state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spec {
    pub cluster: ClusterConfig,
    /// `cluster.kubeadm_documents` is rendered from this when a file is applied, so that a new release changes no node.
    #[serde(default)]
    pub documents: Documents,
    pub mode: Mode,
    #[serde(default)]
    pub virtual_ip: Option<String>,
    pub stats_port: u16,
    /// Where the statistics answer besides loopback.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stats_addresses: Vec<String>,
    pub frontends: Vec<SpecFrontend>,
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub publishing: Publishing,
    /// The control planes are the load balancers, although the file gives no node that role.
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub implied_balancers: bool,
    /// The first and the last of the `manifests` are Traefik's.
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub has_traefik: bool,
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub ingress: traefik::settings::Settings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub https: Option<Https>,
    pub nodes: IndexedVec<SpecNode>,
    pub manifests: Vec<Manifest>,
    pub containerd: Option<ContainerdConfig>,
    pub apt: Option<AptSource>,
    pub hold: bool,
    /// `install.packages`, sorted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub packages: Vec<String>,
    #[serde(default)]
    pub snapshots: Snapshots,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<Backups>,
    #[serde(default)]
    pub storage: Option<Storage>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_volumes: Option<LocalVolumes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_backups: Option<VolumeBackups>,
    #[serde(default)]
    pub dead_nodes: DeadNodeSettings,
    /// How often an external load balancer is probed.
    #[serde(default = "probes::default_probes")]
    pub probes: u32,
    /// How long an orphan must exist before it is cleaned up.
    #[serde(default = "orphans::default_after_ms")]
    pub orphans_after_ms: u64,
    /// The images that the add-ons' manifests use, and `kubernetes.images`.
    #[serde(default)]
    pub images: Vec<String>,
    #[serde(default)]
    pub kubelet_names: Vec<String>,
    #[serde(default)]
    pub rollout: Rollout,
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub maintenance: Maintenance,
    #[serde(default)]
    pub files: Vec<SpecFile>,
    #[serde(default)]
    pub access: NetworkAccess,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpecFrontend {
    pub name: String,
    pub port: u16,
    pub backend_port: u16,
    pub to: file::Target,
}

impl SpecFrontend {
    /// Whether it forwards to this node.
    pub fn leads_to(&self, node: &NodeConfig) -> bool {
        match self.to {
            file::Target::ControlPlanes => node.member,
            file::Target::Workers => node.worker,
            file::Target::All => node.member || node.worker,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpecNode {
    pub config: NodeConfig,
}

impl Keyed for SpecNode {
    fn names(&self) -> impl Iterator<Item = &str> {
        std::iter::once(self.config.name.as_str())
    }

    fn is_central(&self) -> bool {
        self.config.member || self.config.load_balancer || self.config.etcd
    }
}

impl Spec {
    pub fn members(&self) -> impl Iterator<Item = &SpecNode> {
        self.nodes.central().filter(|node| node.config.member)
    }

    pub fn balancers(&self) -> impl Iterator<Item = &SpecNode> {
        self.nodes
            .central()
            .filter(|node| node.config.load_balancer)
    }

    /// Whether the cluster file gives the node the role load-balancer.
    pub fn has_balancer_role(&self, node: &NodeConfig) -> bool {
        node.load_balancer && !self.implied_balancers
    }

    /// The add-ons that `kubernetes.addons` lists.
    pub fn listed_addons(&self) -> &[Manifest] {
        match &self.manifests[..] {
            [_, listed @ .., _] if self.has_traefik => listed,
            all => all,
        }
    }

    /// Whether nodes of their own hold the etcd of this kubeadm cluster.
    pub fn has_external_etcd(&self) -> bool {
        self.nodes.central().any(|node| node.config.etcd)
    }

    pub fn holds_etcd(&self, node: &NodeConfig) -> bool {
        node.etcd || (node.member && !self.has_external_etcd())
    }

    /// The nodes that hold etcd. Unless etcd is external, they are the same as [`Spec::members`].
    pub fn etcd_members(&self) -> impl Iterator<Item = &SpecNode> {
        self.nodes
            .central()
            .filter(|node| self.holds_etcd(&node.config))
    }

    /// The nodes that run an API server, an etcd member or both.
    pub fn servers(&self) -> impl Iterator<Item = &SpecNode> {
        self.nodes
            .central()
            .filter(|node| node.config.member || node.config.etcd)
    }

    pub fn node(&self, name: &str) -> Option<&SpecNode> {
        self.nodes.first(name)
    }

    /// Whether `ignorePreflightErrors` covers the check.
    pub fn ignores(&self, check: CheckName) -> bool {
        is_ignored(&self.cluster.ignore_preflight_errors, check)
    }

    pub fn distribution(&self) -> Distribution {
        match self.cluster.distribution() {
            v1::Distribution::Kubeadm => Distribution::Kubeadm,
            v1::Distribution::Etcd | v1::Distribution::Unspecified => Distribution::Etcd,
        }
    }

    pub fn has_kubernetes(&self) -> bool {
        self.distribution().has_kubernetes()
    }

    /// Whether the node is a Kubernetes node, with a kubelet, pods and a Node object.
    pub fn has_kubelet(&self, node: &NodeConfig) -> bool {
        self.has_kubernetes() && (node.member || node.worker)
    }

    /// Whether the node runs an API server, and its etcd member if it holds one, as static pods. Any other member is a systemd service.
    pub fn runs_static_pods(&self, node: &NodeConfig) -> bool {
        self.has_kubernetes() && node.member
    }

    /// The role that the cluster file gives to [`Spec::members`].
    pub fn member_role(&self) -> Role {
        Role::of_members(self.distribution())
    }

    /// Whether the API servers use quorate's encryption configuration.
    pub fn encrypts_secrets(&self) -> bool {
        security::names(&self.cluster.kubeadm_documents, security::ENCRYPTION_CONFIG)
    }

    /// Whether the ClusterConfiguration turns off kubeadm's CoreDNS.
    pub fn disables_dns(&self) -> bool {
        let documents =
            kubeadm_documents::parse(&self.cluster.kubeadm_documents).unwrap_or_default();
        let of_cluster = documents
            .iter()
            .filter(|(kind, _)| *kind == kubeadm_documents::Kind::Cluster);
        let mut settings = of_cluster.filter_map(|(_, it)| it.pointer("/dns/disabled"));
        settings
            .next_back()
            .is_some_and(|disabled| *disabled == true)
    }

    pub fn has_charts(&self) -> bool {
        self.manifests.iter().any(|it| it.chart.is_some())
    }

    /// `None` if the data of volumes is not backed up.
    pub fn volume_schedule(&self) -> Option<VolumeBackups> {
        let backups = self.backups.as_ref()?;
        (!backups.without_volumes).then(|| self.volume_backups.clone().unwrap_or_default())
    }

    pub fn api_port(&self) -> u16 {
        self.distribution().server_port()
    }
}

impl SpecNode {
    pub fn peer_url(&self) -> String {
        format!(
            "https://{}:{}",
            address::bracketed(&self.config.address),
            quorate_proto::ports::EtcdPorts::of(&self.config).peer
        )
    }
}

/// Looks up an enrolled agent's address by node name, for nodes that have no address in the file.
pub type KnownAddress<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Where a cluster file comes from, which the place of each problem says.
#[derive(Clone, Copy)]
pub enum Origin<'a> {
    /// A file that the user knows under this name.
    File(&'a str),
    /// quorate has written the file from a running cluster.
    Adoption,
}

const FILE_NAME: &str = "cluster file";
pub const CLUSTER_FILE: Origin<'static> = Origin::File(FILE_NAME);

impl<'a> Origin<'a> {
    fn name(self) -> &'a str {
        match self {
            Origin::File(name) => name,
            Origin::Adoption => FILE_NAME,
        }
    }

    pub fn place(self, field: &str) -> String {
        match self {
            Origin::File(name) => format!("{name}, {field}"),
            Origin::Adoption => format!("the cluster's {field}"),
        }
    }
}

/// A usable cluster file with its remaining findings.
pub struct Examined {
    pub spec: Spec,
    /// Errors in the kubeadm documents or subnets that earlier releases accepted, so a running cluster may have them.
    pub mistakes: Vec<Problem>,
    pub warnings: Vec<String>,
    /// The kubeadm documents before they were normalized, which is how earlier releases stored them.
    pub documents_as_written: Vec<String>,
}

/// Resolves the file of a new cluster, for which every error is fatal.
pub fn resolve(
    text: &str,
    attachments: &BTreeMap<String, String>,
    known: KnownAddress<'_>,
) -> Result<Spec, Vec<Problem>> {
    let examined = examine(text, attachments, known)?;
    match examined.mistakes.is_empty() {
        true => Ok(examined.spec),
        false => Err(examined.mistakes),
    }
}

/// Resolves a valid file that has no attachments.
#[cfg(any(test, feature = "testing"))]
pub fn valid(text: &str) -> Spec {
    let resolved = resolve(text, &BTreeMap::new(), &|_| None);
    resolved.unwrap_or_else(|problems| panic!("{text}: {problems:?}"))
}

pub fn examine(
    text: &str,
    attachments: &BTreeMap<String, String>,
    known: KnownAddress<'_>,
) -> Result<Examined, Vec<Problem>> {
    examine_from(CLUSTER_FILE, text, attachments, known)
}

pub fn examine_from(
    origin: Origin<'_>,
    text: &str,
    attachments: &BTreeMap<String, String>,
    known: KnownAddress<'_>,
) -> Result<Examined, Vec<Problem>> {
    examine_parsed(origin, &parse(origin, text)?, attachments, known)
}

/// Resolves a file without its add-ons, and makes up the addresses that only its machines know.
pub fn without_machines(
    text: &str,
    attachments: &BTreeMap<String, String>,
) -> Result<Spec, Vec<Problem>> {
    let mut parsed = parse(CLUSTER_FILE, text)?;
    parsed.kubernetes.addons.clear();
    let position = |name: &str| parsed.nodes.iter().position(|node| node.name == name);
    let made_up = |name: &str| address::placeholder(position(name)?);
    Ok(examine_parsed(CLUSTER_FILE, &parsed, attachments, &made_up)?.spec)
}

fn parse(origin: Origin<'_>, text: &str) -> Result<ClusterFile, Vec<Problem>> {
    file::parse(text).map_err(|error| {
        // An IPv6 address with a port is a list to YAML.
        let next = match error.contains("expected string scalar") {
            true => "write a single value, in quotes if it begins with [ or {",
            false => "correct the file",
        };
        vec![
            Problem::new(Code::FileSyntax, "cannot parse the cluster file")
                .at(origin.name())
                .because(error)
                .next(format!(
                    "{next}; the fields are described in `man quorate-cluster-file`"
                )),
        ]
    })
}

fn examine_parsed(
    origin: Origin<'_>,
    parsed: &ClusterFile,
    attachments: &BTreeMap<String, String>,
    known: KnownAddress<'_>,
) -> Result<Examined, Vec<Problem>> {
    let mut resolver = Resolver {
        origin,
        file: parsed,
        attachments,
        known,
        problems: Vec::new(),
        findings: Findings::default(),
    };
    let texts = resolver.document_texts();
    let spec = resolver.run(&texts);
    resolver
        .findings
        .warnings
        .extend([kubelet_names::warnings(&spec), cloud::warnings(&spec)].concat());
    let Findings { mistakes, warnings } = resolver.findings;
    if !resolver.problems.is_empty() {
        return Err([resolver.problems, mistakes].concat());
    }
    Ok(Examined {
        spec,
        mistakes,
        warnings,
        documents_as_written: texts,
    })
}

/// Whether this is a valid name for a cluster, node or frontend.
pub fn is_name(name: &str) -> bool {
    let plain = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'.';
    !name.is_empty()
        && name.len() <= 63
        && name.bytes().all(plain)
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.ends_with(|c: char| c.is_ascii_alphanumeric())
}

/// The host of the endpoint if the file names none.
pub fn default_host<'a>(
    nodes: impl Iterator<Item = &'a SpecNode>,
    mode: Mode,
    virtual_ip: Option<&str>,
) -> Option<String> {
    let first = nodes.map(|node| &node.config).find(|node| match mode {
        Mode::Managed => node.load_balancer,
        Mode::None | Mode::External => node.member,
    });
    let address = first.map(|node| node.address.as_str());
    virtual_ip.or(address).map(str::to_owned)
}

struct Resolver<'a> {
    origin: Origin<'a>,
    file: &'a ClusterFile,
    attachments: &'a BTreeMap<String, String>,
    known: KnownAddress<'a>,
    problems: Vec<Problem>,
    findings: Findings,
}

impl Resolver<'_> {
    fn run(&mut self, texts: &[String]) -> Spec {
        self.check_name("name", &self.file.name.clone());
        let nodes = self.nodes();
        self.check_topology(&nodes);
        let virtual_ip = self.virtual_ip(&nodes);
        let endpoint = self.endpoint(&nodes, virtual_ip.as_deref());
        self.check_ports(&nodes, &endpoint);
        let kubernetes = self.file.distribution.has_kubernetes();
        let documents = self.read_documents(texts);
        let mut cluster = self.cluster(&nodes, endpoint, texts, &documents);
        self.check_virtual_ip_subnets(virtual_ip.as_deref(), &cluster);
        cluster.kubeadm_documents = self.check_documents(documents, &cluster, &nodes);
        self.check_external_etcd(&nodes, &cluster);
        let documents = self.with_generated(std::mem::take(&mut cluster.kubeadm_documents));
        cluster.kubeadm_documents = documents.render();
        let manifests = self.manifests();
        let https = self.or_report(https::resolve(self.file, self.attachments));
        let ingress = traefik::settings::Settings::resolve(self.file.ingress.as_ref());
        let ingress = self.or_report(ingress);
        let manifests = self.with_traefik(
            manifests,
            &nodes,
            &cluster.pod_subnet,
            https.as_ref(),
            &ingress,
        );
        if kubernetes {
            for manifest in manifests.iter().filter(|it| it.chart.is_none()) {
                self.check_manifest(manifest);
            }
            self.check_addon_ports(&nodes, &manifests);
            let nodes = Vec::from_iter(nodes.iter().map(|it| &it.config));
            let differing = addon_subnets::warnings(&manifests, &cluster.pod_subnet, &nodes);
            self.findings.warnings.extend(differing);
            let level = self
                .file
                .security
                .map_or(PodSecurity::Privileged, |section| section.pod_security);
            self.findings
                .warnings
                .extend(addon_security::warnings(&manifests, level));
        }
        let prove_within = self.file.load_balancer.prove_within.as_deref();
        Spec {
            cluster,
            documents,
            mode: self.file.load_balancer.mode,
            virtual_ip,
            stats_port: self.file.load_balancer.stats_port.unwrap_or(STATS_PORT),
            stats_addresses: self.stats_addresses(),
            frontends: self.frontends(),
            publishing: self.publishing(),
            implied_balancers: self.implies_balancers(),
            has_traefik: self.file.has_traefik(),
            ingress,
            https,
            nodes: nodes.into(),
            images: self.images(&manifests),
            manifests,
            containerd: kubernetes.then(|| self.containerd()),
            apt: self.apt(),
            hold: self.file.install.hold.unwrap_or(true),
            packages: self.packages(),
            snapshots: self.or_report(snapshots::resolve(&self.file.snapshots)),
            backups: self.or_report(backups::resolve(
                self.file.backups.as_ref(),
                self.attachments,
            )),
            storage: self.or_report(storage::resolve(&self.file.storage, kubernetes)),
            local_volumes: self.or_report(volumes::local(&self.file.storage, kubernetes)),
            volume_backups: self.or_report(volumes::backups(
                self.file
                    .backups
                    .as_ref()
                    .and_then(|it| it.volumes.as_ref()),
                kubernetes,
            )),
            dead_nodes: self.or_report(dead_nodes::resolve(self.file)),
            probes: self.or_report(probes::resolve(prove_within)),
            orphans_after_ms: self.or_report(orphans::resolve(&self.file.orphans)),
            kubelet_names: self.or_report(kubelet_names::resolve(
                &self.file.kubernetes.kubelet_certificate_names,
            )),
            rollout: self.or_report(rollout::resolve(&self.file.rollout)),
            maintenance: self.or_report(maintenance::resolve(&self.file.maintenance)),
            files: self.or_report(files::resolve(
                &self.file.files,
                self.attachments,
                kubernetes,
            )),
            access: self.or_report(access::resolve(self.file, self.attachments)),
        }
    }

    /// Records an error and continues with a placeholder, so that later errors are found too.
    fn or_report<T: Default>(&mut self, result: Result<T, FieldError>) -> T {
        result.unwrap_or_else(|(field, what)| {
            self.report(field, what);
            T::default()
        })
    }

    fn distribution(&self) -> v1::Distribution {
        match self.file.distribution {
            Distribution::Kubeadm => v1::Distribution::Kubeadm,
            Distribution::Etcd => v1::Distribution::Etcd,
        }
    }

    fn report(&mut self, field: &str, what: impl Into<String>) {
        self.report_at(self.origin.place(field), what);
    }

    fn report_at(&mut self, place: String, what: impl Into<String>) {
        self.problems
            .push(Problem::new(Code::FileInvalid, what).at(place));
    }

    fn check_name(&mut self, field: &str, name: &str) {
        if !is_name(name) {
            self.report(
                field,
                format!("{name:?} is not a valid name: use at most 63 lower-case letters, digits, '-' and '.', starting and ending with a letter or digit"),
            );
        }
    }

    fn attachment(&mut self, field: &'static str, path: &str) -> String {
        let text = self.attachments.get(path).cloned();
        let what = format!("the file {path} was not sent with the cluster file");
        self.or_report(text.ok_or((field, what)))
    }
}
