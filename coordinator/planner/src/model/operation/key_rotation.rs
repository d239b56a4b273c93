//! The state of a key rotation.

use crate::model::{KeyPart, NodeName, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use strum_macros::{Display, EnumString, VariantNames};

/// A rotation goes through stages, and each stage through those of its parts that the keys need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRotation {
    /// The rotation's ID, which is part of the new keys' names.
    pub id: String,
    pub keys: BTreeSet<ClusterKey>,
    pub stage: KeyStage,
    /// `None` between the stages.
    pub part: Option<KeyPart>,
    /// Whether the rotation continues after [`KeyStage::Trust`] without a pause.
    pub completes: bool,
    /// The nodes that take part.
    pub nodes: BTreeSet<NodeName>,
    /// The nodes that the part has yet to handle.
    pub todo: BTreeSet<NodeName>,
    /// The node that the part has drained last. The restart of its remaining pods uncordons it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drained: Option<NodeName>,
    /// Since when new pods get the CAs and tokens of this stage.
    pub pods_since: Option<Time>,
    /// When the running operation was admitted.
    pub resumed: Time,
}

#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Display,
    EnumString,
    VariantNames,
    Serialize,
    Deserialize,
)]
#[strum(serialize_all = "kebab-case")]
pub enum ClusterKey {
    KubernetesCa,
    EtcdCa,
    FrontProxyCa,
    ServiceAccount,
    Encryption,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyStage {
    /// Everything accepts the new keys besides the old.
    Trust,
    /// The new keys sign and encrypt. There is no way back from here.
    Sign,
    /// Nothing accepts the old keys.
    Retire,
    /// Instead of `Sign`: nothing accepts the new keys.
    Undo,
    /// Workers that were away get what the control planes have now. This is no part of a rotation.
    CatchUp,
}

impl KeyRotation {
    pub fn has(&self, key: ClusterKey) -> bool {
        self.keys.contains(&key)
    }

    /// The parts of the current stage, in order.
    pub fn parts(&self) -> impl Iterator<Item = KeyPart> + use<> {
        let is = |stage| self.stage == stage;
        let ca = self.has(ClusterKey::KubernetesCa);
        let tokens = self.has(ClusterKey::ServiceAccount) && is(KeyStage::Sign);
        let secrets = self.has(ClusterKey::Encryption) && is(KeyStage::Sign);
        let rotates = !is(KeyStage::CatchUp);
        let all = [
            (KeyPart::Create, is(KeyStage::Trust)),
            (KeyPart::Servers, rotates),
            (
                KeyPart::Objects,
                rotates && (ca || self.has(ClusterKey::FrontProxyCa) || tokens || secrets),
            ),
            (KeyPart::Kubelets, ca || tokens),
            (
                KeyPart::Pods,
                (ca && is(KeyStage::Trust)) || tokens || !rotates,
            ),
            (KeyPart::Tokens, tokens),
        ];
        all.into_iter().filter(|it| it.1).map(|it| it.0)
    }

    /// The stage that follows without a request. An old encryption key stays, because snapshots need it.
    pub fn next_stage(&self) -> Option<KeyStage> {
        match self.stage {
            KeyStage::Trust => self.completes.then_some(KeyStage::Sign),
            KeyStage::Sign => self
                .keys
                .iter()
                .any(|it| *it != ClusterKey::Encryption)
                .then_some(KeyStage::Retire),
            KeyStage::Retire | KeyStage::Undo | KeyStage::CatchUp => None,
        }
    }

    /// Whether it waits for the operator to complete it.
    pub fn is_paused(&self) -> bool {
        self.stage == KeyStage::Trust && self.part.is_none()
    }

    /// etcd reads its own certificates for each connection, but its CAs only when it starts.
    pub fn restarts_etcd(&self) -> bool {
        self.has(ClusterKey::EtcdCa) && self.stage != KeyStage::Sign
    }
}
