//! The answers of the API server on which the agent's client relies.

use crate::support::client::CONFIG_MAPS;
use crate::support::cluster::Cluster;
use crate::support::objects::config_map;
use anyhow::Result;
use serde_json::{Value, json};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

#[test]
fn conflicts_preconditions_and_pages_are_understood() -> Result<()> {
    let cluster = Cluster::without_controllers()?;
    let maps = cluster.api.within("default", CONFIG_MAPS);
    let first = maps.create(&config_map("a", "first"))?;
    maps.patch("a", &json!({"data": {"value": "second"}}))?;
    let path = maps.path_of("a");
    cluster.api.call(async |api| {
        assert_eq!(api.create(MAPS, &config_map("a", "again")).await?, None);

        let version = &first["metadata"]["resourceVersion"];
        let stale = json!({"metadata": {"resourceVersion": version}, "data": {"value": "stale"}});
        assert_eq!(api.merge(&path, &stale).await?, None);

        let of_another = json!({"metadata": {"uid": "another"}, "data": {"value": "other"}});
        let refusal = api.merge(&path, &of_another).await;
        assert!(refusal.is_err_and(|problem| problem.what.contains("HTTP 422")));

        let only_another = json!({"preconditions": {"uid": "another"}});
        assert!(!api.delete_with_options(&path, &only_another).await?);

        let unknown_kind = api.list::<Value>("/apis/example.com/v1/pools").await?;
        assert!(unknown_kind.is_empty());
        anyhow::Ok(())
    })?;
    assert_eq!(maps.get("a")?["data"]["value"], "second");

    // A page has 500 objects.
    for number in 0..500 {
        maps.create(&config_map(&format!("map-{number}"), ""))?;
    }
    assert_eq!(maps.list()?.len(), 501);
    Ok(())
}
