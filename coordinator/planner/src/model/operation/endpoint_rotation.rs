//! The state of an endpoint rotation.

use crate::model::Address;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A rollback soaks only briefly: clients learned the new address a moment ago, and their connections are visible.
const ROLLBACK_SOAK_MS: u64 = 5_000;

/// A change of the endpoint. Without `other` it only changes SANs or repairs outdated references.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointRotation {
    pub target: Address,
    /// The old address, which is dropped at the end.
    #[serde(rename = "other")]
    pub previous: Option<Address>,
    pub stage: EndpointRotationStage,
    /// Additional names that are dropped at the end.
    pub drop: BTreeSet<String>,
    /// How long the old address must be unused before it is dropped.
    pub soak_ms: u64,
    /// The operator has chosen not to wait for unreachable nodes.
    pub without_absent: bool,
    /// The operator has chosen to skip the rest of the soak.
    #[serde(rename = "hurry")]
    pub skip_soak: bool,
    pub rolling_back: bool,
    /// Whether the target, and the old address, is an external load balancer.
    pub external: bool,
    #[serde(rename = "other_external")]
    pub previous_external: bool,
}

/// The stages of a rotation, in order. Each is persisted before its steps start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EndpointRotationStage {
    /// All control planes get certificates for both addresses, and the new address is probed.
    #[default]
    Accept,
    /// Every endpoint reference gets the new address.
    Switch,
    /// The old address must stay unused for a while. This is the last stage that can be rolled back.
    Soak,
    /// The old name is removed from the certificates.
    Drop,
    /// The old frontend is removed from the load balancers.
    Retire,
}

impl EndpointRotationStage {
    pub fn as_str(self) -> &'static str {
        match self {
            EndpointRotationStage::Accept => "accept",
            EndpointRotationStage::Switch => "switch",
            EndpointRotationStage::Soak => "soak",
            EndpointRotationStage::Drop => "drop",
            EndpointRotationStage::Retire => "retire",
        }
    }
}

impl EndpointRotation {
    /// The rollback of this rotation, if it is still possible. Before the switch, a rollback only has to drop the new name.
    pub fn rollback(&self) -> Option<EndpointRotation> {
        let back = self.previous.clone()?;
        let stage = match self.stage {
            EndpointRotationStage::Accept => EndpointRotationStage::Drop,
            EndpointRotationStage::Switch | EndpointRotationStage::Soak => {
                EndpointRotationStage::Switch
            }
            EndpointRotationStage::Drop | EndpointRotationStage::Retire => return None,
        };
        Some(EndpointRotation {
            target: back,
            previous: Some(self.target.clone()),
            stage,
            rolling_back: !self.rolling_back,
            // The operator's overrides applied to the other direction.
            skip_soak: false,
            without_absent: false,
            soak_ms: self.soak_ms.min(ROLLBACK_SOAK_MS),
            external: self.previous_external,
            previous_external: self.external,
            ..self.clone()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{address, rotation};

    #[test]
    fn a_rollback_drops_the_operators_overrides() {
        let forward = EndpointRotation {
            without_absent: true,
            skip_soak: true,
            external: false,
            previous_external: true,
            ..rotation(
                address("a", 1),
                address("b", 1),
                EndpointRotationStage::Switch,
            )
        };
        let back = forward.rollback().unwrap();
        assert_eq!((back.target, back.external), (address("a", 1), true));
        assert!(back.rolling_back && !back.skip_soak && !back.without_absent);
    }
}
