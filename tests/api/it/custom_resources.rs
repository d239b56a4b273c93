//! Charts with CRDs, and with resources for an operator.

use crate::support::client::{CLAIMS, DEFINITIONS, DEPLOYMENTS, PODS, Resource, STATEFUL_SETS};
use crate::support::cluster::Cluster;
use crate::support::helm::{Chart, EACH_HELM, Release};
use crate::support::kubelet::{self, Behavior};
use crate::support::objects::{
    config_map, definition, deployment, hook, job, object, stateful_set,
};
use crate::support::wait_until;
use anyhow::Result;
use quorate_proto::helm::Helm;
use serde_json::{Value, json};

const DATABASES: Resource = Resource("/apis/example.com/v1", "databases");

fn fields(cluster: &Cluster, kind: &str) -> Result<Vec<String>> {
    let name = format!("{}s.example.com", kind.to_lowercase());
    let live = cluster.api.all(DEFINITIONS).get(&name)?;
    let schema = &live["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
    let fields = schema["properties"]["spec"]["properties"].as_object();
    Ok(fields
        .into_iter()
        .flatten()
        .map(|(name, _)| name.clone())
        .collect())
}

/// The files have no `---`, without which Helm 3 would show them as one document.
#[test]
fn crds_gain_their_fields_before_an_upgrade_and_keep_them_in_a_rollback() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        let [page, tag, templated, disabled, shared] =
            ["Page", "Tag", "Templated", "Disabled", "Shared"]
                .map(|kind| format!("{kind}{helm:?}"));
        let chart = |fields: &[&str], check: Behavior| {
            let mut home = object("example.com/v1", &page, "home");
            home["spec"] = Value::from_iter(fields.iter().map(|field| (*field, "set")));
            let check = hook("post-upgrade", job("check", check));
            let file = |kind: &str| serde_saphyr::to_string(&definition(kind, fields));
            let metadata = "apiVersion: v2\nname: app\nversion: 1.0.0\ndependencies: [{name: extra, version: 1.0.0, condition: extra.enabled}]";
            let chart = Chart::of(&[home, definition(&templated, fields), check])
                .with_file("Chart.yaml", metadata)
                .with_file("values.yaml", "extra: {enabled: false}")
                .with_file("crds/page.yaml", &file(&page)?)
                .with_file("crds/tag.yaml", &file(&tag)?)
                .with_file("crds/shared.yaml", &file(&shared)?)
                .with_file(
                    "charts/extra/Chart.yaml",
                    "apiVersion: v2\nname: extra\nversion: 1.0.0",
                )
                .with_file("charts/extra/crds/disabled.yaml", &file(&disabled)?);
            anyhow::Ok(chart)
        };
        cluster
            .api
            .all(DEFINITIONS)
            .create(&definition(&shared, &["own"]))?;
        let old = chart(&["text"], Behavior::Completes)?;
        let new = chart(&["text", "title"], Behavior::Fails)?;
        release.apply(&old)?;
        cluster.agent.fail(release.order(&new)?)?;
        let pages = format!(
            "/apis/example.com/v1/namespaces/{}/{}s/home",
            release.namespace,
            page.to_lowercase()
        );
        let home = cluster.api.find(&pages)?.unwrap_or_default();
        assert_eq!(home["spec"]["title"], "set");

        release.apply(&old)?;
        assert_eq!(
            release.history()?,
            ["1 superseded", "2 failed", "3 deployed"]
        );
        for kind in [&page, &tag, &templated] {
            assert_eq!(fields(&cluster, kind)?, ["text", "title"], "{kind}");
        }
        assert_eq!(fields(&cluster, &shared)?, ["own"]);
        assert!(fields(&cluster, &disabled).is_err());
    }
    Ok(())
}

fn owned_by(owner: &Value, mut object: Value) -> Value {
    let metadata = &owner["metadata"];
    object["metadata"]["ownerReferences"] = json!([{
        "apiVersion": owner["apiVersion"],
        "kind": owner["kind"],
        "name": metadata["name"],
        "uid": metadata["uid"],
    }]);
    object
}

