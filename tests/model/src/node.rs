//! One node: its disk and its services.

mod effects;
mod report;

use crate::disk::Disk;
use crate::keys::{Keys, Rings};
use crate::kubeadm::Kubeadm;
use crate::wear::Wear;
use quorate_proto::v1::{ConfigureLoadBalancer, LoadBalancerView, Markers, SnapshotInfo};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

/// An API server is ready this long after a boot.
const API_START_MS: u64 = 3_000;
/// systemd waits this long before it restarts etcd.
pub const RESTART_MS: u64 = 1_000;
const CERTIFICATE_VALIDITY_SECONDS: i64 = 365 * 24 * 3_600;

/// Dereferences to what the user of the model keeps for the node.
#[derive(Default)]
pub struct Node<X = ()> {
    pub name: String,
    pub address: String,
    pub peer_url: String,
    /// The node has power.
    pub alive: bool,
    /// The number of reboots, which is also the boot ID.
    pub boots: u32,
    /// etcd members reach each other only within a network partition. The main one is 0.
    pub partition: u8,
    pub markers: Markers,
    /// The node holds the cluster's CA keys.
    pub has_ca: bool,
    pub keys: Keys,
    /// The SANs of the serving certificate.
    pub serving: BTreeSet<String>,
    /// When the certificates were issued.
    pub issued_unix: i64,
    pub etcd: EtcdService,
    pub kubeadm: Kubeadm,
    pub balancer: Option<LoadBalancerView>,
    pub(crate) balancer_config: ConfigureLoadBalancer,
    pub local_proxy: Option<LoadBalancerView>,
    /// The ID of the last order that took this node down for a drill.
    pub drill: String,
    /// The API server crashes on this node if the configuration contains this text.
    pub crashes_with: Option<&'static str>,
    pub snapshots: Vec<SnapshotInfo>,
    /// The cluster file's `files`, by path.
    pub files: BTreeMap<String, Vec<u8>>,
    pub volumes: Disk,
    pub wear: Wear,
    pub extra: X,
}

/// etcd on one node, as a systemd unit or as a static pod. Either is restarted when it exits.
#[derive(Default)]
pub struct EtcdService {
    /// The cluster file's version when its packages were last installed.
    pub version: String,
    /// The version that its static pod reports, if a test has set one.
    pub pod_version: String,
    pub config: Option<EtcdConfig>,
    pub data: Option<Data>,
    pub process: Option<Process>,
    /// The number of failed starts in a row.
    pub restarts: u32,
    pub next_start_ms: u64,
    /// The service was stopped. An order or the next boot starts it.
    pub stopped: bool,
    /// A boot does not start the service.
    pub disabled: bool,
    /// The ID of the last recovery that began on this node.
    pub(crate) recovery: String,
    pub(crate) force_new_cluster: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdConfig {
    /// quorate's ID of the cluster.
    pub cluster: String,
    pub start: Start,
    /// `--initial-cluster`
    pub peer_urls: BTreeSet<String>,
}

/// `--initial-cluster-state`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    New,
    /// Joins an existing cluster as the member with this ID.
    Join(u64),
}

/// The IDs that are stored in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Data {
    pub cluster: u64,
    pub member: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct Process {
    pub cluster: u64,
    pub member: u64,
    /// When the process started, or when its network last changed.
    pub connected_since_ms: u64,
    pub(crate) publishes_name_ms: u64,
    pub(crate) catches_up_ms: u64,
}

impl<X> Node<X> {
    /// A control plane gives its kubelet its own CAs. A worker gets them from the cluster.
    pub(crate) fn start_with_keys(&mut self, published: &Rings) {
        let source = if self.has_ca {
            &self.keys.server
        } else {
            published
        };
        (self.keys.kubelet, self.keys.pods) = (source.clone(), source.clone());
    }

    pub(crate) fn new(name: &str, address: &str, extra: X) -> Self
    where
        X: Default,
    {
        let mut node = Node {
            name: name.to_owned(),
            alive: true,
            extra,
            ..Node::default()
        };
        node.set_address(address);
        node
    }

    pub fn set_address(&mut self, address: &str) {
        address.clone_into(&mut self.address);
        self.peer_url = format!("https://{address}:2380");
    }

    pub(crate) fn expires_unix(&self) -> i64 {
        self.issued_unix + CERTIFICATE_VALIDITY_SECONDS
    }

    /// Replaces the disk with an empty one.
    pub fn wipe(&mut self) {
        self.markers = Markers::default();
        self.has_ca = false;
        self.keys = Keys::default();
        self.serving.clear();
        self.etcd.config = None;
        self.etcd.data = None;
        self.etcd.disabled = false;
        self.etcd.recovery.clear();
        self.etcd.force_new_cluster = false;
        self.kubeadm = Kubeadm::default();
        (self.balancer, self.local_proxy) = (None, None);
        self.snapshots.clear();
        self.files.clear();
        self.volumes = Disk::default();
        self.wear = Wear::default();
    }

    /// Powers the node on, and starts the services that are enabled.
    pub fn boot(&mut self, now_ms: u64) {
        self.alive = true;
        self.boots += 1;
        self.volumes.boot();
        self.etcd.restarts = 0;
        self.etcd.stopped = self.etcd.disabled;
        self.etcd.next_start_ms = now_ms + RESTART_MS;
        self.kubeadm.api_starts_ms = now_ms + API_START_MS;
        let is_enabled = self.markers.stopped.is_empty();
        self.kubeadm.run_kubelet(is_enabled);
        self.run_balancer(is_enabled);
    }

    pub(crate) fn run_balancer(&mut self, running: bool) {
        if let Some(balancer) = &mut self.balancer {
            balancer.running = running;
        }
    }
}

impl EtcdService {
    pub fn runs(&self) -> bool {
        self.process.is_some()
    }

    /// Starts the service with the next [`crate::Model::settle`], unless it is disabled.
    pub fn start(&mut self, now_ms: u64) {
        self.stopped = false;
        self.restarts = 0;
        if !self.runs() {
            self.next_start_ms = now_ms;
        }
    }

    /// `systemctl enable --now`
    pub fn enable(&mut self, now_ms: u64) {
        self.disabled = false;
        self.start(now_ms);
    }

    pub fn stop(&mut self) {
        self.process = None;
        self.stopped = true;
        self.next_start_ms = u64::MAX;
    }

    /// Kills the process and deletes the data directory.
    pub fn discard_data(&mut self) {
        self.process = None;
        self.data = None;
    }
}

impl<X> Deref for Node<X> {
    type Target = X;

    fn deref(&self) -> &X {
        &self.extra
    }
}

impl<X> DerefMut for Node<X> {
    fn deref_mut(&mut self) -> &mut X {
        &mut self.extra
    }
}
