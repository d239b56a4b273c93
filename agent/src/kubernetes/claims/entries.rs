//! Pairs claims with their volumes and holds. Pure.

use super::definition;
use super::holds::{Record, is_placeholder};
use super::objects::{self, NODE, ReclaimPolicy};
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use k8s_openapi::api::storage::v1::StorageClass;
use quorate_proto::v1::{Claim, ClaimPhase, Hold};
use quorate_proto::volumes::{DirectoryPath, PROVISIONER};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Objects {
    pub claims: Vec<PersistentVolumeClaim>,
    pub volumes: Vec<PersistentVolume>,
    /// By the UID of the claim.
    pub holds: BTreeMap<String, Record>,
    pub classes: Vec<StorageClass>,
    /// By the key and the value of a label.
    pub node_names: BTreeMap<(String, String), String>,
}

impl Objects {
    pub fn entries(&self) -> Vec<Claim> {
        let claims = BTreeMap::from_iter(self.claims.iter().map(|it| (it.uid_str(), it)));
        let mut volumes = BTreeMap::from_iter(self.volumes.iter().map(|it| (it.name(), it)));
        let mut unpaired = claims.clone();
        let mut entries = Vec::new();
        for (uid, hold) in &self.holds {
            let name = hold.volume.name();
            if !volumes
                .get(name)
                .is_some_and(|live| hold.has_ended_with(live))
            {
                let has_volume = volumes.remove(name).is_some_and(|it| !is_placeholder(it));
                entries.push(self.held(hold, unpaired.remove(uid.as_str()), has_volume));
            }
        }
        for volume in volumes.into_values() {
            let uid = objects::owner(volume).uid;
            let claim = claims.get(uid);
            if claim.is_some_and(|claim| objects::serves(volume, claim))
                && unpaired.remove(uid).is_some()
            {
                entries.push(self.of_volume(volume, claim.copied(), ClaimPhase::Bound));
            } else {
                entries.extend(self.unclaimed(volume, !uid.is_empty() && claim.is_none()));
            }
        }
        entries.extend(
            unpaired
                .into_values()
                .map(|claim| self.without_volume(claim)),
        );
        entries.sort_by(|one, other| (&one.name, &one.uid).cmp(&(&other.name, &other.uid)));
        definition::limit(&mut entries);
        entries
    }

    fn held(
        &self,
        hold: &Record,
        claim: Option<&PersistentVolumeClaim>,
        has_volume: bool,
    ) -> Claim {
        let phase = claim.map_or(after_deletion(&hold.volume), |_| ClaimPhase::Bound);
        Claim {
            hold: Some(Hold {
                id: hold.id.clone(),
                after_restore: hold.after_restore,
                // Something else may have replaced the placeholder.
                stopped: hold.stopped && !has_volume,
            }),
            ..self.of_volume(&hold.volume, claim, phase)
        }
    }

    /// A volume that no claim uses is listed if that tells what becomes of data on a node.
    fn unclaimed(&self, volume: &PersistentVolume, claim_is_deleted: bool) -> Option<Claim> {
        if claim_is_deleted {
            let phase = match objects::is_released(volume) {
                true => after_deletion(volume),
                // Kubernetes has not confirmed the deletion yet.
                false => ClaimPhase::Bound,
            };
            return volume
                .is_local()
                .then(|| self.of_volume(volume, None, phase));
        }
        let directory = DirectoryPath::parse(objects::path_on_node(volume)?)?;
        Some(Claim {
            uid: directory.claim_uid.to_owned(),
            ..self.of_volume(volume, None, ClaimPhase::Retained)
        })
    }

    fn of_volume(
        &self,
        volume: &PersistentVolume,
        claim: Option<&PersistentVolumeClaim>,
        phase: ClaimPhase,
    ) -> Claim {
        let owner = objects::owner(volume);
        let local_claim = claim.filter(|_| volume.is_local());
        let size = claim.map_or(objects::capacity(volume), objects::requested_size);
        Claim {
            name: match owner.name.is_empty() {
                true => volume.name_any(),
                false => owner.qualified_name(),
            },
            uid: owner.uid.to_owned(),
            phase: phase.into(),
            storage_class: text(&volume.spec().storage_class_name).to_owned(),
            requested_bytes: objects::bytes(size),
            source: objects::source(volume).into(),
            node: self.node_of(volume).unwrap_or_default().to_owned(),
            path: objects::path_on_node(volume).unwrap_or_default().to_owned(),
            volume_uid: volume.uid_str().to_owned(),
            definition: String::from_iter(local_claim.map(definition::of)),
            awaits_growth: local_claim.is_some_and(|it| objects::awaits_growth(it, volume)),
            shared: local_claim.is_some_and(objects::is_shared),
            ..Claim::default()
        }
    }

