//! What checks have found in a cluster. Reports do not show it, so it counts until it is checked again.

use quorate_proto::v1::CheckLine;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Checked {
    /// The nodes' own checks, by node.
    pub nodes: BTreeMap<String, Vec<CheckLine>>,
    pub trial: Vec<CheckLine>,
    /// The reports of stuck pods on nodes where a trial pod has started since. Those pods have a fault of their own.
    pub refuted: BTreeSet<String>,
    /// A task is repeating the failed checks.
    #[serde(skip)]
    pub is_followed: bool,
}

impl Checked {
    pub fn lines(&self) -> impl Iterator<Item = &CheckLine> {
        self.nodes.values().flatten().chain(&self.trial)
    }
}
