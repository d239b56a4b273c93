//! Maps each node to its cluster and roles. The engine looks this up for every event of every agent.

use super::cache::ClusterCache;
use super::records::ClusterRecord;
use quorate_proto::v1::{Distribution, NodeConfig};
use quorate_store::{Kind, Prefix, Revision, Store};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodePlacement {
    pub cluster: String,
    pub roles: String,
    pub zone: String,
    pub distribution: Distribution,
}

/// Keyed by node name. Nodes with the same cluster, roles and zone share one value.
pub type NodePlacements = BTreeMap<String, Arc<NodePlacement>>;

/// A cache that reads only the clusters that have changed, because there may be a thousand of them.
#[derive(Default)]
pub struct NodeIndex {
    /// The store's count of cluster writes at the last refresh.
    changes: Option<u64>,
    /// The indexed revision and the node names of each cluster.
    clusters: BTreeMap<String, (Revision, Vec<String>)>,
    placements: Arc<NodePlacements>,
}

impl NodeIndex {
    pub fn refresh(&mut self, store: &Store, cache: &ClusterCache) -> &Arc<NodePlacements> {
        // Read the count first, so that a concurrent write causes another refresh.
        let changes = store.changes(Kind::Cluster);
        if self.changes != Some(changes) {
            let newest = store.revisions(&Prefix::all(Kind::Cluster));
            let newest: BTreeMap<String, Revision> = newest.into_iter().collect();
            let known = self.clusters.iter();
            let old = known.filter(|(name, (revision, _))| newest.get(*name) != Some(revision));
            let old: Vec<String> = old.map(|(name, _)| name.clone()).collect();
            // Remove all outdated clusters first, because a node may have moved from one to another.
            for name in &old {
                self.remove_cluster(name);
            }
            for name in newest.into_keys() {
                if !self.clusters.contains_key(&name) {
                    self.add_cluster(store, cache, name);
                }
            }
            self.changes = Some(changes);
        }
        &self.placements
    }

    fn remove_cluster(&mut self, cluster: &str) {
        let Some((_, nodes)) = self.clusters.remove(cluster) else {
            return;
        };
        let placements = Arc::make_mut(&mut self.placements);
        for node in nodes {
            if placements
                .get(&node)
                .is_some_and(|it| it.cluster == cluster)
            {
                placements.remove(&node);
            }
        }
    }

    /// A cluster that is unreadable, or was just deleted, is tried again after the next write.
    fn add_cluster(&mut self, store: &Store, cache: &ClusterCache, name: String) {
        let Ok(Some(cached)) = cache.get(store, &name) else {
            return;
        };
        let nodes = of(&cached.record);
        let names = nodes.keys().cloned().collect();
        Arc::make_mut(&mut self.placements).extend(nodes);
        self.clusters.insert(name, (cached.stored, names));
    }
}

fn of(cluster: &ClusterRecord) -> NodePlacements {
    let mut kinds: BTreeMap<NodePlacement, Arc<NodePlacement>> = BTreeMap::new();
    let nodes = cluster.spec.nodes.iter().map(|node| {
        let placement = NodePlacement {
            cluster: cluster.name.clone(),
            roles: roles(&node.config),
            zone: node.config.zone.clone(),
            distribution: cluster.spec.cluster.distribution(),
        };
        let placement = kinds
            .entry(placement)
            .or_insert_with_key(|it| Arc::new(it.clone()));
        (node.config.name.clone(), Arc::clone(placement))
    });
    nodes.collect()
}

pub fn roles(node: &NodeConfig) -> String {
    let all = [
        (node.member, "member"),
        (node.etcd, "etcd"),
        (node.worker, "worker"),
        (node.load_balancer, "load-balancer"),
    ];
    let roles = all
        .into_iter()
        .filter_map(|(has, role)| has.then_some(role));
    Vec::from_iter(roles).join(",")
}
