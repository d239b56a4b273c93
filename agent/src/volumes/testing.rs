//! Trees and directories for tests.

use super::room::Room;
use super::tree::Folder;
use crate::testing::temp_root::temp_paths;
use quorate_proto::v1::{DirectoryState, VolumeDirectory};

pub use quorate_volume::testing::{describe, populate, temp_folder};

pub const CLUSTER: &str = "01JB0000000000000000000000";
pub const UID: &str = "0b1f6a52-3c1d-4c56-9d0e-5a7a1f7e9c11";

pub fn root() -> String {
    format!("/data/{CLUSTER}")
}

pub fn directory(id: Option<u8>, state: DirectoryState) -> VolumeDirectory {
    let id = id.map(|it| format!(".01JC00000000000000000000{it:02}"));
    VolumeDirectory {
        path: format!("{}/{UID}{}", root(), id.unwrap_or_default()),
        claim: "default/db".to_owned(),
        claim_uid: UID.to_owned(),
        state: state.into(),
        since_unix_ms: 1,
        ..VolumeDirectory::default()
    }
}

/// The room of a disk that has only volumes.
pub fn room(folder: &Folder) -> Room {
    let (_root, paths) = temp_paths();
    Room::of(&paths, folder).unwrap()
}