/// The test plays the operator. Helm has no part in this beyond deleting what lacks its annotation.
#[test]
fn an_operators_workloads_are_awaited_and_a_resource_with_data_outlives_its_chart() -> Result<()> {
    let cluster = Cluster::start()?;
    let release = Release::new(&cluster, Helm::V4)?;
    cluster.add_volume("disk", "")?;
    cluster
        .api
        .all(DEFINITIONS)
        .create(&definition("Database", &["image"]))?;
    let resources = ["stored", "cache"].map(|name| object("example.com/v1", "Database", name));
    let mut mistaken = resources.clone();
    mistaken[0]["spec"] = json!({"image": "wrong"});
    let check = hook("post-install", job("check", Behavior::Fails));
    let first_attempt = Chart::of(&[&mistaken[..], &[check]].concat());
    cluster.agent.fail(release.order(&first_attempt)?)?;
    let databases = release.objects(DATABASES);
    let stored = databases.get("stored")?;
    let cache = databases.get("cache")?;

    let mut installation = cluster
        .agent
        .start(release.order(&Chart::of(&resources))?)?;
    wait_until("the installation", || {
        Ok(release.history()? == ["1 deployed"])
    })?;
    let corrected = databases.get("stored")?;
    assert_eq!(corrected["metadata"]["uid"], stored["metadata"]["uid"]);
    assert_eq!(corrected["spec"], Value::Null);
    let set = owned_by(&stored, stateful_set("db", Behavior::Waits, ""));
    release.objects(STATEFUL_SETS).create(&set)?;
    let memory = owned_by(&cache, deployment("cache", Behavior::Serves));
    release.objects(DEPLOYMENTS).create(&memory)?;
    let pod = release.await_pod("db", &[])?;
    let mut replica = object("v1", "Pod", "replica");
    replica["metadata"]["labels"] = json!({"app": "replica"});
    replica["spec"] = json!({"containers": [{"name": "db", "image": Behavior::Waits.image()}]});
    release.objects(PODS).create(&owned_by(&stored, replica))?;
    let replica = release.await_pod("replica", &[])?;
    std::thread::sleep(std::time::Duration::from_secs(12));
    assert!(!installation.has_ended()?);
    kubelet::play(&cluster.api, &pod, Behavior::Serves)?;
    std::thread::sleep(std::time::Duration::from_secs(12));
    assert!(!installation.has_ended()?);
    kubelet::play(&cluster.api, &replica, Behavior::Serves)?;
    installation.finish()??;

    let mut without = Chart::of(&[config_map("settings", "")]);
    without.addon.keep_data = true;
    let fates = [("cache", false), ("stored", true)]
        .map(|(name, kept)| (format!("Database {}/{name}", release.namespace), kept));
    assert_eq!(release.preview(&without)?, fates);
    release.apply(&without)?;
    assert!(databases.has("stored")? && release.objects(CLAIMS).has("data-db-0")?);
    assert!(!databases.has("cache")?);
    Ok(())
}

#[test]
fn a_preview_names_what_an_upgrade_deletes_even_before_its_crds_exist() -> Result<()> {
    let cluster = Cluster::start()?;
    for helm in EACH_HELM {
        let release = Release::new(&cluster, helm)?;
        let settings = config_map("settings", "");
        let old = Chart::of(&[settings.clone(), config_map("dropped", "")]);
        assert_eq!(release.preview(&old)?, []);
        release.apply(&old)?;

        let crd = serde_saphyr::to_string(&definition("Page", &["text"]))?;
        let new = Chart::of(&[settings, object("example.com/v1", "Page", "home")])
            .with_file("crds/page.yaml", &crd);
        let deleted = (format!("ConfigMap {}/dropped", release.namespace), false);
        assert_eq!(release.preview(&new)?, [deleted]);
        assert_eq!(release.history()?, ["1 deployed"]);
        assert!(fields(&cluster, "Page").is_err());
    }
    Ok(())
}
