//! A model of the nodes of one cluster: their etcd, their Kubernetes, what each order does to them, and what their agents report.
//!
//! The model is synchronous and has no clock, IO or randomness of its own. An order is a list of [`Step`]s. The engine's tests and the
//! load generator run all steps at once with [`Model::execute`]. The simulation runs them one by one through an [`Execution`], so that
//! time passes and faults occur between them.

mod adoption;
mod disk;
mod effects;
pub mod etcd;
mod execution;
pub mod helm;
pub mod keys;
mod kubeadm;
pub mod kubernetes;
mod membership;
pub mod node;
mod processes;
mod report;
mod rotation;
mod steps;
#[cfg(test)]
mod tests;
pub mod volumes;
mod wear;

pub use effects::{Effect, JOIN_SECRET};
pub use membership::{Change, REMOVAL_REFUSED};
pub use node::{Node, RESTART_MS};
pub use processes::{Event, Immediate, Randomness};
pub use steps::{Condition, Step};
pub use wear::Wear;

use quorate_proto::v1::{ClusterConfig, JoinMaterial, Order, OrderResult, Problem};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// `X` is what the user of the model keeps for each node, such as injected faults.
#[derive(Default)]
pub struct Model<X = ()> {
    /// Unix time. The user of the model advances it.
    pub now_ms: u64,
    pub nodes: BTreeMap<String, Node<X>>,
    /// Every etcd cluster that was bootstrapped since the last snapshot restore, oldest first.
    pub clusters: Vec<etcd::Cluster>,
    /// The settings of the clusters that are bootstrapped from now on.
    pub settings: etcd::Settings,
    pub kubernetes: kubernetes::Api,
    pub volumes: volumes::Volumes,
    /// What has happened since the user of the model last took the events.
    pub events: Vec<Event>,
    /// The nodes on which etcd was ever configured. This index keeps etcd's cost independent of the number of workers.
    etcd_nodes: BTreeSet<String>,
    last_id: u64,
}

impl<X> Model<X> {
    /// Adds a running node with an empty disk, or replaces the node of that name.
    pub fn add_node(&mut self, name: &str, address: &str, extra: X)
    where
        X: Default,
    {
        let node = Node::new(name, address, extra);
        self.nodes.insert(name.to_owned(), node);
    }

    pub fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// The etcd cluster that was bootstrapped last.
    pub fn etcd(&self) -> Option<&etcd::Cluster> {
        self.clusters.last()
    }

    /// The members of [`Model::etcd`].
    pub fn members(&self) -> &[etcd::Member] {
        self.etcd().map_or(&[], |it| &it.members)
    }

    pub fn cluster(&self, id: u64) -> Option<&etcd::Cluster> {
        self.clusters.iter().find(|cluster| cluster.id == id)
    }

    pub fn cluster_mut(&mut self, id: u64) -> Option<&mut etcd::Cluster> {
        self.clusters.iter_mut().find(|cluster| cluster.id == id)
    }

    fn etcd_nodes(&self) -> impl Iterator<Item = &Node<X>> {
        self.etcd_nodes.iter().filter_map(|it| self.nodes.get(it))
    }

    fn now_unix(&self) -> i64 {
        i64::try_from(self.now_ms / 1_000).unwrap_or(i64::MAX)
    }
}

/// One run of an order. It yields the steps that remain.
pub struct Execution<'a> {
    node: &'a str,
    cluster: ClusterConfig,
    /// The secret that was delivered with the order.
    material: Option<JoinMaterial>,
    /// The secret that is returned with the result.
    exported: Option<JoinMaterial>,
    pub result: OrderResult,
    /// An order with a list tries every item, and then fails with this.
    first_problem: Option<Problem>,
    order: &'a Order,
    steps: VecDeque<Step<'a>>,
}
