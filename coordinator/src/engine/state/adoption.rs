//! What a cluster's record keeps of its adoption.

use quorate_proto::v1::{ClusterConfig, UnreadSetting};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Adoption {
    pub at_ms: u64,
    /// The cluster as it was found. A node that is enrolled later is compared with this.
    pub found: ClusterConfig,
    pub ca_hash: String,
    /// The nodes whose agents have yet to record the adoption.
    pub pending: BTreeSet<String>,
    /// The control planes whose static pods had local edits.
    pub edited: BTreeSet<String>,
    /// The settings that the nodes have and the written file lacks.
    pub unread: BTreeSet<UnreadSetting>,
    /// A file that differs from the written one has been applied.
    pub changed: bool,
}

impl Adoption {
    /// Certificates are not renewed automatically for this long, because an adoption restarts nothing.
    pub const RENEWAL_DELAY_MS: u64 = 24 * 60 * 60 * 1_000;

    /// Whether the API server did not answer, so that the cluster has to be adopted again once it does.
    pub fn is_partial(&self) -> bool {
        !self.changed && self.unread.contains(&UnreadSetting::ConfigMaps)
    }
}
