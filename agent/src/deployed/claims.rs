//! Finds the volume claims that nothing in the cluster can serve.

use super::objects;
use crate::json::{Verbatim, lenient_structs};
use crate::kubernetes::api::{Api, cached};
use crate::kubernetes::claims::objects::{CLAIMS, CLASS_ANNOTATION, CLASSES, VOLUMES, is_default};
use crate::kubernetes::types::{
    Metadata, Object, PersistentVolume, Selector, StorageClass, VolumeClaimSpec,
};
use quorate_proto::v1::{Code, Problem};
use quorate_proto::volumes::CLASS;
use serde_json::Value;

pub const KIND: &str = "PersistentVolumeClaim";
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

lenient_structs! {
    struct Claim { metadata: Metadata, spec: VolumeClaimSpec }
    /// An object of a chart, with the fields that a claim or a StatefulSet makes claims from.
    struct ChartObject { kind: String, metadata: Metadata, spec: ChartObjectSpec }
    struct ChartObjectSpec { selector: Selector, volume_claim_templates: Vec<Verbatim<Object>> }
}

pub async fn all(api: &mut Api) -> Result<Vec<Claim>, Problem> {
    api.list(CLAIMS).await
}

/// The claims that have no volume, no class that provisions one, and no free volume of their class.
pub async fn unservable(api: &mut Api) -> Result<Vec<Claim>, Problem> {
    let mut claims = all(api).await?;
    claims.retain(|claim| !claim.is_bound());
    if claims.is_empty() {
        return Ok(claims);
    }
    let classes: Vec<StorageClass> = api.list(&cached(CLASSES)).await?;
    let volumes: Vec<PersistentVolume> = api.list(&cached(VOLUMES)).await?;
    claims.retain(|claim| !can_be_served(claim, &classes, &volumes));
    Ok(claims)
}

fn can_be_served(claim: &Claim, classes: &[StorageClass], volumes: &[PersistentVolume]) -> bool {
    let class = classes.iter().find(|class| match claim.class() {
        Some(name) => class.metadata.name == name,
        None => is_default(class),
    });
    let name = class
        .map(|class| class.metadata.name.as_str())
        .or(claim.class());
    let fits = |volume: &PersistentVolume| match &volume.spec.claim_ref {
        unclaimed if unclaimed.name.is_empty() => {
            volume.spec.storage_class_name == name.unwrap_or_default()
        }
        owner => owner.qualified_name() == claim.metadata.qualified_name(),
    };
    class.is_some_and(|class| class.provisioner != NO_PROVISIONER) || volumes.iter().any(fits)
}

impl Claim {
    /// Also true while its volume is held, although Kubernetes then calls it Lost.
    pub fn is_bound(&self) -> bool {
        !self.spec.volume_name.is_empty()
    }

    /// `None` stands for the default class, and an empty name for no class.
    fn class(&self) -> Option<&str> {
        let annotated = self.metadata.annotations.get(CLASS_ANNOTATION);
        annotated.or(self.spec.storage_class_name.as_deref())
    }

    pub fn path(&self) -> String {
        let Metadata {
            namespace, name, ..
        } = &self.metadata;
        format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}")
    }

    /// Whether an object of a chart has made this claim. One of the same name that a person has made does not count.
    pub fn comes_from(&self, object: &Value) -> bool {
        let Metadata {
            namespace,
            name,
            labels,
            annotations,
            ..
        } = &self.metadata;
        let wanted = ChartObject::from(object.clone());
        let is_helms = annotations.get(objects::RELEASE_NAME).is_some();
        let is_this = wanted.kind == KIND && wanted.metadata.name == *name && is_helms;
        // A StatefulSet copies its selector to the claims that it creates.
        let mut selector = wanted.spec.selector.match_labels.0.iter();
        let is_selected = selector.any(|(key, value)| value == labels.text(key));
        let creates = |template: &Verbatim<Object>| {
            let prefix = format!("{}-{}-", template.metadata.name, wanted.metadata.name);
            let ordinal = name.strip_prefix(&prefix);
            is_selected && ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
        };
        let is_created = wanted.spec.volume_claim_templates.iter().any(creates);
        objects::namespace(object) == Some(namespace.as_str()) && (is_this || is_created)
    }

    /// Does nothing if the claim has changed since it was read, as by getting a volume.
    pub async fn delete(&self, api: &mut Api) -> Result<(), Problem> {
        api.delete_unless_changed(&self.path(), &self.metadata)
            .await
            .map(drop)
    }

    pub fn unservable_problem(&self) -> Problem {
        let lack = match self.class() {
            None => "the cluster has no default storage class that provisions volumes".to_owned(),
            Some("") => "it asks for no storage class".to_owned(),
            Some(class) => {
                format!("the cluster has no storage class {class} that provisions volumes")
            }
        };
        let remedy = match self.class() {
            None | Some(CLASS) => {
                "add `storage: {local: {}}` to the cluster file for volumes on the nodes' disks, or add another class or a volume"
            }
            Some(_) => {
                "choose another storage class in the chart's values, or add the class or a volume"
            }
        };
        let claim = self.metadata.qualified_name();
        Problem::new(
            Code::PodCannotStart,
            format!("nothing can serve the volume claim {claim}"),
        )
        .because(format!("{lack}, and no free volume fits"))
        .next(format!("{remedy}; then apply the cluster file again"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::claims::objects::DEFAULT_CLASS;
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
            let is_own = Claim::from(live.clone()).comes_from(object);
            assert_eq!(is_own, expected, "{live}");
        }
    }

    #[test]
    fn a_claim_needs_a_class_that_provisions_or_a_free_volume() {
        let class = |name: &str, provisioner: &str, is_default: &str| {
            let metadata = json!({"name": name, "annotations": {DEFAULT_CLASS[0]: is_default}});
            StorageClass::from(json!({"metadata": metadata, "provisioner": provisioner}))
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
            let volumes = [json!({"spec": volume}).into()];
            assert_eq!(
                can_be_served(&claim.into(), &classes, &volumes),
                expected,
                "{wanted:?}"
            );
        }
    }
}
