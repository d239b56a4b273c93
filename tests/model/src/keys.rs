//! The keys that nodes and the cluster's objects hold.

use quorate_proto::v1::ClusterKey::{self, *};
use quorate_proto::v1::{JoinMaterial, KeyStage, Problem, RotateKeys};
use std::collections::BTreeMap;

pub const ALL: [ClusterKey; 5] = [
    KubernetesCa,
    EtcdCa,
    FrontProxyCa,
    ServiceAccount,
    Encryption,
];
/// The name of the keys that a cluster begins with. As an encryption key, it leaves Secrets in clear. Later keys have their rotation's ID.
pub const FIRST: &str = "first";

/// The keys of each kind that a holder accepts. It signs or encrypts with the first, or has its certificates or tokens from it.
#[derive(Clone, Debug, Default)]
pub struct Rings(pub(crate) BTreeMap<ClusterKey, String>);

#[derive(Default)]
pub struct Keys {
    pub server: Rings,
    pub kubelet: Rings,
    /// What the pods read when they started, and the token that they have now.
    pub pods: Rings,
    /// The new keys on the node's disk.
    pub(crate) created: Vec<(String, ClusterKey)>,
}

#[derive(Clone, Copy, Debug)]
pub enum KeyEffect<'a> {
    /// Takes the keys from the join material, or creates the cluster's first.
    Receive,
    Create(&'a RotateKeys),
    Export(&'a RotateKeys),
    Install(&'a RotateKeys),
    Publish(&'a RotateKeys),
    InstallKubeletCa,
    RestartPods(&'a str),
}

impl Rings {
    pub fn accepted(&self, key: ClusterKey) -> Vec<&str> {
        self.bundle(key).split(',').collect()
    }

    pub fn used(&self, key: ClusterKey) -> &str {
        self.accepted(key)[0]
    }

    pub(crate) fn bundle(&self, key: ClusterKey) -> &str {
        self.0.get(&key).map_or(FIRST, String::as_str)
    }

    pub(crate) fn set(&mut self, key: ClusterKey, bundle: &str) {
        self.0.insert(key, bundle.to_owned());
    }

    pub(crate) fn export(&self, material: &mut JoinMaterial) {
        let files = self
            .0
            .iter()
            .map(|(key, it)| (key.as_str_name().to_owned(), it.clone().into_bytes()));
        material.files.extend(files);
    }

    pub(crate) fn advance(
        &mut self,
        key: ClusterKey,
        new: &str,
        stage: KeyStage,
    ) -> Result<(), Problem> {
        let mut ring = self.accepted(key);
        let is_trusted = ring.contains(&new);
        let signs = ring[0] == new;
        let is_next = match stage {
            KeyStage::Trust => true,
            KeyStage::Sign => is_trusted,
            KeyStage::Retire => signs,
            KeyStage::Undo => !signs,
            KeyStage::Unspecified => false,
        };
        if !is_next {
            return Err(Problem::unlisted(
                "key-rotation",
                "the node is at another stage",
            ));
        }
        match stage {
            KeyStage::Trust => ring.extend((!is_trusted).then_some(new)),
            KeyStage::Sign => ring.sort_by_key(|it| *it != new),
            KeyStage::Retire => ring.retain(|it| *it == new || key == Encryption),
            KeyStage::Undo | KeyStage::Unspecified => ring.retain(|it| *it != new),
        }
        self.set(key, &ring.join(","));
        Ok(())
    }
}
