//! Maps each node to its cluster and roles. The engine looks this up for every event of every agent.

use super::cache::ClusterCache;
use super::records::ClusterRecord;
use crate::store::{Kind, Prefix, Revision, Store};
use quorate_proto::v1::{Distribution, NodeConfig};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Home {
    pub cluster: String,
    pub roles: String,
    pub zone: String,
    pub distribution: Distribution,
}

/// By the nodes' names. Thousands of workers are alike, and share one.
pub type Homes = BTreeMap<String, Arc<Home>>;

/// What is held between two looks. Only a cluster that was written is read again: there may be a thousand others.
#[derive(Default)]
pub struct NodeIndex {
    /// How often clusters had been written when it last looked.
    changes: Option<u64>,
    /// Of each cluster, by which write it is known, and the names of its nodes.
    clusters: BTreeMap<String, (Revision, Vec<String>)>,
    homes: Arc<Homes>,
}

impl NodeIndex {
    pub fn look(&mut self, store: &Store, cache: &ClusterCache) -> &Arc<Homes> {
        // Asked for first: what is written after it is looked at again.
        let changes = store.changes(Kind::Cluster);
        if self.changes != Some(changes) {
            let newest = store.revisions(&Prefix::all(Kind::Cluster));
            let newest: BTreeMap<String, Revision> = newest.into_iter().collect();
            let known = self.clusters.iter();
            let old = known.filter(|(name, (revision, _))| newest.get(*name) != Some(revision));
            let old: Vec<String> = old.map(|(name, _)| name.clone()).collect();
            // All of them first: a node may have gone from one to another.
            for name in &old {
                self.forget(name);
            }
            for name in newest.into_keys() {
                if !self.clusters.contains_key(&name) {
                    self.learn(store, cache, name);
                }
            }
            self.changes = Some(changes);
        }
        &self.homes
    }

    fn forget(&mut self, cluster: &str) {
        let Some((_, nodes)) = self.clusters.remove(cluster) else {
            return;
        };
        let homes = Arc::make_mut(&mut self.homes);
        for node in nodes {
            if homes.get(&node).is_some_and(|it| it.cluster == cluster) {
                homes.remove(&node);
            }
        }
    }

    /// One that cannot be read, or was deleted just now, is tried again after the next write.
    fn learn(&mut self, store: &Store, cache: &ClusterCache, name: String) {
        let Ok(Some(cached)) = cache.get(store, &name) else {
            return;
        };
        let nodes = of(&cached.record);
        let names = nodes.keys().cloned().collect();
        Arc::make_mut(&mut self.homes).extend(nodes);
        self.clusters.insert(name, (cached.stored, names));
    }
}

fn of(cluster: &ClusterRecord) -> Homes {
    let mut kinds: BTreeMap<Home, Arc<Home>> = BTreeMap::new();
    let nodes = cluster.spec.nodes.iter().map(|node| {
        let home = Home {
            cluster: cluster.name.clone(),
            roles: roles(&node.config),
            zone: node.config.zone.clone(),
            distribution: match cluster.spec.is_kubeadm() {
                true => Distribution::Kubeadm,
                false => Distribution::Etcd,
            },
        };
        let home = kinds
            .entry(home)
            .or_insert_with_key(|it| Arc::new(it.clone()));
        (node.config.name.clone(), Arc::clone(home))
    });
    nodes.collect()
}

pub fn roles(node: &NodeConfig) -> String {
    let mut roles = Vec::new();
    for (has, role) in [
        (node.member, "member"),
        (node.worker, "worker"),
        (node.load_balancer, "load-balancer"),
    ] {
        if has {
            roles.push(role);
        }
    }
    roles.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::testing::World;
    use crate::engine::tests::{apply, start};
    use crate::store::{Key, Transaction};

    #[tokio::test(start_paused = true)]
    async fn whoever_moves_is_found_and_other_clusters_are_not_read_for_that() {
        let world = World::new(&["n1"]);
        let engine = start(&world, &Arc::new(Store::in_memory()));
        let file =
            "name: c\ndistribution: etcd\nnodes: [{name: n1, address: 10.0.0.1, roles: [etcd]}]\n";
        apply(&engine, file.to_owned()).await.expect("applied");
        let any = engine.shared.cluster("c").expect("store");
        let any = any.expect("a cluster");
        let store = Store::in_memory();
        let with = |cluster: &str, nodes: &[&str]| {
            let mut record = any.clone();
            record.name = cluster.to_owned();
            let node = record.spec.nodes.remove(0);
            record.spec.nodes.extend(nodes.iter().map(|name| {
                let mut node = node.clone();
                node.config.name = (*name).to_owned();
                node
            }));
            Transaction::new().put(Key::cluster(cluster), &record)
        };
        for put in [
            with("a", &["x", "y"]),
            with("b", &["z"]),
            with("c", &["n1"]),
        ] {
            store.commit(put).await.expect("written");
        }
        let mut directory = NodeIndex::default();
        let before = Arc::clone(directory.look(&store, &ClusterCache::default()));
        // To a cluster that comes before the one that it leaves, and to one that comes after it.
        for (from, to) in [
            (with("b", &[]), with("a", &["x", "y", "z"])),
            (with("a", &["y", "z"]), with("b", &["x"])),
        ] {
            store.commit(from).await.expect("written");
            store.commit(to).await.expect("written");
            directory.look(&store, &ClusterCache::default());
        }
        let gone = Transaction::new().delete(Key::cluster("d"));
        store.commit(with("d", &["w"])).await.expect("written");
        assert!(
            directory
                .look(&store, &ClusterCache::default())
                .contains_key("w")
        );
        store.commit(gone).await.expect("deleted");
        let now = directory.look(&store, &ClusterCache::default());
        let places = now.iter().map(|(node, home)| (&**node, &*home.cluster));
        let places: Vec<(&str, &str)> = places.collect();
        assert_eq!(places, [("n1", "c"), ("x", "b"), ("y", "a"), ("z", "a")]);
        assert!(Arc::ptr_eq(&before["n1"], &now["n1"]), "c was read again");
    }
}
