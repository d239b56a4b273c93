//! Claims, their volumes and holds, and their pods in the Kubernetes API. An order may come late or twice, so each effect checks its item
//! against these objects, as the agent does.

use quorate_proto::v1::{
    Claim, ClaimListing, ClaimPhase, ClaimUser, ClaimUsers, Hold, LocalClass, StorageView,
    VolumeSource,
};
use quorate_proto::volumes::CLASS;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct Objects {
    pub class: LocalClass,
    /// By UID.
    pub claims: BTreeMap<String, ClaimObject>,
    /// By name.
    pub workloads: BTreeMap<String, Workload>,
}

/// A claim, or what is left of a deleted one.
#[derive(Clone, Debug, Default)]
pub struct ClaimObject {
    pub name: String,
    pub is_deleted: bool,
    /// The node that the scheduler has chosen for its first volume.
    pub selected: Option<String>,
    pub volume: Option<Volume>,
    /// The hold, with the volume that it has saved.
    pub hold: Option<(Hold, Volume)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    pub uid: u64,
    pub node: String,
    pub path: String,
    /// The kubelet creates the directory of a [`VolumeSource::Path`] if it is missing.
    pub source: VolumeSource,
}

/// A StatefulSet with one replica.
#[derive(Clone, Debug, Default)]
pub struct Workload {
    /// The UIDs of its claims.
    pub claims: Vec<String>,
    /// `None` while no node has it.
    pub(super) pod: Option<Pod>,
    /// Its claims are deleted once its pod has ended.
    pub is_deleted: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub uid: u64,
    pub node: String,
    pub is_terminating: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum ClaimEffect<'a> {
    SetClass(LocalClass),
    Provision(&'a Claim),
    Reschedule(&'a Claim),
    Forget(&'a Claim),
    BeginHold(&'a Claim),
    RemoveVolume(&'a Claim),
    DeletePods(&'a Claim),
    MarkStopped(&'a Claim),
    Release(&'a Claim),
}

impl ClaimObject {
    /// Its volume, even if a hold has set that aside.
    pub fn any_volume(&self) -> Option<&Volume> {
        let saved = self.hold.as_ref().map(|(_, volume)| volume);
        saved.or(self.volume.as_ref())
    }

    fn waits_on(&self, node: &str) -> bool {
        self.any_volume().is_none() && self.selected.as_deref() == Some(node)
    }

    fn has_volume_of(&self, item: &Claim) -> bool {
        (self.any_volume()).is_some_and(|volume| volume.uid.to_string() == item.volume_uid)
    }

    fn is_held_as(&self, item: &Claim) -> bool {
        self.hold.is_some() && self.has_volume_of(item)
    }

    /// Without a path, the volume is as it was. If the hold has not removed it yet, it keeps its UID.
    fn release(&mut self, item: &Claim, new_uid: u64) {
        let is_meant = |hold: &Hold| item.hold.as_ref().is_some_and(|it| it.id == hold.id);
        let Some((_, saved)) = self.hold.take_if(|(hold, _)| is_meant(hold)) else {
            return;
        };
        if item.path.is_empty() {
            self.volume.get_or_insert(Volume {
                uid: new_uid,
                ..saved
            });
        } else {
            self.volume = Some(own_volume(item, new_uid));
        }
    }

    fn entry(&self, uid: &str) -> Claim {
        let volume = self.any_volume();
        let phase = match (volume, &self.selected) {
            (Some(_), _) if self.is_deleted => ClaimPhase::Deleted,
            (Some(_), _) => ClaimPhase::Bound,
            (None, Some(_)) => ClaimPhase::Scheduled,
            (None, None) => ClaimPhase::Unbound,
        };
        let node = volume.map(|it| &it.node).or(self.selected.as_ref());
        Claim {
            name: self.name.clone(),
            uid: uid.to_owned(),
            phase: phase.into(),
            storage_class: CLASS.to_owned(),
            source: volume.map(|it| it.source).unwrap_or_default().into(),
            node: node.cloned().unwrap_or_default(),
            path: volume.map(|it| it.path.clone()).unwrap_or_default(),
            volume_uid: volume.map(|it| it.uid.to_string()).unwrap_or_default(),
            hold: self.hold.as_ref().map(|(hold, _)| Hold {
                stopped: hold.stopped && self.volume.is_none(),
                ..hold.clone()
            }),
            ..Claim::default()
        }
    }
}

fn own_volume(item: &Claim, uid: u64) -> Volume {
    Volume {
        uid,
        node: item.node.clone(),
        path: item.path.clone(),
        source: VolumeSource::Own,
    }
}

impl Objects {
    /// `new_id` is for the object that the effect may create.
    pub(crate) fn apply(&mut self, effect: ClaimEffect<'_>, new_id: u64) {
        match effect {
            ClaimEffect::SetClass(wanted) => {
                if self.class == LocalClass::Absent || wanted == LocalClass::Present {
                    self.class = wanted;
                }
            }
            ClaimEffect::Provision(item) => {
                if let Some(claim) = self.claim_if(item, |it| it.waits_on(&item.node)) {
                    claim.volume = Some(own_volume(item, new_id));
                }
            }
            ClaimEffect::Reschedule(item) => {
                if let Some(claim) = self.claim_if(item, |it| it.waits_on(&item.node)) {
                    claim.selected = None;
                }
            }
            ClaimEffect::Forget(item) => {
                let is_due =
                    |it: &ClaimObject| it.is_deleted && it.hold.is_none() && it.has_volume_of(item);
                if self.claims.get(&item.uid).is_some_and(is_due) {
                    self.claims.remove(&item.uid);
                }
            }
            ClaimEffect::BeginHold(item) => {
                let is_due = |it: &ClaimObject| {
                    !it.is_deleted && it.hold.is_none() && it.has_volume_of(item)
                };
                if let Some(claim) = self.claim_if(item, is_due) {
                    let hold = Hold {
                        id: new_id.to_string(),
                        ..Hold::default()
                    };
                    claim.hold = claim.volume.clone().map(|volume| (hold, volume));
                }
            }
            ClaimEffect::RemoveVolume(item) => {
                if let Some(claim) = self.claim_if(item, |it| it.is_held_as(item)) {
                    claim.volume = None;
                }
            }
            ClaimEffect::DeletePods(item) => {
                let is_held = self.is_held(item);
                let users = self.workloads.values_mut();
                let users = users.filter(|it| is_held && it.claims.contains(&item.uid));
                for pod in users.filter_map(|it| it.pod.as_mut()) {
                    pod.is_terminating = true;
                }
            }
            ClaimEffect::MarkStopped(item) => {
                let claim = self.claim_if(item, |it| it.is_held_as(item));
                if let Some((hold, _)) = claim.and_then(|it| it.hold.as_mut()) {
                    hold.stopped = true;
                }
            }
            ClaimEffect::Release(item) => {
                if let Some(claim) = self.claims.get_mut(&item.uid) {
                    claim.release(item, new_id);
                }
            }
        }
    }

    fn claim_if(
        &mut self,
        item: &Claim,
        applies: impl Fn(&ClaimObject) -> bool,
    ) -> Option<&mut ClaimObject> {
        self.claims.get_mut(&item.uid).filter(|it| applies(it))
    }

    pub fn has_holds(&self) -> bool {
        self.claims.values().any(|claim| claim.hold.is_some())
    }

    fn is_held(&self, item: &Claim) -> bool {
        (self.claims.get(&item.uid)).is_some_and(|it| it.is_held_as(item))
    }

    /// Whether the item's hold has no pod to wait for.
    pub(crate) fn is_stopped(&self, item: &Claim) -> bool {
        let mut users = self.workloads.values();
        !self.is_held(item) || !users.any(|it| it.pod.is_some() && it.claims.contains(&item.uid))
    }

    /// Removes the pods of a node, whether or not their containers have ended.
    pub(crate) fn remove_pods(&mut self, node: &str) {
        for workload in self.workloads.values_mut() {
            workload.pod.take_if(|pod| pod.node == node);
        }
    }

    pub(crate) fn view(&self) -> StorageView {
        let mut claims = Vec::from_iter(self.claims.iter().map(|(uid, it)| it.entry(uid)));
        claims.sort_by(|one, other| one.name.cmp(&other.name));
        let mut users = Vec::new();
        for (name, workload) in &self.workloads {
            let node = workload.pod.as_ref().map(|pod| &pod.node);
            let claims = workload.claims.iter().filter_map(|it| self.claims.get(it));
            users.extend(claims.map(|claim| ClaimUser {
                claim: claim.name.clone(),
                pod: format!("{name}-0"),
                node: node.cloned().unwrap_or_default(),
                workload: format!("StatefulSet default/{name}"),
                only_replica: true,
                excluded: false,
            }));
        }
        StorageView {
            claims: Some(ClaimListing {
                claims,
                local_class: self.class.into(),
                ..ClaimListing::default()
            }),
            users: Some(ClaimUsers { users }),
            ..StorageView::default()
        }
    }
}
