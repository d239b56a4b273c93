//! The index from nodes to their clusters.

use super::*;
use quorate_state::cache::ClusterCache;
use quorate_state::node_index::NodeIndex;

#[tokio::test(start_paused = true)]
async fn a_moved_node_is_found_without_reading_other_clusters() {
    let (_, _, engine) = unformed(&["n1"]);
    apply(&engine, file(1, false)).await.expect("applied");
    let any = cluster_record(&engine);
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
    let mut index = NodeIndex::default();
    let mut refreshed = || Arc::clone(index.refresh(&store, &ClusterCache::default()));
    let before = refreshed();
    // Move one node to a cluster that sorts earlier, and one to a cluster that sorts later.
    for (from, to) in [
        (with("b", &[]), with("a", &["x", "y", "z"])),
        (with("a", &["y", "z"]), with("b", &["x"])),
    ] {
        store.commit(from).await.expect("written");
        store.commit(to).await.expect("written");
        refreshed();
    }
    let gone = Transaction::new().delete(Key::cluster("d"));
    store.commit(with("d", &["w"])).await.expect("written");
    assert!(refreshed().contains_key("w"));
    store.commit(gone).await.expect("deleted");
    let now = refreshed();
    let places = now
        .iter()
        .map(|(node, placement)| (&**node, &*placement.cluster));
    let places: Vec<(&str, &str)> = places.collect();
    assert_eq!(places, [("n1", "c"), ("x", "b"), ("y", "a"), ("z", "a")]);
    assert!(Arc::ptr_eq(&before["n1"], &now["n1"]), "c was read again");
}
