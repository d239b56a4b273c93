//! Finds the overrides for the objects that cannot go back: a claim does not shrink, a narrower CRD loses stored fields, and a
//! restored volume has another directory.

use super::cluster::{Cluster, Found};
use super::crds;
use super::overrides::Override;
use crate::deployed::{held, sizes};
use crate::kubernetes::client;
use quorate_proto::v1::Problem;
use serde::Deserialize;
use serde_json::{Value, json};

const VERSIONS: &str = "/spec/versions";

/// Keeps the size of each claim, and of each template of claims, that is larger than `wanted` says.
pub async fn grown_claims(
    cluster: &dyn Cluster,
    wanted: &[Value],
) -> Result<Vec<Override>, Problem> {
    let mut overrides = Vec::new();
    for object in wanted.iter().filter(|object| sizes::has_sizes(object)) {
        let Some(Found { name, live }) = cluster.find(object).await? else {
            continue;
        };
        let resizes = sizes::resizes(&live.data, object).into_iter();
        let shrinking = resizes.filter(sizes::Resize::shrinks);
        overrides.extend(shrinking.map(|it| Override::new(name.clone(), &it.pointer, it.live)));
    }
    Ok(overrides)
}

/// Keeps the versions and fields of each CRD that has more than `wanted` says.
pub async fn changed_crds(
    cluster: &dyn Cluster,
    wanted: &[Value],
) -> Result<Vec<Override>, Problem> {
    let mut overrides = Vec::new();
    for (wanted, Found { name, live }) in existing(cluster, wanted, crds::KIND).await? {
        if crds::lacks(wanted, &live.data) {
            overrides.push(Override::new(
                name,
                VERSIONS,
                crds::widened(&live.data, wanted).into(),
            ));
        }
    }
    Ok(overrides)
}

/// Keeps each volume where quorate has pointed it. Fails if one is held, because Helm would give its claim back without the data.
pub async fn restored_volumes(
    cluster: &dyn Cluster,
    wanted: &[Value],
) -> Result<Vec<Override>, Problem> {
    cluster.ensure_not_held(wanted).await?;
    let mut overrides = Vec::new();
    for (_, Found { name, live }) in existing(cluster, wanted, held::VOLUME_KIND).await? {
        let volume = Deserialize::deserialize(json!(live));
        if held::was_pointed_elsewhere(&volume.map_err(|error| client::unreadable(&error))?) {
            overrides.push(Override::new(name, "/spec", live.data["spec"].clone()));
        }
    }
    Ok(overrides)
}

/// The `wanted` objects of this kind that exist, each with what the cluster has.
async fn existing<'a>(
    cluster: &dyn Cluster,
    wanted: &'a [Value],
    kind: &str,
) -> Result<Vec<(&'a Value, Found)>, Problem> {
    let mut all = Vec::new();
    for object in wanted.iter().filter(|object| object["kind"] == kind) {
        all.extend(cluster.find(object).await?.map(|found| (object, found)));
    }
    Ok(all)
}
