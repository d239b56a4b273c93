//! What claims, volumes and storage classes say. Pure.

use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_proto::v1::VolumeSource;
use quorate_proto::volumes::{DirectoryPath, PROVISIONER};
use serde::Serialize;
use std::collections::BTreeMap;

pub use quorate_proto::volumes::bytes;

/// The annotations that make a class a default.
pub const DEFAULT_CLASS: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];
/// On a claim, by the scheduler.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
/// On a volume.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// On a volume of quorate's: the name of its node, which may differ from the label in its affinity.
pub const NODE: &str = "quorate.dev/node";

/// On a claim, by the controller manager.
const AWAITED_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
/// On a claim. It comes before the field.
const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
const SHARED_MODES: [&str; 2] = ["ReadWriteMany", "ReadOnlyMany"];

/// The deprecated policy Recycle counts as Retain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum ReclaimPolicy {
    Delete,
    Retain,
}

impl ReclaimPolicy {
    pub fn of_class(class: &StorageClass) -> Self {
        Self::named(text(&class.reclaim_policy))
    }

    pub fn of_volume(volume: &PersistentVolume) -> Self {
        Self::named(text(&volume.spec().persistent_volume_reclaim_policy))
    }

    fn named(name: &str) -> Self {
        match name {
            "Delete" => Self::Delete,
            _ => Self::Retain,
        }
    }
}

/// Identifies a claim, which may have been deleted.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClaimRef<'a> {
    pub namespace: &'a str,
    pub name: &'a str,
    pub uid: &'a str,
}

impl<'a> ClaimRef<'a> {
    pub fn to(claim: &'a PersistentVolumeClaim) -> Self {
        ClaimRef {
            namespace: claim.namespace_name(),
            name: claim.name(),
            uid: claim.uid_str(),
        }
    }

    /// `name` is `NAMESPACE/NAME`.
    pub fn named(name: &'a str, uid: &'a str) -> Self {
        let (namespace, name) = name.split_once('/').unwrap_or(("", name));
        ClaimRef {
            namespace,
            name,
            uid,
        }
    }

    pub fn qualified_name(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }
}

/// The claim that a volume is reserved for. Its fields are empty if there is none.
pub fn owner(volume: &PersistentVolume) -> ClaimRef<'_> {
    let owner = volume.spec().claim_ref.as_ref();
    owner.map_or_default(|it| ClaimRef {
        namespace: text(&it.namespace),
        name: text(&it.name),
        uid: text(&it.uid),
    })
}

/// Whether Kubernetes has seen the deletion of its claim. A volume fails if nothing can apply its policy after that.
pub fn is_released(volume: &PersistentVolume) -> bool {
    matches!(text(&volume.status().phase), "Released" | "Failed")
}

/// It is empty until the claim is bound.
pub fn volume_name(claim: &PersistentVolumeClaim) -> &str {
    text(&claim.spec().volume_name)
}

pub fn capacity(volume: &PersistentVolume) -> &str {
    storage(&volume.spec().capacity).unwrap_or_default()
}

pub fn requested_size(claim: &PersistentVolumeClaim) -> &str {
    let resources = claim.spec().resources.as_ref();
    resources
        .and_then(|it| storage(&it.requests))
        .unwrap_or_default()
}

fn storage(amounts: &Option<BTreeMap<String, Quantity>>) -> Option<&str> {
    Some(&amounts.as_ref()?.get("storage")?.0)
}

/// The name that every provisioner gives to the volume of a claim.
pub fn provisioned_name(claim_uid: &str) -> String {
    format!("pvc-{claim_uid}")
}

pub fn is_default(class: &StorageClass) -> bool {
    DEFAULT_CLASS
        .iter()
        .any(|key| class.annotation(key) == Some("true"))
}

/// `None` stands for the default class, and an empty name for no class.
pub fn class_of(claim: &PersistentVolumeClaim) -> Option<&str> {
    let annotated = claim.annotation(CLASS_ANNOTATION);
    annotated.or(claim.spec().storage_class_name.as_deref())
}

/// The node on which the claim waits for quorate to create a volume.
pub fn awaited_node(claim: &PersistentVolumeClaim) -> Option<&str> {
    let waits = volume_name(claim).is_empty()
        && !claim.is_terminating()
        && claim.annotation(AWAITED_PROVISIONER) == Some(PROVISIONER);
    let node = claim.annotation(SELECTED_NODE);
    node.filter(|node| waits && !node.is_empty())
}

