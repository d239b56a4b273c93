//! The cluster file as written. Unknown fields are errors, so that a misspelled field is not silently ignored.

mod forms;
#[cfg(test)]
mod tests;

use quorate_planner::model::{Distribution, Publishing};
use quorate_proto::kubeadm::security::{PodSecurity, Security};
use serde::{Deserialize, Serialize};
use serde_saphyr::UserMessageFormatter;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct ClusterFile {
    pub name: String,
    pub distribution: Distribution,
    pub version: Option<String>,
    /// The `host[:port]` at which clients reach the cluster.
    pub endpoint: Option<String>,
    /// Additional SANs of the serving certificates.
    #[serde(default)]
    pub certificate_names: Vec<String>,
    #[serde(default)]
    pub load_balancer: LoadBalancer,
    #[serde(
        default,
        deserialize_with = "forms::ingress",
        skip_serializing_if = "Option::is_none"
    )]
    pub ingress: Option<Ingress>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub https: Option<Https>,
    pub nodes: Vec<Node>,
    /// The names of preflight checks whose errors are ignored.
    #[serde(default)]
    pub ignore_preflight_errors: Vec<String>,
    #[serde(default)]
    pub kubernetes: Kubernetes,
    #[serde(default)]
    pub install: Install,
    #[serde(default)]
    pub snapshots: Snapshots,
    pub backups: Option<Backups>,
    #[serde(
        default,
        deserialize_with = "forms::security",
        skip_serializing_if = "Option::is_none"
    )]
    pub security: Option<Security>,
    #[serde(default)]
    pub dead_nodes: DeadNodes,
    #[serde(default)]
    pub storage: Storage,
    #[serde(default)]
    pub orphans: Orphans,
    #[serde(default)]
    pub rollout: Rollout,
    #[serde(default)]
    pub maintenance: Maintenance,
    #[serde(default)]
    pub files: Vec<NodeFile>,
    pub proxy: Option<Proxy>,
    /// By host.
    #[serde(default)]
    pub registries: BTreeMap<String, Registry>,
}

/// The ingress controller that quorate brings, with its settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Ingress {
    pub controller: Controller,
    /// A patch release of Traefik.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The same as [`Https::redirect`]. A vendor's file has only this place for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
    #[serde(
        deserialize_with = "forms::one_or_list",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub trusted_proxies: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_log: Option<bool>,
    #[serde(alias = "arguments", skip_serializing_if = "Vec::is_empty")]
    pub args: Vec<String>,
}

impl Ingress {
    pub fn is_traefik(&self) -> bool {
        self.controller == Controller::Traefik
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Controller {
    #[default]
    #[serde(alias = "Traefik")]
    Traefik,
    None,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Https {
    #[serde(alias = "hostName", alias = "host")]
    pub hostname: String,
    /// The paths of the files with the certificate, its chain and its key.
    #[serde(default, deserialize_with = "forms::one_path_or_list")]
    pub certificate: Vec<String>,
    /// Only the command line reads it.
    pub password_file: Option<String>,
    #[serde(default, deserialize_with = "forms::one_or_list")]
    pub namespaces: Vec<String>,
    /// Whether Traefik sends the host name's visitors from port 80 to HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<bool>,
}

/// The HTTP proxy through which apt and containerd download. Its URLs may contain a password.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Proxy {
    #[serde(default, alias = "httpProxy")]
    pub http: Option<Secret>,
    /// Defaults to `http`.
    #[serde(default, alias = "httpsProxy")]
    pub https: Option<Secret>,
    #[serde(default, deserialize_with = "forms::one_or_list")]
    pub no_proxy: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Registry {
    #[serde(default, deserialize_with = "forms::one_or_list")]
    pub mirrors: Vec<String>,
    /// The path of the CA certificates.
    pub ca: Option<String>,
    pub username: Option<String>,
    pub password: Option<Secret>,
    pub password_file: Option<String>,
}

/// A manifest or a Helm chart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Addon {
    pub name: Option<String>,
    pub path: Option<String>,
    pub url: Option<String>,
    pub sha256: Option<String>,
    pub chart: Option<String>,
    #[serde(alias = "repository")]
    pub repo: Option<String>,
    pub version: Option<String>,
    pub namespace: Option<String>,
    #[serde(deserialize_with = "forms::documents")]
    pub values: Option<String>,
    #[serde(deserialize_with = "forms::one_or_list")]
    pub values_files: Vec<String>,
    pub wait: Option<bool>,
    pub pod_security: Option<PodSecurity>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_data: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<String>,
    /// It was written as a path alone.
    #[serde(skip)]
    pub plain: bool,
}

/// How changes reach the workers of a running cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Rollout {
    /// A number, or a percentage such as "25%".
    pub max_unavailable: Option<serde_json::Value>,
    pub drain_timeout: Option<String>,
    pub force_drain: bool,
}

/// What the coordinator repairs and patches by itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Maintenance {
    pub auto_repair: Option<bool>,
    /// Such as "Sat 02:00-06:00".
    pub window: Option<String>,
    pub time_zone: Option<String>,
}

