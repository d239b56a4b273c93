//! The answers of the API server on which the agent's client relies.

use crate::support::client::{CLAIMS, CONFIG_MAPS, STORAGE_CLASSES, VOLUMES};
use crate::support::cluster::Cluster;
use crate::support::objects::{claim, config_map};
use anyhow::Result;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use quorate_agent::kubernetes::claims::listing;
use quorate_agent::kubernetes::prelude::*;
use serde_json::json;
use std::time::Duration;
use tokio::time::timeout;

#[test]
fn conflicts_preconditions_and_pages_are_understood() -> Result<()> {
    let cluster = Cluster::without_controllers()?;
    let maps = cluster.api.within("default", CONFIG_MAPS);
    let first = maps.create(&config_map("a", "first"))?;
    maps.patch("a", &json!({"data": {"value": "second"}}))?;
    let api = cluster
        .api
        .call(async |it| Api::<ConfigMap>::namespaced(it.clone(), "default"));
    cluster.api.call(async |client| {
        let mut first: ConfigMap = serde_json::from_value(first)?;
        let again = serde_json::from_value(config_map("a", "again"))?;
        assert_eq!(api.create_if_absent(&again).await?, None);

        let stale = first.unless_changed(json!({"data": {"value": "stale"}}));
        assert_eq!(api.merge("a", &stale).await?, None);
        assert!(!api.delete_if_present("a", &first.if_unchanged()).await?);

        let of_another = json!({"metadata": {"uid": "another"}, "data": {"value": "other"}});
        let refusal = api.merge("a", &of_another).await;
        assert!(refusal.is_err_and(|problem| problem.what.contains("HTTP 422")));

        first.metadata.uid = Some("another".to_owned());
        assert!(!api.delete_if_present("a", &first.if_same()).await?);

        let pool = ApiResource::from_gvk(&GroupVersionKind::gvk("example.com", "v1", "Pool"));
        let unknown_kind = Api::<DynamicObject>::all_with(client.clone(), &pool);
        assert!(unknown_kind.list_if_served(&everything()).await?.is_empty());
        assert!(unknown_kind.list_all(&everything()).await.is_err());
        anyhow::Ok(())
    })?;
    assert_eq!(maps.get("a")?["data"]["value"], "second");

    // A page has 500 objects.
    for number in 0..500 {
        maps.create(&config_map(&format!("map-{number}"), ""))?;
    }
    cluster.api.call(async |client| {
        assert_eq!(api.list_all(&everything()).await?.len(), 501);
        let slim = Api::<Slim<ConfigMap>>::namespaced(client.clone(), "default");
        assert_eq!(slim.list_all(&everything()).await?.len(), 501);
        assert!(
            slim.list_all(&everything().labels("none"))
                .await?
                .is_empty()
        );
        assert!(
            slim.merge_if_present("a", &json!({"data": {"value": "third"}}))
                .await?
        );
        assert!(
            slim.delete_if_present("a", &DeleteParams::default())
                .await?
        );
        Ok(())
    })
}

#[test]
fn each_kind_of_the_claims_listing_ends_its_watch() -> Result<()> {
    let cluster = Cluster::without_controllers()?;
    let api = &cluster.api;
    let maps = api.within("kube-system", CONFIG_MAPS);
    let mut hold = config_map("hold", "");
    hold["metadata"]["labels"] = json!({"quorate.dev/hold": "true"});
    let spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/srv"}});
    let volume = json!({"metadata": {"name": "volume"}, "spec": spec});
    let class = json!({"metadata": {"name": "class"}, "provisioner": "example.com/other"});
    for (collection, object) in [
        (api.within("default", CLAIMS), claim("data")),
        (api.all(VOLUMES), volume),
        (api.all(STORAGE_CLASSES), class),
        (api.within("kube-system", CONFIG_MAPS), hold),
    ] {
        let mut change = Box::pin(api.call(async |it| listing::next_change(it).await)?);
        let mut ends_within = |seconds| {
            let within = Duration::from_secs(seconds);
            api.call(async |_| timeout(within, &mut change).await.is_ok())
        };
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        maps.create(&config_map(&format!("unrelated-{name}"), ""))?;
        assert!(!ends_within(1), "before {name}");
        collection.create(&object)?;
        assert!(ends_within(20), "after {name}");
    }
    Ok(())
}
