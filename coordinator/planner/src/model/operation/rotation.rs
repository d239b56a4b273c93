//! The state of an endpoint rotation.

use crate::model::Address;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Of a rollback: whoever was told of the new address was told a moment ago, and its connections are seen.
const ROLLBACK_SOAK_MS: u64 = 5_000;

/// A change of the endpoint or of the names under way. Without `other` only names change, or strays are brought back in line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    pub target: Address,
    /// The address that goes at the end.
    pub other: Option<Address>,
    pub stage: Stage,
    /// Names that go at the end, besides the other address.
    pub drop: BTreeSet<String>,
    /// How long nothing may dial the other address before it is dropped.
    pub soak_ms: u64,
    /// The operator's word: nodes that are down are not waited for.
    pub without_absent: bool,
    /// The operator's word: the rest of the soak is not waited for.
    pub hurry: bool,
    pub rolling_back: bool,
    /// Whether each address is a load balancer of somebody else's.
    pub external: bool,
    pub other_external: bool,
}

/// How far a rotation may go now. Entered durably, one after the other; what is to be done in it is decided from what is observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// All members serve certificates for both addresses, and the new one is proven to lead here.
    Accept,
    /// Every place that carries the address gets the new one.
    Switch,
    /// Nothing dials the old one any more, for a while. The last stage that can be rolled back.
    Soak,
    /// Certificates lose the old name.
    Drop,
    /// Load balancers lose the old front end.
    Retire,
}

impl Stage {
    pub fn word(self) -> &'static str {
        match self {
            Stage::Accept => "accept",
            Stage::Switch => "switch",
            Stage::Soak => "soak",
            Stage::Drop => "drop",
            Stage::Retire => "retire",
        }
    }
}

impl Rotation {
    /// The same the other way round; from before the switch only the drop is left.
    pub fn reversed(&self) -> Option<Rotation> {
        let back = self.other.clone()?;
        let stage = match self.stage {
            Stage::Accept => Stage::Drop,
            Stage::Switch | Stage::Soak => Stage::Switch,
            Stage::Drop | Stage::Retire => return None,
        };
        Some(Rotation {
            target: back,
            other: Some(self.target.clone()),
            stage,
            rolling_back: !self.rolling_back,
            // What was said was said of the other address.
            hurry: false,
            without_absent: false,
            soak_ms: self.soak_ms.min(ROLLBACK_SOAK_MS),
            external: self.other_external,
            other_external: self.external,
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
        let forward = Rotation {
            without_absent: true,
            hurry: true,
            external: false,
            other_external: true,
            ..rotation(address("a", 1), address("b", 1), Stage::Switch)
        };
        let back = forward.reversed().unwrap();
        assert_eq!((back.target, back.external), (address("a", 1), true));
        assert!(back.rolling_back && !back.hurry && !back.without_absent);
    }
}
