//! kubeadm settings that the cluster file's own fields control, or that quorate relies on.
//!
//! A document may repeat such a setting in any spelling. The repetition is removed, so that each node gets its own value and the stored
//! documents stay valid when the endpoint changes. A conflicting value is an error.

use super::{API_SERVER, CONTROLLERS, ETCD, Findings, KUBELET};
use super::{argument_lists, arguments_in, dotted, take, text};
use crate::{address, subnets};
use quorate_proto::kubeadm::documents::Kind;
use quorate_proto::kubeadm::{API_PORT, CRI_SOCKET};
use quorate_proto::releases::Minor;
use quorate_proto::v1::{ClusterConfig, Code, NodeConfig, Problem};
use serde_json::Value;

/// The token in the output of `kubeadm config print`. It is public, so it must never become a real token.
const EXAMPLE_TOKEN: &str = "abcdef.0123456789abcdef";
/// The address of the DNS service in kubeadm's default service subnet.
const DEFAULT_DNS: &str = "10.96.0.10";
/// The link-local addresses, where NodeLocal DNSCache listens.
const NODE_LOCAL: &str = "169.254.0.0/16,fe80::/10";

#[derive(Clone, Copy)]
enum Source {
    Endpoint,
    Version,
    PodSubnet,
    ServiceSubnet,
    DnsDomain,
    NodeName,
    NodeAddress,
    Socket,
    /// The value, and why it cannot change.
    Fixed(&'static str, &'static str),
}

use Source::*;

const API: Source = Fixed("6443", "load balancers and checks use this port");
const HEALTH: Source = Fixed("10248", "the agent checks the kubelet on this port");
const PORT: Source = Fixed("10250", "preflight and checks use this port");
const MANIFESTS: Source = Fixed(
    "/etc/kubernetes/manifests",
    "the control plane's static pods are written there",
);

/// Each setting has its kinds, its JSON pointer, its name if it is in a list of arguments, and its source.
#[rustfmt::skip]
const SETTINGS: &[(&[Kind], &str, Option<&str>, Source)] = &[
    (&[Kind::Cluster], "/controlPlaneEndpoint", None, Endpoint),
    (&[Kind::Cluster], "/kubernetesVersion", None, Version),
    (&[Kind::Cluster], "/networking/podSubnet", None, PodSubnet),
    (&[Kind::Cluster], "/networking/serviceSubnet", None, ServiceSubnet),
    (&[Kind::Cluster], "/networking/dnsDomain", None, DnsDomain),
    (&[Kind::Cluster], API_SERVER, Some("service-cluster-ip-range"), ServiceSubnet),
    (&[Kind::Cluster], API_SERVER, Some("advertise-address"), NodeAddress),
    (&[Kind::Cluster], API_SERVER, Some("secure-port"), API),
    (&[Kind::Cluster], CONTROLLERS, Some("service-cluster-ip-range"), ServiceSubnet),
    (&[Kind::Cluster], CONTROLLERS, Some("cluster-cidr"), PodSubnet),
    (&[Kind::Cluster], ETCD, Some("advertise-client-urls"), NodeAddress),
    (&[Kind::Init], "/localAPIEndpoint/advertiseAddress", None, NodeAddress),
    (&[Kind::Init, Kind::Join], "/nodeRegistration/name", None, NodeName),
    (&[Kind::Init, Kind::Join], "/nodeRegistration/criSocket", None, Socket),
    (&[Kind::Init, Kind::Join], KUBELET, Some("hostname-override"), NodeName),
    (&[Kind::Init, Kind::Join], KUBELET, Some("node-ip"), NodeAddress),
    (&[Kind::Init, Kind::Join], KUBELET, Some("container-runtime-endpoint"), Socket),
    (&[Kind::Init, Kind::Join], KUBELET, Some("cluster-domain"), DnsDomain),
    (&[Kind::Init, Kind::Join], KUBELET, Some("healthz-port"), HEALTH),
    (&[Kind::Init, Kind::Join], KUBELET, Some("port"), PORT),
    (&[Kind::Init, Kind::Join], KUBELET, Some("pod-manifest-path"), MANIFESTS),
    (&[Kind::Kubelet], "/containerRuntimeEndpoint", None, Socket),
    (&[Kind::Kubelet], "/clusterDomain", None, DnsDomain),
    (&[Kind::Kubelet], "/healthzPort", None, HEALTH),
    (&[Kind::Kubelet], "/port", None, PORT),
    (&[Kind::KubeProxy], "/clusterCIDR", None, PodSubnet),
];

/// Whether the cluster file controls this field, such as `networking.podSubnet` or `apiServer.extraArgs.secure-port`.
pub fn is_managed(kind: Kind, field: &str) -> bool {
    let mut settings = SETTINGS.iter().filter(|it| it.0.contains(&kind));
    settings.any(|(_, pointer, argument, _)| name(pointer, *argument) == field)
}