/// Whether the claim is meant for pods on several nodes. A directory serves it too, and its affinity keeps all of them on one.
pub fn is_shared(claim: &PersistentVolumeClaim) -> bool {
    let mut modes = items(&claim.spec().access_modes).iter();
    modes.any(|mode| SHARED_MODES.contains(&mode.as_str()))
}

/// Whether the claim asks for more than the capacity that it or its volume states. A claim states none unless it is bound.
pub fn awaits_growth(claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> bool {
    let is_less = |size: &str| bytes(size) < bytes(requested_size(claim));
    stated_capacity(claim).is_some_and(|stated| is_less(stated) || is_less(capacity(volume)))
}

pub fn stated_capacity(claim: &PersistentVolumeClaim) -> Option<&str> {
    storage(&claim.status().capacity)
}

/// Why a directory cannot serve the claim.
pub fn refusal(claim: &PersistentVolumeClaim) -> Option<String> {
    let spec = claim.spec();
    let reason = if text(&spec.volume_mode) == "Block" {
        "it asks for a block device, and the class has only directories"
    } else if spec.selector.is_some() {
        "it has a selector, which only an existing volume can match"
    } else if spec.data_source.is_some() || spec.data_source_ref.is_some() {
        "it has a data source, and the class creates only empty volumes"
    } else {
        return None;
    };
    Some(reason.to_owned())
}

/// Whether the volume is reserved for this very claim, which has no other.
pub fn serves(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    let name = volume_name(claim);
    owner(volume).uid == claim.uid_str() && (name.is_empty() || name == volume.name())
}

pub fn is_provisioned_by_quorate(volume: &PersistentVolume) -> bool {
    volume.annotation(PROVISIONED_BY) == Some(PROVISIONER)
}

/// The path of a `local` or `hostPath` volume.
pub fn path_on_node(volume: &PersistentVolume) -> Option<&str> {
    let local = volume.spec().local.as_ref().map(|it| &*it.path);
    local.or(volume.spec().host_path.as_ref().map(|it| &*it.path))
}

pub fn source(volume: &PersistentVolume) -> VolumeSource {
    let is_own = |path| is_provisioned_by_quorate(volume) && DirectoryPath::parse(path).is_some();
    match path_on_node(volume) {
        _ if !volume.is_local() => VolumeSource::Unspecified,
        _ if text(&volume.spec().volume_mode) == "Block" => VolumeSource::Block,
        Some(path) if is_own(path) => VolumeSource::Own,
        Some(_) => VolumeSource::Path,
        None => VolumeSource::Driver,
    }
}

/// The name of the claim that Kubernetes creates for a generic ephemeral volume of a pod.
pub fn ephemeral_claim(pod: &str, volume: &str) -> String {
    format!("{pod}-{volume}")
}

/// `claim` is a name in the pod's namespace.
pub fn mounts(pod: &Pod, claim: &str) -> bool {
    let mut ephemeral = pod
        .volumes()
        .iter()
        .filter(|volume| volume.ephemeral.is_some());
    pod.claims().any(|name| name == claim)
        || ephemeral.any(|volume| ephemeral_claim(pod.name(), &volume.name) == claim)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::json;

    #[test]
    fn growth_is_awaited_until_both_objects_state_the_size() {
        for (of_volume, of_claim, awaits) in [
            ("1Gi", json!({"storage": "1Gi"}), true),
            ("2Gi", json!({"storage": "1Gi"}), true),
            ("1Gi", json!({"storage": "2Gi"}), true),
            ("2048Mi", json!({"storage": "2Gi"}), false),
            ("1Gi", json!(null), false),
        ] {
            let volume = testing::object(json!({"spec": {"capacity": {"storage": of_volume}}}));
            let claim = testing::object(json!({
                "spec": {"resources": {"requests": {"storage": "2Gi"}}},
                "status": {"capacity": of_claim},
            }));
            assert_eq!(
                awaits_growth(&claim, &volume),
                awaits,
                "{of_volume} {of_claim}"
            );
        }
    }

    #[test]
    fn a_directory_serves_only_an_empty_file_system() {
        for (spec, is_refused) in [
            (
                json!({"accessModes": ["ReadWriteOncePod"], "dataSource": null}),
                false,
            ),
            (
                json!({"accessModes": ["ReadWriteMany", "ReadOnlyMany"]}),
                false,
            ),
            (json!({"volumeMode": "Block"}), true),
            (json!({"selector": {}}), true),
            (json!({"dataSourceRef": {"name": "snapshot"}}), true),
        ] {
            let claim = testing::object(json!({"spec": spec}));
            assert_eq!(refusal(&claim).is_some(), is_refused, "{spec}");
        }
    }
}
