//! Finds the objects of a release that hold data, and keeps Helm from deleting them. Helm looks for its annotation on the live object.

use super::owners::{self, Owners};
use super::{claims, objects};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::Resource;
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
pub fn is_kept(live: &impl Resource) -> bool {
    live.annotation(RESOURCE_POLICY) == Some("keep")
}

/// A Secret may have the only password of a volume that stays.
pub fn holds_data_by_kind(object: &Value) -> bool {
    is_storage(object) || object["kind"] == "Secret"
}

/// The objects that hold data by their kind, that own a claim directly or indirectly, or whose operator runs something on a
/// claim. An operator may delete such a claim without owning it.
pub async fn holders<'a>(client: &Client, objects: &'a [Value]) -> Result<Vec<&'a Value>, Problem> {
    let claims = claims::all(client).await?;
    let mut owners = Owners::default();
    let mut own_claims = BTreeSet::new();
    for claim in &claims {
        own_claims.extend(owners.of(client, &claim.metadata).await?);
    }
    let mut use_claims = BTreeSet::new();
    if objects.iter().any(owners::is_custom) {
        let namespaces = BTreeSet::from_iter(claims.iter().map(|claim| claim.namespace_name()));
        for namespace in namespaces {
            use_claims.extend(owners_of_users(client, &mut owners, namespace).await?);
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
    client: &Client,
    owners: &mut Owners,
    namespace: &str,
) -> Result<BTreeSet<String>, Problem> {
    let has_claim = |pod: Pod| pod.claims().next().is_some().then(|| pod.metadata.clone());
    let makes_claims = |set: StatefulSet| {
        let templates = items(&set.spec().volume_claim_templates);
        (!templates.is_empty()).then(|| set.metadata.clone())
    };
    let pods = Api::<Pod>::namespaced(client.clone(), namespace);
    let sets = Api::<StatefulSet>::namespaced(client.clone(), namespace);
    let mut users = pods.list_map(&everything(), has_claim).await?;
    users.extend(sets.list_map(&everything(), makes_claims).await?);
    let mut names = BTreeSet::new();
    for user in &users {
        names.extend(owners.of(client, user).await?);
    }
    Ok(names)
}

pub async fn keep(client: &Client, objects: Vec<&Value>) -> Result<(), Problem> {
    let patch = json!({"metadata": {"annotations": {RESOURCE_POLICY: "keep"}}});
    let mut locator = objects::Locator::default();
    for object in objects.into_iter().filter(|it| objects::lasts(it)) {
        if let Some(place) = locator.locate(client, object).await? {
            place
                .api
                .update(&place.own_name, |_| Ok(Some(patch.clone())))
                .await?;
        }
    }
    Ok(())
}