    fn node_of<'a>(&'a self, volume: &'a PersistentVolume) -> Option<&'a str> {
        volume.annotation(NODE).or_else(|| {
            let (key, value) = volume.node_label()?;
            let name = self.node_names.get(&(key.to_owned(), value.to_owned()));
            Some(name.map_or(value, String::as_str))
        })
    }

    fn without_volume(&self, claim: &PersistentVolumeClaim) -> Claim {
        let is_bound = !objects::volume_name(claim).is_empty();
        let refusal = self.refusal(claim).filter(|_| !is_bound);
        let node = objects::awaited_node(claim).filter(|_| refusal.is_none());
        let phase = match node {
            Some(_) => ClaimPhase::Scheduled,
            None if is_bound => ClaimPhase::Bound,
            None => ClaimPhase::Unbound,
        };
        Claim {
            name: claim.qualified_name(),
            uid: claim.uid_str().to_owned(),
            phase: phase.into(),
            storage_class: objects::class_of(claim).unwrap_or_default().to_owned(),
            requested_bytes: objects::bytes(objects::requested_size(claim)),
            node: node.unwrap_or_default().to_owned(),
            refusal: refusal.unwrap_or_default(),
            ..Claim::default()
        }
    }

    /// `None` too for a claim that is meant for another provisioner.
    fn refusal(&self, claim: &PersistentVolumeClaim) -> Option<String> {
        if objects::awaited_node(claim).is_some() {
            return objects::refusal(claim);
        }
        let name = objects::class_of(claim)?;
        let is_own =
            |class: &&StorageClass| class.name() == name && class.provisioner == PROVISIONER;
        let class = self.classes.iter().find(is_own)?;
        objects::refusal(claim).or_else(|| {
            (text(&class.volume_binding_mode) == "Immediate")
                .then(|| format!("its class {name} lacks volumeBindingMode: WaitForFirstConsumer, so no node is chosen"))
        })
    }
}

fn after_deletion(volume: &PersistentVolume) -> ClaimPhase {
    match ReclaimPolicy::of_volume(volume) {
        ReclaimPolicy::Delete => ClaimPhase::Deleted,
        ReclaimPolicy::Retain => ClaimPhase::Retained,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing;
    use serde_json::json;

    const UID: &str = "0b1f6a52-3c1d-4c56-9d0e-5a7a1f7e9c11";

    #[test]
    fn a_directory_is_deleted_only_if_its_claim_is_gone_and_its_volume_released() {
        use ClaimPhase::{Bound, Deleted, Retained};
        let path = format!("/data/01JB0000000000000000000000/{UID}");
        // The volume that the claim names, if the claim exists; the volume's claimRef and phase; the entry with the path.
        for (named, owner, phase, expected) in [
            (None, UID, "Released", Deleted),
            (None, UID, "Bound", Bound),
            (None, "", "Available", Retained),
            (Some(""), UID, "Pending", Bound),
            (Some("disk"), UID, "Released", Bound),
            (Some("other"), UID, "Released", Retained),
        ] {
            let claim = |name| {
                testing::object(json!({"metadata": {"uid": UID}, "spec": {"volumeName": name}}))
            };
            let spec = json!({"claimRef": {"uid": owner}, "local": {"path": path}, "persistentVolumeReclaimPolicy": "Delete"});
            let all = Objects {
                claims: named.map(claim).into_iter().collect(),
                volumes: vec![testing::object(
                    json!({"metadata": {"name": "disk"}, "spec": spec, "status": {"phase": phase}}),
                )],
                ..Objects::default()
            };
            let entry = all
                .entries()
                .into_iter()
                .find(|entry| entry.path == path)
                .unwrap();
            assert_eq!(
                (entry.phase(), &*entry.uid),
                (expected, UID),
                "{named:?} {phase}"
            );
        }
    }
}
