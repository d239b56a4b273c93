//! Applies manifests, and puts back what is deleted from them.

use crate::support::agent::addons;
use crate::support::client::{CONFIG_MAPS, Resource};
use crate::support::cluster::Cluster;
use crate::support::objects::{config_map, definition, manifest, object};
use anyhow::{Context, Result};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{ApplyManifests, Code, ListMissing, Manifest, ObjectOwner, PutBack};
use serde_json::json;

const POOLS: Resource = Resource("/apis/example.com/v1", "pools");

fn apply(manifests: &[Manifest]) -> Action {
    Action::ApplyManifests(addons(manifests.to_vec()))
}

/// The names of the add-ons' objects that the agent misses.
fn missing(cluster: &Cluster) -> Result<Vec<String>> {
    let result = cluster
        .agent
        .run(Action::ListMissing(ListMissing::default()))?;
    let mut missing = result.inventory.context("no inventory")?.missing;
    missing.retain(|object| object.owner() == ObjectOwner::Addon);
    Ok(missing.into_iter().map(|object| object.name).collect())
}

#[test]
fn a_manifest_waits_for_its_kind_and_wins_over_edits() -> Result<()> {
    let cluster = Cluster::without_controllers()?;
    let pools = cluster.api.within("default", POOLS);
    let mut pool = object("example.com/v1", "Pool", "main");
    pool["spec"] = json!({"range": "wanted"});
    let kinds = manifest("kinds.yaml", &[definition("Pool", &["range", "note"])]);
    let files = [manifest("pool.yaml", &[pool.clone()]), kinds];
    cluster.agent.run(apply(&files))?;

    pools.patch(
        "main",
        &json!({"spec": {"range": "edited", "note": "mine"}}),
    )?;
    cluster.agent.run(apply(&files))?;
    assert_eq!(
        pools.get("main")?["spec"],
        json!({"range": "wanted", "note": "mine"})
    );

    pool["spec"] = json!({"rnage": "mistyped"});
    let problem = cluster
        .agent
        .fail(apply(&[manifest("pool.yaml", &[pool])]))?;
    assert_eq!(problem.code, Code::ManifestsRefused, "{problem}");
    assert!(problem.cause.contains("rnage"), "{problem}");
    Ok(())
}

#[test]
fn a_deleted_object_is_missed_and_put_back_while_the_others_keep_their_edits() -> Result<()> {
    let cluster = Cluster::without_controllers()?;
    let maps = cluster.api.within("default", CONFIG_MAPS);
    let objects = [config_map("lost", "wanted"), config_map("edited", "wanted")];
    let files = vec![manifest("maps.yaml", &objects)];
    cluster.agent.run(apply(&files))?;
    assert_eq!(missing(&cluster)?, [""; 0]);

    maps.delete("lost")?;
    maps.patch("edited", &json!({"data": {"value": "mine"}}))?;
    let lost = missing(&cluster)?;
    assert_eq!(lost, ["ConfigMap default/lost"]);

    cluster.agent.run(Action::ApplyManifests(ApplyManifests {
        put_back: Some(PutBack {
            objects: lost,
            ..PutBack::default()
        }),
        ..addons(files)
    }))?;
    assert_eq!(maps.get("lost")?["data"]["value"], "wanted");
    assert_eq!(maps.get("edited")?["data"]["value"], "mine");
    Ok(())
}
