//! Applies manifests, and puts back what is deleted from them.

use crate::support::agent::{CLUSTER_ID, addons};
use crate::support::client::{CONFIG_MAPS, Resource};
use crate::support::cluster::Cluster;
use crate::support::objects::{config_map, definition, manifest, object};
use anyhow::{Context, Result};
use quorate_agent::kubernetes::inventory::{self, copies::Copies};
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
fn the_binding_for_kubelets_is_missed_only_where_it_has_been_and_is_put_back() -> Result<()> {
    const NAME: &str = "kubeadm:apiserver-kubelet-client";
    const BINDINGS: Resource =
        Resource("/apis/rbac.authorization.k8s.io/v1", "clusterrolebindings");
    let cluster = Cluster::without_controllers()?;
    let missed = || -> Result<Vec<String>> {
        let result = cluster
            .agent
            .run(Action::ListMissing(ListMissing::default()))?;
        let mut missing = result.inventory.context("no inventory")?.missing;
        missing.retain(|it| it.owner() == ObjectOwner::Kubeadm && it.name.ends_with(NAME));
        Ok(missing.into_iter().map(|object| object.name).collect())
    };
    assert_eq!(missed()?, [""; 0]);
    let mut binding = object("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", NAME);
    binding["roleRef"] = json!({"kind": "ClusterRole", "name": "system:kubelet-api-admin"});
    binding["subjects"] = json!([{"kind": "User", "name": "kube-apiserver-kubelet-client"}]);
    let bindings = cluster.api.all(BINDINGS);
    bindings.create(&binding)?;
    cluster.api.call(async |api| {
        let mut copies = Copies::load(&cluster.agent.paths, CLUSTER_ID);
        inventory::missing(api, &mut copies).await?;
        copies.store(&cluster.agent.paths)
    })?;

    bindings.delete(NAME)?;
    let put_back = Some(PutBack {
        objects: missed()?,
        ..PutBack::default()
    });
    cluster.agent.run(Action::ApplyManifests(ApplyManifests {
        put_back,
        ..addons(Vec::new())
    }))?;
    assert_eq!(
        bindings.get(NAME)?["roleRef"]["name"],
        "system:kubelet-api-admin"
    );
    Ok(())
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