/// The value that the last ClusterConfiguration gives to a field of `networking`.
pub fn networking<'a>(
    documents: impl Iterator<Item = (Kind, &'a Value)>,
    field: &str,
) -> Option<String> {
    let clusters = documents.filter(|(kind, _)| *kind == Kind::Cluster);
    let values = clusters.filter_map(|(_, it)| it["networking"][field].as_str());
    let value = values.filter(|it| !it.is_empty()).last()?;
    Some(value.replace(' ', ""))
}

/// The values from the cluster file.
pub struct ManagedFields<'a> {
    pub cluster: &'a ClusterConfig,
    pub nodes: &'a [&'a NodeConfig],
}

impl ManagedFields<'_> {
    /// Removes the settings that `document` repeats and reports those that conflict.
    pub fn apply(&self, kind: Kind, document: &mut Value, findings: &mut Findings) {
        for (_, pointer, argument, source) in SETTINGS.iter().filter(|it| it.0.contains(&kind)) {
            let field = name(pointer, *argument);
            let mut repeats = |value: &Value| self.repeats(kind, &field, *source, value, findings);
            match (document.pointer_mut(pointer), argument) {
                (Some(Value::Array(list)), Some(argument)) => {
                    list.retain(|it| it["name"] != *argument || !repeats(&it["value"]));
                }
                (Some(value), None) => {
                    if repeats(value) {
                        take(document, pointer);
                    }
                }
                (Some(_) | None, _) => {}
            }
        }
        drop_example_token(kind, document, findings);
        self.check_dns(kind, document, findings);
        self.check_listeners(kind, document, findings);
    }

    fn repeats(
        &self,
        kind: Kind,
        field: &str,
        source: Source,
        value: &Value,
        findings: &mut Findings,
    ) -> bool {
        let given = text(value);
        if value.is_null() || given.is_empty() || self.agrees(source, &given) {
            return true;
        }
        if self.is_placeholder(source, &given) {
            let what = format!(
                "is {given}, a placeholder; it is ignored in favor of {}",
                self.controlled_by(source).0
            );
            findings.warn(kind, field, &what);
            return true;
        }
        let (controlled_by, next) = self.controlled_by(source);
        let what = format!("{field} is {value}, which contradicts {controlled_by}");
        let problem = Problem::new(Code::KubeadmGuardedField, what).next(next);
        let location = format!("{} {field}", kind.name());
        findings.mistakes.push(problem.at(location));
        false
    }

    fn agrees(&self, source: Source, given: &str) -> bool {
        let cluster = self.cluster;
        let mut nodes = self.nodes.iter();
        match source {
            Endpoint => address::parse_endpoint(given, API_PORT).ok() == cluster.endpoint,
            Version => given.trim_start_matches('v') == cluster.version.trim_start_matches('v'),
            PodSubnet => subnets::are_same(given, &cluster.pod_subnet),
            ServiceSubnet => subnets::are_same(given, &cluster.service_subnet),
            DnsDomain => given.trim_end_matches('.') == cluster.dns_domain,
            // A standalone kubeadm file is written for one particular node.
            NodeName => nodes.any(|node| node.name.eq_ignore_ascii_case(given)),
            NodeAddress => address::parse_endpoint(given, API_PORT).is_ok_and(|it| {
                matches!(it.host.as_str(), "0.0.0.0" | "::")
                    || nodes.any(|node| node.address == it.host)
            }),
            // /var/run is a link to /run.
            Socket => {
                let path = given.trim_start_matches("unix://");
                let path = path.strip_prefix("/var").unwrap_or(path);
                CRI_SOCKET.strip_prefix("unix://") == Some(path)
            }
            Fixed(value, _) => given.trim_end_matches('/') == value,
        }
    }

    fn is_placeholder(&self, source: Source, given: &str) -> bool {
        match source {
            NodeName => given == "node",
            NodeAddress => given == "1.2.3.4",
            Version => Minor::parse(&self.cluster.version).is_some_and(|minor| {
                matches!(given, "stable" | "stable-1")
                    || given == format!("{minor}.0")
                    || given == format!("stable-{minor}")
            }),
            Endpoint | PodSubnet | ServiceSubnet | DnsDomain | Socket | Fixed(..) => false,
        }
    }

    /// Names what controls the setting, and the next step after a conflict.
    fn controlled_by(&self, source: Source) -> (String, String) {
        let cluster = self.cluster;
        let field = |field: &str, value: &str| {
            (
                format!("the cluster file's {field} ({value})"),
                format!("remove it from the document, and set {field} in the cluster file"),
            )
        };
        let fixed = |what: String| (what, "remove it from the document".to_owned());
        match source {
            Endpoint => {
                let endpoint = cluster.endpoint.as_ref().map(address::host_port);
                field("endpoint", &endpoint.unwrap_or_default())
            }
            Version => field("version", &cluster.version),
            PodSubnet => field("kubernetes.podSubnet", &cluster.pod_subnet),
            ServiceSubnet => field("kubernetes.serviceSubnet", &cluster.service_subnet),
            DnsDomain => field("kubernetes.dnsDomain", &cluster.dns_domain),
            NodeName => field("nodes[].name", "each node has its own"),
            NodeAddress => field("nodes[].address", "each node has its own"),
            Socket => fixed(format!("the runtime that quorate installs ({CRI_SOCKET})")),
            Fixed(value, why) => fixed(format!("the fixed value {value}: {why}")),
        }
    }

    /// A standalone kubeadm file may bind a component to one node's address, but here other nodes get the same document.
    fn check_listeners(&self, kind: Kind, document: &Value, findings: &mut Findings) {
        let gets_it = |node: &NodeConfig| match kind {
            Kind::Init | Kind::Cluster => node.member,
            Kind::Join => !node.member,
            Kind::Kubelet | Kind::KubeProxy => true,
        };
        for (field, value) in listeners(kind, document) {
            let items = value.split(',');
            let addresses = items.filter_map(|it| it.rsplit("://").next());
            let hosts: Vec<String> = addresses
                .filter_map(|it| address::parse_endpoint(it.trim(), API_PORT).ok())
                .map(|it| it.host)
                .collect();
            let mut nodes = self.nodes.iter();
            let Some(owner) = nodes.find(|it| hosts.contains(&it.address)) else {
                continue;
            };
            let mut nodes = self.nodes.iter();
            if let Some(other) = nodes.find(|it| gets_it(it) && it.name != owner.name) {
                let what = format!(
                    "has {}, the address of {}, but {} gets this document too and cannot listen on that address",
                    owner.address, owner.name, other.name
                );
                let next = "remove it from the document, or listen on all addresses with 0.0.0.0";
                findings.mistake(kind, &field, &what, next);
            }
        }
    }

    /// The default address is often copied from another cluster's kubelet. Any other may be a DNS server of the user's.
    fn check_dns(&self, kind: Kind, document: &Value, findings: &mut Findings) {
        let services = &self.cluster.service_subnet;
        let default = kind == Kind::Kubelet && document["clusterDNS"][0] == DEFAULT_DNS;
        if default && !subnets::contains(services, &format!("{DEFAULT_DNS}/32")) {
            let what = format!(
                "is {DEFAULT_DNS}, outside of kubernetes.serviceSubnet ({services}): pods could not resolve names"
            );
            let next = "remove it from the document; kubeadm derives it from the service subnet";
            return findings.mistake(kind, "clusterDNS", &what, next);
        }
        let listed = document["clusterDNS"].as_array().into_iter().flatten();
        let flags = arguments_in(document, KUBELET)
            .filter(|it| it["name"] == "cluster-dns")
            .map(|it| (name(KUBELET, Some("cluster-dns")), &it["value"]));
        for (field, value) in listed.map(|it| ("clusterDNS".to_owned(), it)).chain(flags) {
            for address in text(value).split(',').map(str::trim) {
                if !address.is_empty()
                    && !subnets::has_address(&format!("{services},{NODE_LOCAL}"), address)
                {
                    let what = format!(
                        "has {address}, outside of kubernetes.serviceSubnet ({services}): pods resolve no Service's name unless a DNS server of your own answers there"
                    );
                    findings.warn(kind, &field, &what);
                }
            }
        }
    }
}

