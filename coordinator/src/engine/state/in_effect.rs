//! The settings that joined nodes still have after the cluster file has changed. This is part of the cluster record.

use crate::spec::settings::Settings;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The settings in effect where they differ from the file's. Empty until such a setting changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InEffect {
    pub install: Groups,
    pub kubeadm: Groups,
    /// The image archives of nodes whose agents neither report nor replace them.
    pub images: Groups,
    /// The documents from which the bootstrap or a later upload made the cluster's own objects, such as the kubelet's and kube-proxy's ConfigMaps.
    pub bootstrap: Option<Settings>,
    /// The documents changed before the bootstrap had made these objects.
    pub bootstrapping: bool,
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
