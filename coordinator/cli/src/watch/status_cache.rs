//! The status of all clusters, rebuilt from a stream that sends the full state and then changes.

use quorate_proto::v1::{ClusterNodeStatus, ClusterStatus, StatusEvent, StatusResponse};
use std::collections::{BTreeMap, HashMap};

#[derive(Default)]
pub struct StatusCache {
    coordinator: StatusResponse,
    clusters: BTreeMap<String, Cluster>,
}

#[derive(Default)]
struct Cluster {
    status: ClusterStatus,
    /// The index of each node in `status.nodes`.
    index: HashMap<String, usize>,
}

impl StatusCache {
    pub fn apply(&mut self, event: StatusEvent) {
        if let Some(coordinator) = event.coordinator {
            self.coordinator = coordinator;
        }
        if event.cluster.is_empty() {
            return;
        }
        if event.forgotten {
            self.clusters.remove(&event.cluster);
            return;
        }
        let cluster = self.clusters.entry(event.cluster).or_default();
        if let Some(status) = event.status {
            let nodes = std::mem::take(&mut cluster.status.nodes);
            cluster.status = ClusterStatus { nodes, ..status };
        }
        if !event.gone.is_empty() {
            cluster.remove(&event.gone);
        }
        event.nodes.into_iter().for_each(|node| cluster.put(node));
    }

    pub fn state(&self) -> StatusResponse {
        let clusters = self.clusters.values().map(|it| it.status.clone());
        StatusResponse {
            clusters: clusters.collect(),
            ..self.coordinator.clone()
        }
    }
}

impl Cluster {
    fn put(&mut self, node: ClusterNodeStatus) {
        let known = self.index.get(&node.name);
        match known.and_then(|at| self.status.nodes.get_mut(*at)) {
            Some(existing) => *existing = node,
            None => {
                self.index
                    .insert(node.name.clone(), self.status.nodes.len());
                self.status.nodes.push(node);
            }
        }
    }

    fn remove(&mut self, gone: &[String]) {
        self.status.nodes.retain(|node| !gone.contains(&node.name));
        let nodes = self.status.nodes.iter().enumerate();
        self.index = nodes.map(|(at, node)| (node.name.clone(), at)).collect();
    }
}
