//! Adjusts what Helm applies for the objects that cannot go back: a claim does not shrink, a narrower CRD loses stored fields, and a
//! restored volume has another directory.

use super::crds;
use crate::deployed::objects::{self, Locator};
use crate::deployed::{claims, held};
use crate::kubernetes::api::Api;
use crate::kubernetes::claims::objects::bytes;
use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const SIZE: &str = "/spec/resources/requests/storage";
const VERSIONS: &str = "/spec/versions";

/// A field of an object that gets another value than the chart has.
#[derive(Debug, Serialize, Deserialize)]
pub struct Override {
    /// With its kind and namespace.
    pub object: String,
    pointer: String,
    value: Value,
}

/// Keeps the size of each claim that is larger than `wanted` says.
pub async fn grown_claims(api: &mut Api, wanted: &[Value]) -> Result<Vec<Override>, Problem> {
    let size = |claim: &Value| {
        let quantity = claim.pointer(SIZE)?;
        let text = quantity
            .as_str()
            .map_or(quantity.to_string(), str::to_owned);
        Some(bytes(&text)).filter(|size| *size > 0)
    };
    overrides(api, wanted, claims::KIND, SIZE, |wanted, live| {
        let has_grown = size(live)? > size(wanted)?;
        live.pointer(SIZE).filter(|_| has_grown).cloned()
    })
    .await
}

/// Keeps the versions and fields of each CRD that has more than `wanted` says.
pub async fn changed_crds(api: &mut Api, wanted: &[Value]) -> Result<Vec<Override>, Problem> {
    overrides(api, wanted, crds::KIND, VERSIONS, |wanted, live| {
        crds::lacks(wanted, live).then(|| crds::widened(live, wanted))
    })
    .await
}

/// Keeps each volume where quorate has pointed it. Fails if one is held, because Helm would give its claim back without the data.
pub async fn restored_volumes(api: &mut Api, wanted: &[Value]) -> Result<Vec<Override>, Problem> {
    held::ensure_none_among(&api.kube(), wanted).await?;
    overrides(api, wanted, held::VOLUME_KIND, "/spec", |_, live| {
        held::was_pointed_elsewhere(&serde_json::from_value(live.clone()).ok()?)
            .then(|| live["spec"].clone())
    })
    .await
}

async fn overrides(
    api: &mut Api,
    wanted: &[Value],
    kind: &str,
    pointer: &str,
    value: impl Fn(&Value, &Value) -> Option<Value>,
) -> Result<Vec<Override>, Problem> {
    let mut locator = Locator::default();
    let mut found = Vec::new();
    for object in wanted.iter().filter(|object| object["kind"] == kind) {
        let Some(place) = locator.locate(&api.kube(), object).await? else {
            continue;
        };
        let live: Value = api.get_or_empty(&place.path).await?;
        found.extend(value(object, &live).map(|value| Override {
            object: place.name,
            pointer: pointer.to_owned(),
            value,
        }));
    }
    Ok(found)
}

/// Rewrites only the documents that change.
pub fn apply(manifest: &str, namespace: &str, overrides: &[Override]) -> String {
    let rewrite = |document: &str| {
        let [mut object] = <[Value; 1]>::try_from(objects::read(document)).ok()?;
        let names = objects::names(&objects::in_namespace(object.clone(), namespace));
        let change = overrides.iter().find(|one| names.contains(&one.object))?;
        *object.pointer_mut(&change.pointer)? = change.value.clone();
        // Helm would take a manifest that starts with a brace for JSON.
        Some(format!("\n# Adjusted by quorate\n{object}"))
    };
    let documents = manifest.split(objects::SEPARATOR);
    let documents = documents.map(|document| rewrite(document).unwrap_or(document.to_owned()));
    Vec::from_iter(documents).join(objects::SEPARATOR)
}
