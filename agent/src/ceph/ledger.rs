//! What quorate has changed in Ceph and has yet to finish or undo. It is stored in Ceph before the change, so it survives the loss of any
//! machine, and quorate never undoes what someone else has done.

use super::toolbox::{Toolbox, change};
use quorate_proto::v1::Problem;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub const KEY: &str = "quorate/ledger";

pub type OsdId = u32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// The OSDs on which quorate has set `noout`, and when it last needed that, in Unix milliseconds.
    pub noout: BTreeMap<OsdId, i64>,
    /// By the node's name.
    pub leaving: BTreeMap<String, Departure>,
}

/// The daemons of a node whose removal has begun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Departure {
    /// The removal is complete once this Node object is gone.
    pub node_uid: String,
    /// With their UUIDs, because Ceph reuses the IDs.
    pub osds: BTreeMap<OsdId, String>,
    /// The OSDs that quorate has marked out.
    pub marked_out: BTreeSet<OsdId>,
    pub monitors: BTreeSet<String>,
}

impl Ledger {
    pub async fn save(&self, toolbox: &impl Toolbox) -> Result<(), Problem> {
        match *self == Ledger::default() {
            true => change(toolbox, &["config-key", "rm"], &[KEY]).await,
            false => {
                change(
                    toolbox,
                    &["config-key", "set", KEY],
                    &[serde_json::json!(self)],
                )
                .await
            }
        }
    }
}
