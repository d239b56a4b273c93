//! Follows owner references upward, as from a claim through a StatefulSet to the custom resource of an operator.

use super::objects::Locator;
use crate::kubernetes::prelude::*;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::api::ObjectMeta;
use quorate_proto::v1::Problem;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Reads each owner once.
#[derive(Default)]
pub struct Owners {
    locator: Locator,
    /// The name and the owners of each, by UID.
    known: BTreeMap<String, (Option<String>, Vec<OwnerReference>)>,
}

impl Owners {
    /// The names of the object's owners, of theirs, and so on, as [`super::objects::names`] has them.
    pub async fn of(
        &mut self,
        client: &Client,
        object: &ObjectMeta,
    ) -> Result<BTreeSet<String>, Problem> {
        let mut names = BTreeSet::new();
        let mut unread = items(&object.owner_references).to_vec();
        while let Some(owner) = unread.pop() {
            if !self.known.contains_key(&owner.uid) {
                let read = self.read(client, &owner, text(&object.namespace)).await?;
                self.known.insert(owner.uid.clone(), read);
            }
            if let (Some(name), above) = &self.known[&owner.uid]
                && names.insert(name.clone())
            {
                unread.extend_from_slice(above);
            }
        }
        Ok(names)
    }

    async fn read(
        &mut self,
        client: &Client,
        owner: &OwnerReference,
        namespace: &str,
    ) -> Result<(Option<String>, Vec<OwnerReference>), Problem> {
        let metadata = json!({"name": owner.name, "namespace": namespace});
        let reference =
            json!({"apiVersion": owner.api_version, "kind": owner.kind, "metadata": metadata});
        let Some(place) = self.locator.locate(client, &reference).await? else {
            return Ok((None, Vec::new()));
        };
        let above = place
            .find()
            .await?
            .and_then(|it| it.metadata.owner_references);
        Ok((Some(place.name), above.unwrap_or_default()))
    }
}

/// Whether an operator, and not Kubernetes, acts on the object.
pub fn is_custom(object: &Value) -> bool {
    is_custom_group(object["apiVersion"].as_str().unwrap_or_default())
}

pub fn is_custom_group(api_version: &str) -> bool {
    let group = api_version.split_once('/').map_or("", |(group, _)| group);
    group.contains('.') && !group.ends_with(".k8s.io")
}
