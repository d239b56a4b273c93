//! The state of the operations on volumes.

use crate::model::{ClaimUid, Place};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The making of local copies. They share an ID.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeCopy {
    pub id: String,
    pub claims: BTreeSet<ClaimUid>,
}

/// Points volumes to other directories, so that no pod sees old data in one of them and new data in another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSwitch {
    pub moves: Vec<VolumeMove>,
    /// A volume may point to its new directory, so the others have to follow.
    #[serde(default)]
    pub is_releasing: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMove {
    pub claim: ClaimUid,
    /// The directory that is retired afterwards.
    pub from: Option<Place>,
    pub to: MoveTarget,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveTarget {
    Existing(Place),
    /// A directory that the operation makes.
    Empty(Place),
    /// Whatever is at the path of a held volume.
    AsItIs,
}

impl MoveTarget {
    pub fn place(&self) -> Option<&Place> {
        match self {
            MoveTarget::Existing(place) | MoveTarget::Empty(place) => Some(place),
            MoveTarget::AsItIs => None,
        }
    }
}
