//! Finds the objects of a release that hold data, and keeps Helm from deleting them. Helm looks for its annotation on the live object.

use super::owners::{self, Owners};
use super::{claims, objects};
use crate::kubernetes::api::{Api, cached, conflict};
use crate::kubernetes::types::{Metadata, Pod, WorkloadObject};
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use std::collections::BTreeSet;

const RESOURCE_POLICY: &str = "helm.sh/resource-policy";
const STORAGE: [&str; 4] = [
    claims::KIND,
    "PersistentVolume",
    "Namespace",
    "CustomResourceDefinition",
];

/// Whether data is deleted with any object of this kind.
pub fn is_storage(object: &Value) -> bool {
    STORAGE.iter().any(|kind| object["kind"] == *kind)
}

/// Whether Helm is told not to delete the object.
pub fn is_kept(live: &Metadata) -> bool {
    live.annotations.text(RESOURCE_POLICY) == "keep"
}

/// A Secret may have the only password of a volume that stays.
pub fn holds_data_by_kind(object: &Value) -> bool {
    is_storage(object) || object["kind"] == "Secret"
}

/// The objects that hold data by their kind, that own a claim directly or indirectly, or whose operator runs something on a
/// claim. An operator may delete such a claim without owning it.
pub async fn holders<'a>(api: &mut Api, objects: &'a [Value]) -> Result<Vec<&'a Value>, Problem> {
    let claims = claims::all(api).await?;
    let mut owners = Owners::default();
    let mut own_claims = BTreeSet::new();
    for claim in &claims {
        own_claims.extend(owners.of(api, &claim.metadata).await?);
    }
    let mut use_claims = BTreeSet::new();
    if objects.iter().any(owners::is_custom) {
        let namespaces = BTreeSet::from_iter(claims.iter().map(|claim| &claim.metadata.namespace));
        for namespace in namespaces {
            use_claims.extend(owners_of_users(api, &mut owners, namespace).await?);
        }
    }
    let holds_data = |object: &&Value| {
        let is_among = |names: &BTreeSet<String>| {
            objects::names(object)
                .iter()
                .any(|name| names.contains(name))
        };
        holds_data_by_kind(object)
            || is_among(&own_claims)
            || (owners::is_custom(object) && is_among(&use_claims))
    };
    Ok(objects.iter().filter(holds_data).collect())
}

/// The owners of the pods and StatefulSets that have claims.
async fn owners_of_users(
    api: &mut Api,
    owners: &mut Owners,
    namespace: &str,
) -> Result<BTreeSet<String>, Problem> {
    let pods = format!("/api/v1/namespaces/{namespace}/pods");
    let mut pods: Vec<Pod> = api.list(&cached(&pods)).await?;
    pods.retain(|pod| pod.claims().next().is_some());
    let sets = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets");
    let mut sets: Vec<WorkloadObject> = api.list(&cached(&sets)).await?;
    sets.retain(|set| !set.spec.volume_claim_templates.is_empty());
    let of_pods = pods.into_iter().map(|pod| pod.metadata);
    let users = Vec::from_iter(of_pods.chain(sets.into_iter().map(|set| set.metadata)));
    let mut names = BTreeSet::new();
    for user in &users {
        names.extend(owners.of(api, user).await?);
    }
    Ok(names)
}

pub async fn keep(api: &mut Api, objects: Vec<&Value>) -> Result<(), Problem> {
    let objects = Vec::from_iter(objects.into_iter().cloned());
    let patch = json!({"metadata": {"annotations": {RESOURCE_POLICY: "keep"}}});
    for path in objects::present(api, &objects).await?.values() {
        api.merge(path, &patch)
            .await?
            .ok_or_else(|| conflict(path))?;
    }
    Ok(())
}
