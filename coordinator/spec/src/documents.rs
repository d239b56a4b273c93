//! What a cluster's kubeadm documents are made of, and how they are rendered (pure).

use super::{security, shutdown_delay};
use quorate_proto::kubeadm::security::{Profile, Security};
use quorate_proto::v1::Hardening;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Documents {
    /// The texts of `kubernetes.config` and `kubernetes.configFiles`, normalized.
    pub own: Vec<String>,
    pub shutdown_delay_seconds: Option<u32>,
    /// The file's section, or the one that the cluster's defaults imply.
    pub security: Option<Security>,
}

impl Documents {
    /// The texts for the agents. The nodes' markers have their digest, so not even a comment in them may change.
    pub fn render(&self) -> Vec<String> {
        let mut texts = self.own.clone();
        texts.extend(self.shutdown_delay_seconds.map(shutdown_delay::render));
        texts.extend(self.of_security().map(|generated| generated.text));
        texts
    }

    /// What an agent has to know of the `security` section besides its documents.
    pub fn hardening(&self) -> Option<Hardening> {
        Some(Hardening {
            cis: self.security?.profile == Profile::Cis,
            settings: self.of_security()?.settings,
        })
    }

    pub(crate) fn of_security(&self) -> Option<security::Generated> {
        let has_delay = self.shutdown_delay_seconds.is_some();
        Some(security::generate(&self.security?, &self.own, has_delay))
    }
}
