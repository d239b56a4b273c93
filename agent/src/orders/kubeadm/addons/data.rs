//! Keeps Helm from deleting data when the next revision of a release lacks an object. Helm looks for its annotation on the live object.

use super::objects;
use crate::kube::api::{Api, cached};
use crate::kube::types::Object;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};

const CLAIMS: &str = "/api/v1/persistentvolumeclaims";
/// A Secret may have the only password of a volume that stays.
const HOLDERS: [&str; 5] = [
    "PersistentVolumeClaim",
    "PersistentVolume",
    "Namespace",
    "CustomResourceDefinition",
    "Secret",
];

pub async fn keep(api: &mut Api, mut installed: Vec<Value>) -> Result<(), Problem> {
    let claims: Vec<Object> = api.list(&cached(CLAIMS)).await?;
    installed.retain(|object| holds_data(object, &claims));
    let patch = json!({"metadata": {"annotations": {"helm.sh/resource-policy": "keep"}}});
    for path in objects::present(api, &installed).await?.values() {
        api.merge(path, &patch)
            .await?
            .ok_or_else(|| crate::kube::api::conflict(path))?;
    }
    Ok(())
}

/// A claim is deleted with its owner, such as the database of an operator.
fn holds_data(object: &Value, claims: &[Object]) -> bool {
    let mut owners = claims
        .iter()
        .flat_map(|claim| &claim.metadata.owner_references);
    HOLDERS.iter().any(|kind| object["kind"] == *kind)
        || owners
            .any(|owner| object["kind"] == owner.kind && object["metadata"]["name"] == owner.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_and_their_owners_are_kept() {
        let claims = [Object::from(
            json!({"metadata": {"ownerReferences": [{"kind": "Cluster", "name": "db"}]}}),
        )];
        let is_kept =
            |kind: &str| holds_data(&json!({"kind": kind, "metadata": {"name": "db"}}), &claims);
        assert_eq!(
            ["PersistentVolumeClaim", "Cluster", "Service"].map(is_kept),
            [true, true, false]
        );
    }
}
