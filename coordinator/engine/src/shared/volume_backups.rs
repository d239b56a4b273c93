//! What the uploader of volumes has told the engine. The location is the record, so none of it is stored.

use quorate_proto::v1::{Problem, VolumeBackup};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct VolumeBackups {
    /// The ID of the backup that is being made.
    pub running: Option<String>,
    /// The newest backup of each claim, by the claim's UID. `None` until the location has been read.
    pub newest: Option<BTreeMap<String, VolumeBackup>>,
    /// Why the last attempt has failed, by the claim's UID.
    pub failures: BTreeMap<String, Problem>,
}
