//! The parts of a stage of a key rotation.

use super::kind::StepKind;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum KeyPart {
    Create,
    /// The control planes and etcd members.
    Servers,
    /// The objects in the Kubernetes API.
    Objects,
    Kubelets,
    Pods,
    /// The pods that were not restarted get time to read their new tokens.
    Tokens,
}

impl KeyPart {
    pub fn step(self) -> StepKind {
        match self {
            KeyPart::Create => StepKind::CreateKeys,
            KeyPart::Servers => StepKind::InstallKeys,
            KeyPart::Objects => StepKind::PublishKeys,
            KeyPart::Kubelets => StepKind::InstallKubeletCa,
            KeyPart::Pods | KeyPart::Tokens => StepKind::RestartPods,
        }
    }
}
