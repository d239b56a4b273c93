//! What claims, volumes and storage classes say, and where they are in the API. Pure.

use crate::kubernetes::api::percent_encode;
use crate::kubernetes::types::{
    Metadata, PersistentVolume, Pod, StorageClass, VolumeClaim, VolumeMode,
};
use quorate_proto::v1::VolumeSource;
use quorate_proto::volumes::{DirectoryPath, PROVISIONER};

pub const CLAIMS: &str = "/api/v1/persistentvolumeclaims";
pub const VOLUMES: &str = "/api/v1/persistentvolumes";
pub const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";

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
pub const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
const ONE_NODE_MODES: [&str; 2] = ["ReadWriteOnce", "ReadWriteOncePod"];

/// `name` is `NAMESPACE/NAME`.
pub fn claim_path(name: &str) -> String {
    let (namespace, name) = name.split_once('/').unwrap_or_default();
    let namespace = percent_encode(namespace);
    let name = percent_encode(name);
    format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}")
}

pub fn volume_path(name: &str) -> String {
    format!("{VOLUMES}/{}", percent_encode(name))
}

pub fn class_path(name: &str) -> String {
    format!("{CLASSES}/{}", percent_encode(name))
}

/// The name that every provisioner gives to the volume of a claim.
pub fn provisioned_name(claim_uid: &str) -> String {
    format!("pvc-{claim_uid}")
}

pub fn is_default(class: &StorageClass) -> bool {
    let annotations = &class.metadata.annotations;
    DEFAULT_CLASS
        .iter()
        .any(|key| annotations.text(key) == "true")
}

/// `None` stands for the default class, and an empty name for no class.
pub fn class_of(claim: &VolumeClaim) -> Option<&str> {
    let annotated = claim.metadata.annotations.get(CLASS_ANNOTATION);
    annotated.or(claim.spec.storage_class_name.as_deref())
}

/// The node on which the claim waits for quorate to create a volume.
pub fn awaited_node(claim: &VolumeClaim) -> Option<&str> {
    let annotations = &claim.metadata.annotations;
    let waits = claim.spec.volume_name.is_empty()
        && !claim.metadata.is_terminating()
        && annotations.text(AWAITED_PROVISIONER) == PROVISIONER;
    let node = annotations.get(SELECTED_NODE);
    node.filter(|node| waits && !node.is_empty())
}

/// Why a directory cannot serve the claim.
pub fn refusal(claim: &VolumeClaim) -> Option<String> {
    let spec = &claim.spec;
    let mut modes = spec.access_modes.iter();
    if let Some(mode) = modes.find(|mode| !ONE_NODE_MODES.contains(&mode.as_str())) {
        return Some(format!(
            "it asks for the access mode {mode}, and a directory is on one node"
        ));
    }
    let reason = if spec.volume_mode == VolumeMode::Block {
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
pub fn serves(volume: &PersistentVolume, claim: &VolumeClaim) -> bool {
    let name = &claim.spec.volume_name;
    volume.spec.claim_ref.uid == claim.metadata.uid
        && (name.is_empty() || *name == volume.metadata.name)
}

pub fn is_provisioned_by_quorate(volume: &PersistentVolume) -> bool {
    volume.metadata.annotations.text(PROVISIONED_BY) == PROVISIONER
}

/// The path of a `local` or `hostPath` volume.
pub fn path_on_node(volume: &PersistentVolume) -> Option<&str> {
    let source = volume
        .spec
        .local
        .as_ref()
        .or(volume.spec.host_path.as_ref());
    source.map(|source| source.path.as_str())
}

pub fn source(volume: &PersistentVolume) -> VolumeSource {
    let is_own = |path| is_provisioned_by_quorate(volume) && DirectoryPath::parse(path).is_some();
    match path_on_node(volume) {
        _ if !volume.is_local() => VolumeSource::Unspecified,
        _ if volume.spec.volume_mode == VolumeMode::Block => VolumeSource::Block,
        Some(path) if is_own(path) => VolumeSource::Own,
        Some(_) => VolumeSource::Path,
        None => VolumeSource::Driver,
    }
}

/// The name of the claim that Kubernetes creates for a generic ephemeral volume of a pod.
pub fn ephemeral_claim(pod: &Metadata, volume: &str) -> String {
    format!("{}-{volume}", pod.name)
}

/// `claim` is a name in the pod's namespace.
pub fn mounts(pod: &Pod, claim: &str) -> bool {
    let mut ephemeral = pod
        .spec
        .volumes
        .iter()
        .filter(|volume| volume.ephemeral.is_some());
    pod.claims().any(|name| name == claim)
        || ephemeral.any(|volume| ephemeral_claim(&pod.metadata, &volume.name) == claim)
}

/// The amount of a Kubernetes quantity, rounded up. It is 0 for any other text.
pub fn bytes(quantity: &str) -> u64 {
    let number = quantity.trim_end_matches(char::is_alphabetic);
    let power = |prefixes: &str, prefix: &str| Some(prefixes.find(prefix)? as i32 + 1);
    let factor = match &quantity[number.len()..] {
        "" => Some(1.0),
        "m" => Some(0.001),
        unit => match unit.strip_suffix('i') {
            Some(prefix) => power("KMGTPE", prefix).map(|power| 1024_f64.powi(power)),
            None => power("kMGTPE", unit).map(|power| 1000_f64.powi(power)),
        },
    };
    let amount = number.parse::<f64>().ok().zip(factor);
    amount.map_or(0, |(number, factor)| (number * factor).ceil() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn reads_quantities() {
        let read = ["1536Mi", "2G", "1e3", "1500m", "12", "", "1X"].map(bytes);
        assert_eq!(read, [1536 << 20, 2_000_000_000, 1000, 2, 12, 0, 0]);
    }

    #[test]
    fn a_directory_serves_only_an_empty_file_system_on_one_node() {
        for (spec, is_refused) in [
            (
                json!({"accessModes": ["ReadWriteOncePod"], "dataSource": null}),
                false,
            ),
            (
                json!({"accessModes": ["ReadWriteOnce", "ReadOnlyMany"]}),
                true,
            ),
            (json!({"volumeMode": "Block"}), true),
            (json!({"selector": {}}), true),
            (json!({"dataSourceRef": {"name": "snapshot"}}), true),
        ] {
            let claim = json!({"spec": spec}).into();
            assert_eq!(refusal(&claim).is_some(), is_refused, "{spec}");
        }
    }
}