/// The fields and arguments that say where a component listens, with their values.
fn listeners(kind: Kind, document: &Value) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (field, value) in document.as_object().into_iter().flatten() {
        if field == "address" || field == "bindAddress" || field.ends_with("BindAddress") {
            found.push((field.clone(), text(value)));
        }
    }
    for list in argument_lists(kind) {
        for argument in arguments_in(document, list) {
            let flag = argument["name"].as_str().unwrap_or_default();
            if flag == "address" || flag.ends_with("bind-address") || flag.starts_with("listen-") {
                found.push((name(list, Some(flag)), text(&argument["value"])));
            }
        }
    }
    found
}

fn name(pointer: &str, argument: Option<&str>) -> String {
    match argument {
        Some(argument) => format!("{}.{argument}", dotted(pointer)),
        None => dotted(pointer),
    }
}

fn drop_example_token(kind: Kind, document: &mut Value, findings: &mut Findings) {
    let what = format!("has the public example token {EXAMPLE_TOKEN}; it is ignored");
    if document["discovery"]["bootstrapToken"]["token"] == EXAMPLE_TOKEN {
        take(document, "/discovery");
        findings.warn(kind, "discovery", &what);
    }
    if let Some(Value::Array(tokens)) = document.get_mut("bootstrapTokens")
        && tokens.iter().any(|it| it["token"] == EXAMPLE_TOKEN)
    {
        tokens.retain(|it| it["token"] != EXAMPLE_TOKEN);
        if tokens.is_empty() {
            take(document, "/bootstrapTokens");
        }
        findings.warn(kind, "bootstrapTokens", &what);
    }
}