/// Where encrypted copies of the snapshots, the keys and the coordinator's state go.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Backups {
    /// `s3://BUCKET/PREFIX`, or a directory on the coordinator's machine.
    pub location: String,
    #[serde(alias = "recipient", deserialize_with = "forms::one_or_list")]
    pub recipients: Vec<String>,
    pub keep_for: Option<String>,
    pub s3: Option<S3>,
    #[serde(
        default,
        deserialize_with = "forms::present",
        skip_serializing_if = "Option::is_none"
    )]
    pub volumes: Option<Switch<VolumeBackups>>,
    /// Something else copies the directory away from the coordinator's machine.
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub copied_elsewhere: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct VolumeBackups {
    pub every: Option<String>,
    pub max_pause: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct S3 {
    pub endpoint: Option<String>,
    pub region: Option<String>,
    #[serde(rename = "accessKeyID", alias = "accessKeyId")]
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<Secret>,
    pub secret_access_key_file: Option<String>,
    /// The path of the CA certificates.
    pub ca: Option<String>,
}

/// A file on the nodes of some roles.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct NodeFile {
    pub path: String,
    pub source: Option<String>,
    pub content: Option<Secret>,
    pub mode: Option<String>,
    #[serde(deserialize_with = "forms::one_or_list")]
    pub roles: Vec<Role>,
}

/// Text that is stored, but never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("<redacted>")
    }
}

/// Cleanup of cluster members and objects that belong to no node in the file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Orphans {
    pub after: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Storage {
    /// For replicated storage that has its own quorum.
    pub check: Option<StorageCheck>,
    #[serde(
        deserialize_with = "forms::present",
        skip_serializing_if = "Option::is_none"
    )]
    pub local: Option<Switch<LocalSettings>>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Switch<T> {
    Enabled(bool),
    Settings(T),
}

impl<T> Default for Switch<T> {
    fn default() -> Self {
        Switch::Enabled(true)
    }
}

