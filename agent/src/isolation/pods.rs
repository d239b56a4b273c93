//! Decides which of this node's pods must not run twice, and what becomes of each after a loss of contact (pure).

use crate::kubernetes::fields::MIRROR;
use crate::kubernetes::matching::tolerates;
use crate::kubernetes::objects::nodes::out_of_service;
use crate::kubernetes::objects::pods::is_force_deleted;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::core::v1::{Pod, Volume};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// With `"true"` a pod asks to be fenced, and with `"false"` it declares that it may run twice.
const ANNOTATION: &str = "quorate.dev/fence";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Class {
    MayRunTwice,
    /// It must not run twice, but a local volume keeps its successor from running on another node.
    Pinned,
    /// A pod that has not been read from the API yet may be such a one.
    #[default]
    Exclusive,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PodState {
    #[default]
    Running,
    Frozen,
    Thawing,
    /// Its successor may run. Its cgroup stays frozen, because the kubelet may not know that yet.
    Killed,
    /// A pinned pod that was deleted. The kubelet stops it gracefully, and the node takes no successor until then.
    Leaving,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// `NAMESPACE/NAME`, once it has been read from the API.
    name: Option<String>,
    class: Class,
    pub state: PodState,
    /// It has been frozen since it last ran. The containers of any other pod may be paused for a backup, and are not thawed.
    #[serde(default, skip_serializing_if = "quorate_proto::is_default")]
    pub was_frozen: bool,
}

/// The pods of this node by UID.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pods(pub BTreeMap<String, Entry>);

/// The node's pods as the API lists them.
#[derive(Default)]
pub struct Listing {
    pub pods: Vec<Pod>,
    /// The UIDs of those with a volume that exists on this node only.
    pub pinned: BTreeSet<String>,
}

pub fn must_not_run_twice(pod: &Pod) -> bool {
    let is_of = |kind| pod.owner_references().iter().any(|it| it.kind == kind);
    if is_of("DaemonSet") || pod.is_static() {
        return false;
    }
    let asked = pod.annotation(ANNOTATION).unwrap_or_default();
    match asked.to_lowercase().trim() {
        "" => is_of("StatefulSet") || pod.volumes().iter().any(is_writable_elsewhere),
        value => value != "false",
    }
}

fn is_writable_elsewhere(volume: &Volume) -> bool {
    let read_only = [
        volume
            .persistent_volume_claim
            .as_ref()
            .map(|it| it.read_only),
        volume.csi.as_ref().map(|it| it.read_only),
        volume.nfs.as_ref().map(|it| it.read_only),
        volume.iscsi.as_ref().map(|it| it.read_only),
        volume.fc.as_ref().map(|it| it.read_only),
        volume.flex_volume.as_ref().map(|it| it.read_only),
        volume.vsphere_volume.as_ref().map(|_| None),
    ];
    read_only.into_iter().flatten().any(|it| it != Some(true))
}

/// A mirror pod has the UID of its static pod in an annotation.
fn uid(pod: &Pod) -> &str {
    pod.annotation(MIRROR).unwrap_or(pod.uid_str())
}

impl Pods {
    /// Adds the pods that have a cgroup. The UID of a static pod is a hash without hyphens.
    pub fn discover<'a>(&mut self, uids: impl Iterator<Item = &'a String>) {
        for uid in uids.filter(|uid| uid.contains('-')) {
            self.0.entry(uid.clone()).or_default();
        }
    }

    /// Classifies the listed pods, and forgets those that are neither listed nor on the machine.
    pub fn learn(&mut self, listing: &Listing, has_cgroup: impl Fn(&str) -> bool) {
        let listed = BTreeMap::from_iter(listing.pods.iter().map(|pod| (uid(pod), pod)));
        self.0
            .retain(|uid, _| listed.contains_key(uid.as_str()) || has_cgroup(uid));
        for (uid, pod) in listed {
            let entry = self.0.entry(uid.to_owned()).or_default();
            entry.name = Some(pod.qualified_name());
            entry.class = match must_not_run_twice(pod) {
                false => Class::MayRunTwice,
                true if listing.pinned.contains(uid) => Class::Pinned,
                true => Class::Exclusive,
            };
            if entry.class != Class::Exclusive && entry.state == PodState::Frozen {
                entry.state = PodState::Thawing;
            }
        }
    }

    pub fn freeze(&mut self, has_cgroup: impl Fn(&str) -> bool) {
        for (uid, entry) in &mut self.0 {
            if entry.class == Class::Exclusive && entry.state != PodState::Killed && has_cgroup(uid)
            {
                entry.state = PodState::Frozen;
            }
        }
    }

    /// Decides by a current list about the pods that were `known` before it was read. Returns how many frozen pods are to be killed.
    pub fn reclaim(&mut self, known: &Pods, listed: &[Pod], is_tainted: bool) -> u32 {
        let mut killed = 0;
        for (id, entry) in self
            .0
            .iter_mut()
            .filter(|(id, _)| known.0.contains_key(*id))
        {
            let pod = listed.iter().find(|pod| uid(pod) == id);
            // Under the taint, Kubernetes itself force-deletes a terminating pod.
            let is_lost =
                pod.is_none_or(|pod| is_force_deleted(pod) || (is_tainted && pod.is_terminating()));
            let may_be_evicted =
                is_tainted && pod.is_some_and(|pod| !tolerates(pod.spec(), &out_of_service()));
            // The restore of a snapshot brings deleted pods back.
            let is_wanted = pod.is_some_and(|pod| !pod.is_terminating());
            entry.state = match (entry.class, entry.state) {
                (_, PodState::Killed | PodState::Leaving) if is_wanted && !may_be_evicted => {
                    PodState::Thawing
                }
                (Class::MayRunTwice, _) | (_, PodState::Killed) => entry.state,
                (Class::Pinned, PodState::Running) if is_lost => PodState::Leaving,
                (Class::Pinned, _) => entry.state,
                (Class::Exclusive, _) if is_lost => {
                    killed += u32::from(entry.state == PodState::Frozen);
                    PodState::Killed
                }
                (Class::Exclusive, _) if may_be_evicted => PodState::Frozen,
                (Class::Exclusive, _) => PodState::Thawing,
            };
        }
        killed
    }

    /// Thaws the frozen pods and forgets the others, when fencing is turned off.
    pub fn release(&mut self, has_cgroup: impl Fn(&str) -> bool) {
        self.0
            .retain(|uid, entry| entry.state != PodState::Running && has_cgroup(uid));
        let frozen = self
            .0
            .values_mut()
            .filter(|entry| entry.state == PodState::Frozen);
        frozen.for_each(|entry| entry.state = PodState::Thawing);
    }

    pub fn frozen(&self) -> impl Iterator<Item = &String> {
        let frozen = self
            .0
            .values()
            .filter(|entry| entry.state == PodState::Frozen);
        frozen.filter_map(|entry| entry.name.as_ref())
    }

    pub fn has(&self, state: PodState) -> bool {
        self.0.values().any(|entry| entry.state == state)
    }

    pub fn is(&self, uid: &str, class: Class) -> bool {
        self.0.get(uid).is_some_and(|entry| entry.class == class)
    }

    pub fn has_unknown(&self) -> bool {
        self.0.values().any(|entry| entry.name.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::testing::object;
    use serde_json::{Value, json};

    fn pod(owner: &str, volume: &Value, annotations: Value) -> Pod {
        let metadata = json!({"uid": "a-b", "namespace": "n", "name": "p", "ownerReferences": [{"kind": owner}], "annotations": annotations});
        object(json!({"metadata": metadata, "spec": {"volumes": [volume]}}))
    }

    fn isolated(pod: &Pod, pinned: &[&str]) -> Pods {
        let listing = Listing {
            pods: vec![pod.clone()],
            pinned: pinned.iter().map(|uid| (*uid).to_owned()).collect(),
        };
        let mut pods = Pods::default();
        pods.learn(&listing, |_| true);
        pods.freeze(|_| true);
        pods
    }

    #[test]
    fn only_pods_that_must_not_run_twice_are_frozen() {
        let scratch = json!({"emptyDir": {}});
        let claim = json!({"persistentVolumeClaim": {}});
        let read_only = json!({"persistentVolumeClaim": {"readOnly": true}});
        for (owner, volume, annotations, frozen) in [
            ("ReplicaSet", &scratch, json!({}), false),
            ("ReplicaSet", &read_only, json!({}), false),
            ("ReplicaSet", &claim, json!({}), true),
            ("Job", &json!({"nfs": {}}), json!({}), true),
            ("ReplicaSet", &scratch, json!({ANNOTATION: "true"}), true),
            ("StatefulSet", &scratch, json!({}), true),
            ("StatefulSet", &claim, json!({ANNOTATION: "False"}), false),
            ("DaemonSet", &claim, json!({}), false),
            ("Node", &claim, json!({MIRROR: "c-d"}), false),
        ] {
            let pod = pod(owner, volume, annotations);
            assert_eq!(isolated(&pod, &[]).has(PodState::Frozen), frozen, "{pod:?}");
        }
    }

    #[test]
    fn an_unknown_pod_is_frozen_unless_it_is_static() {
        for (uid, frozen) in [("a-b", true), ("0f3c", false)] {
            let mut pods = Pods::default();
            pods.discover([uid.to_owned()].iter());
            pods.freeze(|_| true);
            assert_eq!(pods.has(PodState::Frozen), frozen);
        }
    }

    #[test]
    fn a_pod_is_thawed_only_if_it_can_have_no_successor() {
        use PodState::{Frozen, Killed, Leaving, Running, Thawing};
        let kept = pod("StatefulSet", &json!({}), json!({}));
        let deleted = |grace| {
            let mut pod = kept.clone();
            pod.metadata.deletion_timestamp = object(json!("2026-01-01T00:00:00Z"));
            pod.metadata.deletion_grace_period_seconds = Some(grace);
            vec![pod]
        };
        for (listed, is_tainted, movable, pinned) in [
            (vec![kept.clone()], false, Thawing, Running),
            (vec![kept.clone()], true, Frozen, Running),
            (deleted(30), false, Thawing, Running),
            (deleted(30), true, Killed, Leaving),
            (deleted(0), false, Killed, Leaving),
            (vec![], false, Killed, Leaving),
        ] {
            for (pins, expected) in [(&[][..], movable), (&["a-b"], pinned)] {
                let mut pods = isolated(&kept, pins);
                pods.reclaim(&pods.clone(), &listed, is_tainted);
                assert!(pods.has(expected), "{pods:?} {listed:?} {is_tainted}");
                let restored = std::slice::from_ref(&kept);
                pods.reclaim(&pods.clone(), restored, false);
                assert!(pods.has(Thawing) || pods.has(Running), "{pods:?}");
            }
        }
    }
}
