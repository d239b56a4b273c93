//! The cluster that the operator wants at one point of a scenario, and its cluster file.
//!
//! A node's name gives its roles: `n` has an etcd member, `c` is a control plane with external etcd, `w` is a worker, and `lb` is the
//! dedicated load balancer.

use quorate_proto::v1::{ClusterKey, RotationIntent};

pub const NAME: &str = "c";
pub const BALANCER: &str = "lb";
/// The value of a flag with which one control plane's API server crashes.
pub const BROKEN: &str = "broken";
const VIRTUAL_IP: &str = "10.0.0.50";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topology {
    /// etcd without Kubernetes.
    #[default]
    Etcd,
    Stacked,
    External,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Balancing {
    #[default]
    None,
    Dedicated,
    /// The control planes share a virtual IP, and every node has a local proxy.
    VirtualIp,
}

/// `deadNodes.policy`
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Off,
    Taint,
    Fence,
    Purge,
}

#[derive(Clone, Debug, Default)]
pub struct Cluster {
    pub topology: Topology,
    pub balancing: Balancing,
    pub policy: Policy,
    pub checks_storage: bool,
    /// The file has `storage.local`.
    pub has_volumes: bool,
    pub nodes: Vec<String>,
    /// The node whose address is the endpoint, unless that is the virtual IP.
    pub endpoint: String,
    pub version: &'static str,
    /// The value of a flag of the API server.
    pub flag: Option<String>,
    /// The flag is [`BROKEN`] for now.
    pub broken: bool,
    /// The file turns the `security` section on, and otherwise off.
    pub secured: bool,

    // Not part of the file
    pub removed: Vec<String>,
    pub drained: Option<String>,
    pub stopped: bool,
    /// The last request of a key rotation.
    pub rotated: (RotationIntent, Vec<ClusterKey>),
}

impl Cluster {
    /// A cluster of these nodes, with the first server as its endpoint.
    pub fn new(topology: Topology, nodes: &[impl ToString]) -> Self {
        let mut cluster = Cluster {
            topology,
            nodes: nodes.iter().map(ToString::to_string).collect(),
            checks_storage: true,
            ..Cluster::default()
        };
        cluster.endpoint = cluster.servers().into_iter().next().unwrap_or_default();
        if cluster.has_kubernetes() {
            cluster.version = "v1.32.3";
        }
        cluster
    }

    pub fn has_kubernetes(&self) -> bool {
        self.topology != Topology::Etcd
    }

    /// The nodes whose names begin with this letter.
    pub fn named(&self, letter: char) -> Vec<String> {
        let nodes = self.nodes.iter().filter(|it| it.starts_with(letter));
        nodes.cloned().collect()
    }

    pub fn members(&self) -> Vec<String> {
        self.named('n')
    }

    /// The nodes that answer clients: the control planes, or the members of an etcd without Kubernetes.
    pub fn servers(&self) -> Vec<String> {
        match self.topology {
            Topology::Etcd | Topology::Stacked => self.members(),
            Topology::External => self.named('c'),
        }
    }

    pub fn kubernetes_nodes(&self) -> Vec<String> {
        match self.has_kubernetes() {
            true => [self.servers(), self.named('w')].concat(),
            false => Vec::new(),
        }
    }

    pub fn host(&self) -> String {
        match self.balancing {
            Balancing::VirtualIp => VIRTUAL_IP.to_owned(),
            Balancing::None | Balancing::Dedicated => address_of(&self.endpoint),
        }
    }

    pub fn file(&self) -> String {
        let (distribution, port) = match (self.has_kubernetes(), self.balancing) {
            (false, _) => ("etcd", 2379),
            (true, Balancing::VirtualIp) => ("kubeadm", 8443),
            (true, Balancing::None | Balancing::Dedicated) => ("kubeadm", 6443),
        };
        let mut text = format!("name: {NAME}\norphans: {{after: 30s}}\n");
        let mut field = |name: &str, value: Option<String>| {
            text.extend(value.map(|it| format!("{name}: {it}\n")));
        };
        field("distribution", Some(distribution.to_owned()));
        field("endpoint", Some(format!("{}:{port}", self.host())));
        let version = Some(self.version.to_owned());
        field("version", version.filter(|it| !it.is_empty()));
        let check = "\n  check: {command: [/usr/local/sbin/may-go]}";
        let local = "\n  local: {keepDeleted: 1m}";
        let parts = [(check, self.checks_storage), (local, self.has_volumes)];
        let storage = String::from_iter(parts.iter().filter(|it| it.1).map(|it| it.0));
        field("storage", Some(storage).filter(|it| !it.is_empty()));
        let policy = format!("{{policy: {:?}}}", self.policy).to_lowercase();
        field("deadNodes", (self.policy != Policy::Off).then_some(policy));
        let balancer = match self.balancing {
            Balancing::None => None,
            Balancing::Dedicated => Some("{mode: managed}".to_owned()),
            Balancing::VirtualIp => Some(format!(
                "{{mode: managed, virtualIP: {VIRTUAL_IP}, nodeLocal: true}}"
            )),
        };
        field("loadBalancer", balancer);
        let flag = self.broken.then_some(BROKEN).or(self.flag.as_deref());
        let config = flag.map(|it| {
            format!(
                "{{config: {{apiVersion: kubeadm.k8s.io/v1beta4, kind: ClusterConfiguration, \
                 apiServer: {{extraArgs: [{{name: audit-log-path, value: {it}}}]}}}}}}"
            )
        });
        field("kubernetes", config);
        field(
            "security",
            self.has_kubernetes().then(|| self.secured.to_string()),
        );
        let node = |name: &String| {
            let address = address_of(name);
            let roles = self.roles(name);
            format!("\n  - {{name: {name}, address: {address}, roles: [{roles}]}}")
        };
        field("nodes", Some(self.nodes.iter().map(node).collect()));
        text
    }

    fn roles(&self, name: &String) -> &'static str {
        match self.kubernetes_nodes().contains(name) {
            false if name == BALANCER => "load-balancer",
            false => "etcd",
            true if name.starts_with('w') => "worker",
            true if self.balancing == Balancing::VirtualIp => "control-plane, load-balancer",
            true => "control-plane",
        }
    }
}

pub fn address_of(name: &str) -> String {
    match name.split_at(1) {
        ("n", number) => format!("10.0.0.{number}"),
        ("c", number) => format!("10.0.0.2{number}"),
        ("w", number) => format!("10.0.0.3{number}"),
        _ => "10.0.0.99".to_owned(),
    }
}

pub fn peer_url_of(name: &str) -> String {
    format!("https://{}:2380", address_of(name))
}