impl<T: Clone + Default> Switch<T> {
    /// `None` if it is off.
    pub fn settings(&self) -> Option<T> {
        match self {
            Switch::Enabled(is_on) => is_on.then(T::default),
            Switch::Settings(settings) => Some(settings.clone()),
        }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct LocalSettings {
    pub directory: Option<String>,
    pub keep_deleted: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct StorageCheck {
    pub command: Option<Vec<String>>,
    pub rook_ceph: Option<RookCeph>,
    #[serde(default)]
    pub on: StorageOn,
    pub timeout: Option<String>,
}

/// Where the check runs. Only a control plane is sure to have the admin kubeconfig.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StorageOn {
    #[default]
    ControlPlane,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct RookCeph {
    #[serde(default = "rook_namespace")]
    pub namespace: String,
}

fn rook_namespace() -> String {
    "rook-ceph".to_owned()
}

/// What to do about nodes that stay unreachable.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct DeadNodes {
    pub policy: DeadPolicy,
    pub after: Option<String>,
    pub purge_after: Option<String>,
    pub min_healthy_control_planes: Option<u32>,
    pub min_healthy_workers: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeadPolicy {
    #[default]
    Off,
    Taint,
    Fence,
    Purge,
}

/// Scheduled etcd snapshots.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Snapshots {
    pub every: Option<String>,
    pub keep: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    #[default]
    None,
    External,
    Managed,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct LoadBalancer {
    pub mode: Mode,
    /// An address that moves between the managed load balancers.
    #[serde(rename = "virtualIP", alias = "virtualIp")]
    pub virtual_ip: Option<String>,
    /// Each node reaches the API servers through its own proxy.
    pub node_local: bool,
    pub stats_port: Option<u16>,
    /// Where the statistics answer besides loopback.
    #[serde(
        deserialize_with = "forms::one_or_list",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub stats_address: Vec<String>,
    /// How long an external load balancer may take to route to all control planes or etcd members.
    pub prove_within: Option<String>,
    /// How long an API server fails its health check, but still serves, before a planned stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shutdown_delay: Option<String>,
    /// Additional TCP frontends.
    pub frontends: Vec<Frontend>,
    /// Whether Services of type LoadBalancer get frontends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<bool>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Frontend {
    pub name: String,
    pub port: u16,
    /// Defaults to `port`.
    pub backend_port: Option<u16>,
    pub to: Target,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Target {
    ControlPlanes,
    Workers,
    All,
}

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum_macros::IntoStaticStr,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Role {
    /// A control plane with its etcd member (kubeadm).
    #[serde(
        alias = "master",
        alias = "controlplane",
        alias = "control_plane",
        alias = "controlPlane"
    )]
    ControlPlane,
    /// Together with `ControlPlane`: a control plane that also runs workloads.
    Worker,
    /// A member of a standalone etcd cluster.
    Etcd,
    #[serde(
        alias = "loadbalancer",
        alias = "load_balancer",
        alias = "loadBalancer"
    )]
    LoadBalancer,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Node {
    pub name: String,
    /// One address, or one of each IP family with a comma between them. Defaults to the first address that the enrolled agent reports.
    pub address: Option<String>,
    #[serde(deserialize_with = "forms::one_or_list")]
    pub roles: Vec<Role>,
    pub zone: Option<String>,
    #[serde(rename = "providerID", alias = "providerId")]
    pub provider_id: Option<String>,
    #[serde(default, deserialize_with = "forms::labels")]
    pub labels: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "forms::taints")]
    pub taints: Vec<Taint>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Taint {
    pub key: String,
    #[serde(default)]
    pub value: String,
    pub effect: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Kubernetes {
    pub pod_subnet: Option<String>,
    pub service_subnet: Option<String>,
    pub dns_domain: Option<String>,
    /// kubeadm, kubelet and kube-proxy YAML documents, merged over quorate's by kind.
    #[serde(deserialize_with = "forms::documents")]
    pub config: Option<String>,
    pub config_files: Vec<String>,
    /// Names, domains and subnets that a kubelet's serving certificate may have besides its node's name and addresses.
    pub kubelet_certificate_names: Vec<String>,
    /// Applied once the first control plane is ready. They usually include a CNI plugin.
    #[serde(deserialize_with = "forms::addons")]
    pub addons: Vec<Addon>,
    /// Images that no add-on names, for `quorate artifacts pull` and the preflight checks.
    pub images: Vec<String>,
    pub containerd: Containerd,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Containerd {
    /// The paths of TOML files that are merged after quorate's configuration, by file name.
    pub drop_ins: BTreeMap<String, String>,
    /// The version that the package must have.
    pub version: Option<String>,
    pub sandbox_image: Option<String>,
    pub systemd_cgroup: Option<bool>,
    pub restrict_oom_score_adj: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Install {
    pub apt: Option<Apt>,
    /// Also allow packages from the machines' own apt sources.
    pub host_sources: bool,
    /// Hold the packages at their version. Defaults to true.
    pub hold: Option<bool>,
    /// Further packages for every node.
    pub packages: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Apt {
    /// `URIs` of the source.
    pub uri: String,
    pub suite: String,
    #[serde(default)]
    pub components: Vec<String>,
    /// Path of the ASCII-armoured signing key.
    pub key: String,
}

/// Parses the text; the error names line and column.
pub fn parse(text: &str) -> Result<ClusterFile, String> {
    quorate_proto::yaml::from_str(without_empty_documents(text)).map_err(|error| {
        // The parser's message quotes values and the surrounding lines, which may be the content of a file.
        let mentions = |words: [&str; 2]| words.iter().all(|it| text.contains(it));
        let message = error.without_snippet().render_with_formatter(&UserMessageFormatter);
        if !mentions(["files", "content"]) || message.starts_with("missing field `") {
            let secrets = [["files", "content"], ["registries", "password"], ["proxy", "@"], ["://", "@"], ["chart", "values"], ["backups", ":"]];
            return match secrets.into_iter().any(mentions) {
                true => without_values(&message),
                false => error.render_with_formatter(&UserMessageFormatter),
            };
        }
        let place = error.location().map(|it| format!("line {} column {}", it.line(), it.column()));
        format!(
            "{} has a syntax error, an unknown field, or a wrong value; details are withheld because the content of files is secret",
            place.as_deref().unwrap_or("the file")
        )
    })
}

/// Removes what a parser's message quotes as a value. It puts the names of fields in backticks.
fn without_values(message: &str) -> String {
    match message.split_once('"').zip(message.rsplit_once('"')) {
        Some(((before, _), (_, after))) => format!("{before}\"...\"{after}"),
        None => message.to_owned(),
    }
}

impl ClusterFile {
    pub fn has_traefik(&self) -> bool {
        self.ingress.as_ref().is_some_and(Ingress::is_traefik)
    }

    pub fn publishing(&self) -> Publishing {
        match (self.load_balancer.services, self.has_traefik()) {
            (Some(true), _) => Publishing::All,
            (Some(false) | None, true) => Publishing::OwnClass,
            (Some(false) | None, false) => Publishing::Off,
        }
    }

    /// Whether the text itself may hold a secret, and not only the path of one.
    pub fn has_inline_secrets(&self) -> bool {
        let proxies = self.proxy.iter().flat_map(|it| [&it.http, &it.https]);
        let addons = &self.kubernetes.addons;
        let urls = addons.iter().flat_map(|it| [&it.url, &it.repo, &it.chart]);
        self.files.iter().any(|it| it.content.is_some())
            || addons.iter().any(|it| it.values.is_some())
            || urls
                .flatten()
                .chain(self.install.apt.iter().map(|it| &it.uri))
                .any(|it| it.split('/').nth(2).is_some_and(|host| host.contains('@')))
            || self.registries.values().any(|it| it.password.is_some())
            || self
                .backups
                .iter()
                .flat_map(|it| &it.s3)
                .any(|it| it.secret_access_key.is_some())
            || proxies.flatten().any(|it| it.0.contains('@'))
    }
}

impl Role {
    /// The role of the nodes that serve a cluster's endpoint.
    pub fn of_members(distribution: Distribution) -> Role {
        match distribution {
            Distribution::Kubeadm => Role::ControlPlane,
            Distribution::Etcd => Role::Etcd,
        }
    }

    /// The roles of a node, as the cluster file has them. `member` is the role of its cluster's members.
    pub fn of(node: &quorate_proto::v1::NodeConfig, member: Role) -> Vec<Role> {
        let roles = [
            (member, node.member),
            (Role::Etcd, node.etcd),
            (Role::Worker, node.worker),
            (Role::LoadBalancer, node.load_balancer),
        ];
        roles.iter().filter(|it| it.1).map(|it| it.0).collect()
    }

    pub fn list(roles: &[Role]) -> String {
        Vec::from_iter(roles.iter().map(|it| it.as_str())).join(", ")
    }

    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

pub(super) fn is_blank(line: &str) -> bool {
    line.trim().is_empty() || line.trim_start().starts_with('#')
}

/// Strips a trailing `---` that is followed only by comments, so that it does not start a second document.
pub fn without_empty_documents(mut text: &str) -> &str {
    while let Some((before, rest)) = text.rsplit_once("\n---")
        && rest.lines().all(is_blank)
    {
        text = &text[..=before.len()];
    }
    text
}
