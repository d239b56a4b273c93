//! LoadBalancer Services, the ports that they get on the managed load balancers, and the Secrets of the HTTPS certificate.

use super::{Digest, NodeName, Time};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Which LoadBalancer Services the managed load balancers publish.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Publishing {
    #[default]
    Off,
    /// Only the Services with quorate's class.
    OwnClass,
    /// The Services with quorate's class, and those without a class that no other controller takes.
    All,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DesiredServices {
    pub publishing: Publishing,
    /// The control planes are the load balancers, without having been installed as such.
    pub implied_balancers: bool,
    /// The ports that no Service gets, with what each is for.
    pub reserved_ports: BTreeMap<u16, String>,
    /// kube-proxy takes the traffic of these ports on a load balancer that is a Kubernetes node.
    pub node_ports: Option<std::ops::RangeInclusive<u16>>,
    /// What the load balancers have been told, which is stored.
    pub published: Vec<PublishedService>,
    pub certificate: Option<DesiredCertificate>,
    pub traefik: Option<DesiredTraefik>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DesiredTraefik {
    /// The name of its Service, for which the `ports` are kept.
    pub service: String,
    pub ports: [u16; 2],
    /// Differs when its settings have to, because the nodes have changed.
    pub layout: String,
    /// What the layout was made with, which is stored.
    pub sources: Option<PodNetworkSources>,
    /// Whether its pods may be replaced for the sake of new `sources`.
    pub may_replace_pods: bool,
}

/// The addresses that each load balancer has in the pod network, by its name. A pod sees one of them when HAProxy uses a node port of its own
/// machine.
pub type PodNetworkSources = BTreeMap<String, BTreeSet<String>>;

/// The node ports that not everyone may use.
#[derive(Debug, Default, PartialEq)]
pub struct NodePortRules {
    pub restricted: Vec<RestrictedPort>,
    /// The pods behind these TCP ports believe the PROXY header of a load balancer.
    pub proxy_ports: BTreeSet<u16>,
}

/// A node port that only the load balancers and the `source_ranges` may reach.
#[derive(Debug, PartialEq)]
pub struct RestrictedPort {
    pub protocol: Protocol,
    pub node_port: u16,
    pub source_ranges: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DesiredCertificate {
    pub digest: Digest,
    pub namespaces: BTreeSet<String>,
}

/// The Services and related objects, as one control plane has listed them.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceFacts {
    pub via: NodeName,
    pub services: Vec<Service>,
    /// What else gives addresses to Services without a class.
    pub other_controller: Option<String>,
    /// The state of the certificate's Secret in each namespace that exists.
    pub secrets: BTreeMap<String, CertificateSecret>,
    /// `None` while quorate's Traefik does not exist.
    pub traefik_layout: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum CertificateSecret {
    Absent,
    Ours(Digest),
    Foreign,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Service {
    /// `NAMESPACE/NAME`.
    pub name: String,
    pub uid: String,
    pub created_unix: i64,
    pub owner: ServiceOwner,
    pub ports: Vec<ServicePort>,
    /// `None` if one of its source ranges cannot be read.
    pub route: Option<Route>,
    pub status: ServiceStatus,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceOwner {
    #[default]
    Unclaimed,
    Quorate,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServicePort {
    pub port: u16,
    pub node_port: Option<u16>,
    pub protocol: Protocol,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum_macros::Display)]
#[strum(serialize_all = "UPPERCASE")]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

/// How the load balancers forward the ports of a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    pub source_ranges: Vec<String>,
    /// Where each node says whether it has a pod of the Service, if its traffic policy is `Local`.
    pub health_port: Option<u16>,
    pub proxy_protocol: bool,
    pub client_affinity: bool,
    pub lacks_ipv4: bool,
    pub lacks_ipv6: bool,
}

/// The part of a Service's status that quorate writes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceStatus {
    pub addresses: Vec<String>,
    pub ports: Vec<u16>,
    pub refusals: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceUpdate {
    pub name: String,
    pub uid: String,
    pub status: ServiceStatus,
}

/// A Service with neither ports nor refusals is no longer published, and its status has yet to be cleared.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PublishedService {
    pub name: String,
    pub uid: String,
    pub route: Route,
    /// The node port of each port.
    pub ports: BTreeMap<u16, u16>,
    pub refusals: Vec<PortRefusal>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortRefusal {
    pub port: u16,
    pub reason: PortConflict,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PortConflict {
    Protocol(Protocol),
    /// The port is reserved. The text says what for.
    Reserved(String),
    NodePortRange,
    Host {
        node: NodeName,
        /// When the program was first seen to have given it up.
        free_since: Option<Time>,
    },
    Service(String),
    NoNodePort,
    SourceRanges,
    TooMany,
}

impl fmt::Display for PortRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "port {} is not published, because ", self.port)?;
        match &self.reason {
            PortConflict::Protocol(protocol) => {
                write!(
                    f,
                    "it is {protocol} and the load balancers forward only TCP"
                )
            }
            PortConflict::Reserved(purpose) => write!(f, "it is reserved for {purpose}"),
            PortConflict::NodePortRange => f.write_str("it is in the range of node ports"),
            PortConflict::Host { node, .. } => write!(f, "a program on {node} uses it"),
            PortConflict::Service(name) => write!(f, "the Service {name} has it"),
            PortConflict::NoNodePort => f.write_str("it has no node port"),
            PortConflict::SourceRanges => f.write_str("a source range is invalid"),
            PortConflict::TooMany => f.write_str("the load balancers have all the ports they take"),
        }
    }
}
