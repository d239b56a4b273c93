//! The settings that joined nodes still have after the cluster file has changed. This is part of the cluster record.

use quorate_spec::settings::Settings;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The settings in effect where they differ from the file's. Empty until such a setting changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InEffect {
    pub install: Groups,
    pub kubeadm: Groups,
    /// The versions and the files.
    pub release: Groups,
    /// The documents from which the bootstrap or a later upload made the cluster's own objects, such as the kubelet's and kube-proxy's ConfigMaps.
    pub bootstrap: Option<Settings>,
    /// The documents changed before the bootstrap had made these objects.
    pub bootstrapping: bool,
}

/// What the nodes' reports cannot tell about the rollout of the cluster file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdateRecord {
    #[serde(flatten)]
    pub run: UpdateRun,
    #[serde(flatten)]
    pub cordons: Cordons,
    /// The last apply ended before it had rolled the file out.
    pub halted: bool,
    /// The lowest version of a server when the file was applied.
    pub from_version: String,
    /// The nodes that had not joined then.
    pub joining: BTreeSet<String>,
    /// The version and the ID of the last snapshot that was taken before a version was left.
    pub snapshot: Option<(String, String)>,
    /// The nodes that are drained for their update.
    pub drains: BTreeSet<String>,
    /// The nodes that may run either state, from the order of an update until it has succeeded or was rolled back.
    pub uncertain_servers: BTreeSet<String>,
    pub uncertain_nodes: BTreeSet<String>,
    /// The version that the cluster's objects were made for, if it is not the file's. It is empty if they may be of either.
    pub objects_version: Option<String>,
    /// The documents of an update of those objects that has not succeeded.
    pub attempted_objects: Option<Vec<String>>,
    /// The documents of earlier files that control planes still run with.
    pub earlier_documents: Vec<Vec<String>>,
    /// The workers that were unreachable, and are updated when they return.
    pub behind: BTreeSet<String>,
}

impl UpdateRecord {
    /// The record without what holds for only one operation.
    pub fn restarted(&self) -> Self {
        UpdateRecord {
            run: UpdateRun::default(),
            ..self.clone()
        }
    }
}

/// What holds for only one operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UpdateRun {
    /// The running operation rolls the file out. Only a request or a returning worker sets this, never a new release of quorate.
    pub active: bool,
    /// The operation has sent its first order that changes something.
    pub begun: bool,
    /// If it is not empty, the operation updates only these workers.
    pub only: BTreeSet<String>,
    pub snapshot_due: bool,
    /// The control planes whose member has yet to run the patch release of etcd that its next minor release requires.
    pub etcd_patch: BTreeSet<String>,
}

/// The cordons that the coordinator has yet to lift.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cordons {
    /// The nodes that a drain was ordered for, until they are uncordoned. Other operations that fail leave theirs here too.
    #[serde(rename = "cordoned")]
    pub nodes: BTreeSet<String>,
    /// The `nodes` whose cordon is from a removal that has given up.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unremoved: BTreeSet<String>,
    /// The `nodes` whose drain has succeeded.
    pub drained: BTreeSet<String>,
}

/// Nodes, grouped by the settings that they have. A node in no group has the file's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Groups(pub Vec<(Settings, BTreeSet<String>)>);

impl Groups {
    pub fn of(&self, node: &str) -> Option<&Settings> {
        let group = self.0.iter().find(|(_, nodes)| nodes.contains(node));
        group.map(|(settings, _)| settings)
    }

    pub fn remove(&mut self, node: &str) {
        self.0.retain_mut(|(_, nodes)| {
            nodes.remove(node);
            !nodes.is_empty()
        });
    }

    pub fn add(&mut self, node: &str, settings: &Settings) {
        match self.0.iter_mut().find(|(of, _)| of == settings) {
            Some((_, nodes)) => drop(nodes.insert(node.to_owned())),
            None => self.0.push((settings.clone(), [node.to_owned()].into())),
        }
    }

    /// The groups of the `joined` nodes after the file has changed from `old` to `new`.
    pub fn changed(&self, joined: &[&str], old: &Settings, new: &Settings) -> Groups {
        let mut groups = Groups::default();
        for node in joined {
            let has = self.of(node).unwrap_or(old);
            if has != new {
                groups.add(node, has);
            }
        }
        groups
    }
}
