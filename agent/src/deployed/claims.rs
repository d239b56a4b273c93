//! Finds the volume claims that nothing in the cluster can serve.

use super::objects;
use crate::kubernetes::claims::objects::{class_of, is_default};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use quorate_proto::v1::{Code, Problem};
use quorate_proto::volumes::CLASS;
use serde_json::Value;

pub const KIND: &str = "PersistentVolumeClaim";
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

pub async fn all(client: &Client) -> Result<Vec<PersistentVolumeClaim>, Problem> {
    Api::<PersistentVolumeClaim>::all(client.clone())
        .list_all(&everything())
        .await
}

/// The claims that have no volume, no class that provisions one, and no free volume of their class.
pub async fn unservable(client: &Client) -> Result<Vec<PersistentVolumeClaim>, Problem> {
    let mut claims = all(client).await?;
    claims.retain(|claim| !is_bound(claim));
    if claims.is_empty() {
        return Ok(claims);
    }
    let classes = Api::<StorageClass>::all(client.clone())
        .list_cached(&everything())
        .await?;
    let volumes = Api::<PersistentVolume>::all(client.clone())
        .list_cached(&everything())
        .await?;
    claims.retain(|claim| !can_be_served(claim, &classes, &volumes));
    Ok(claims)
}

fn can_be_served(
    claim: &PersistentVolumeClaim,
    classes: &[StorageClass],
    volumes: &[PersistentVolume],
) -> bool {
    let class = classes.iter().find(|class| match class_of(claim) {
        Some(name) => class.name() == name,
        None => is_default(class),
    });
    let name = class.map(StorageClass::name).or(class_of(claim));
    let fits = |volume: &PersistentVolume| match &volume.spec().claim_ref {
        Some(owner) if !text(&owner.name).is_empty() => {
            owner.name == claim.metadata.name && owner.namespace == claim.metadata.namespace
        }
        Some(_) | None => text(&volume.spec().storage_class_name) == name.unwrap_or_default(),
    };
    class.is_some_and(|class| class.provisioner != NO_PROVISIONER) || volumes.iter().any(fits)
}

/// Also true while its volume is held, although Kubernetes then calls it Lost.
pub fn is_bound(claim: &PersistentVolumeClaim) -> bool {
    !text(&claim.spec().volume_name).is_empty()
}

/// Whether an object of a chart has made this claim. One of the same name that a person has made does not count.
pub fn comes_from(claim: &PersistentVolumeClaim, object: &Value) -> bool {
    let name_in = |it: &Value| {
        it["metadata"]["name"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    let is_helms = claim.annotation(objects::RELEASE_NAME).is_some();
    let is_this = object["kind"] == KIND && name_in(object) == claim.name() && is_helms;
    // A StatefulSet copies its selector to the claims that it creates.
    let selector = object["spec"]["selector"]["matchLabels"].as_object();
    let mut selector = selector.into_iter().flatten();
    let is_selected = selector.any(|(key, value)| *value == claim.label(key).unwrap_or_default());
    let creates = |template: &Value| {
        let prefix = format!("{}-{}-", name_in(template), name_in(object));
        let ordinal = claim.name().strip_prefix(&prefix);
        is_selected && ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
    };
    let is_created = objects::elements(&object["spec"]["volumeClaimTemplates"]).any(creates);
    objects::namespace(object) == Some(claim.namespace_name()) && (is_this || is_created)
}

pub fn unservable_problem(claim: &PersistentVolumeClaim) -> Problem {
    let lack = match class_of(claim) {
        None => "the cluster has no default storage class that provisions volumes".to_owned(),
        Some("") => "it asks for no storage class".to_owned(),
        Some(class) => {
            format!("the cluster has no storage class {class} that provisions volumes")
        }
    };
    let remedy = match class_of(claim) {
        None | Some(CLASS) => {
            "add `storage: {local: {}}` to the cluster file for volumes on the nodes' disks, or add another class or a volume"
        }
        Some(_) => {
            "choose another storage class in the chart's values, or add the class or a volume"
        }
    };
    let claim = claim.qualified_name();
    Problem::new(
        Code::PodCannotStart,
        format!("nothing can serve the volume claim {claim}"),
    )
    .because(format!("{lack}, and no free volume fits"))
    .next(format!("{remedy}; then apply the cluster file again"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::claims::objects::DEFAULT_CLASS;
    use crate::kubernetes::testing;
    use serde_json::json;

    #[test]
    fn only_a_claim_that_the_chart_has_made_is_replaced() {
        let claim = |name: &str, class: &str, marks: Value| {
            let mut metadata = marks;
            metadata["name"] = json!(name);
            metadata["namespace"] = json!("app");
            json!({"kind": KIND, "metadata": metadata, "spec": {"storageClassName": class}})
        };
        let of_helm = || json!({"annotations": {objects::RELEASE_NAME: "app"}});
        let of_set = || json!({"labels": {"app": "db"}});
        let files = claim("files", "disks", json!({}));
        let set = json!({
            "kind": "StatefulSet",
            "metadata": {"name": "db", "namespace": "app"},
            "spec": {"selector": {"matchLabels": {"app": "db"}}, "volumeClaimTemplates": [claim("data", "disks", json!({}))]},
        });
        for (live, object, expected) in [
            (claim("files", "gp2", of_helm()), &files, true),
            (claim("files", "gp2", json!({})), &files, false),
            (claim("data-db-0", "gp2", of_set()), &set, true),
            (claim("data-db-0", "gp2", json!({})), &set, false),
            (claim("data-db-old", "gp2", of_set()), &set, false),
        ] {
            let is_own = comes_from(&testing::object(live.clone()), object);
            assert_eq!(is_own, expected, "{live}");
        }
    }

    #[test]
    fn a_claim_needs_a_class_that_provisions_or_a_free_volume() {
        let class = |name: &str, provisioner: &str, is_default: &str| {
            let metadata = json!({"name": name, "annotations": {DEFAULT_CLASS[0]: is_default}});
            testing::object::<StorageClass>(
                json!({"metadata": metadata, "provisioner": provisioner}),
            )
        };
        let classes = [
            class("ceph", "rbd", "true"),
            class("disks", NO_PROVISIONER, "false"),
        ];
        let free = json!({"storageClassName": "disks"});
        let taken = json!({"storageClassName": "disks", "claimRef": {"name": "other"}});
        for (wanted, volume, expected) in [
            (None, &taken, true),
            (Some("ceph"), &taken, true),
            (Some("disks"), &free, true),
            (Some("disks"), &taken, false),
            (Some("gp2"), &free, false),
            (Some(""), &free, false),
        ] {
            let claim = json!({"metadata": {"name": "data"}, "spec": {"storageClassName": wanted}});
            let volumes = [testing::object(json!({"spec": volume}))];
            assert_eq!(
                can_be_served(&testing::object(claim), &classes, &volumes),
                expected,
                "{wanted:?}"
            );
        }
    }
}
