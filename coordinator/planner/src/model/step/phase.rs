//! The phase that is displayed for a node.

use serde::{Deserialize, Serialize};
use strum_macros::{EnumString, IntoStaticStr, VariantNames};

#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    EnumString,
    IntoStaticStr,
    VariantNames,
)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum Phase {
    Waiting,
    Preflight,
    Install,
    Prepare,
    Join,
    Finish,
    Reset,
    Endpoint,
    Update,
    Renew,
    Stop,
    Stopped,
    Start,
    #[serde(rename = "leave")]
    #[strum(serialize = "leave")]
    Removal,
    Drill,
    Ready,
    Failed,
}

impl Phase {
    /// What the node does, for someone who knows no Kubernetes. `None` if only the progress's detail can say that.
    pub fn for_customer(self) -> Option<&'static str> {
        match self {
            Phase::Preflight => Some("checking the machine"),
            Phase::Install => Some("installing packages and images"),
            Phase::Prepare | Phase::Join => Some("starting Kubernetes"),
            Phase::Finish => Some("applying the configuration"),
            Phase::Endpoint => Some("setting up the cluster's address"),
            Phase::Waiting
            | Phase::Ready
            | Phase::Update
            | Phase::Reset
            | Phase::Renew
            | Phase::Stop
            | Phase::Stopped
            | Phase::Start
            | Phase::Removal
            | Phase::Drill
            | Phase::Failed => None,
        }
    }

    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use strum::VariantNames;

    #[test]
    fn the_reference_page_names_every_phase() {
        let page = include_str!("../../../../../docs/json.md");
        let (_, table) = page.split_once("A node's `phase`").expect("a table");
        let (table, _) = table.split_once("\n\n").expect("its end");
        for phase in Phase::VARIANTS {
            assert!(table.contains(&format!("`{phase}`")), "{phase}");
        }
    }
}
