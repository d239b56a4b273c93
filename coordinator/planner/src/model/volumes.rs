//! Volume claims, and the directories on nodes that hold their data. A claim can have several directories, such as a local copy or a
//! restored backup, and its volume points to one of them.

use super::{NodeName, Observed, Time};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct VolumeFacts {
    pub listing: Observed<Listing>,
    /// The disks that are known now.
    pub disks: BTreeMap<NodeName, Disk>,
    /// By how much the clock may overstate the age of a directory.
    pub clock_doubt_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Listing {
    /// The control plane that has read it. It also makes the changes, so that its next listing shows them.
    pub via: NodeName,
    pub claims: Vec<Claim>,
    pub class: LocalClass,
    /// Another storage class is a default.
    pub has_other_default: bool,
    /// quorate's class does not say whether its claims can be enlarged.
    pub class_predates_growth: bool,
}

/// The state of the storage class that quorate creates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LocalClass {
    #[default]
    Absent,
    Present,
    Default,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClaimUid(pub String);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Claim {
    /// `NAMESPACE/NAME`.
    pub name: String,
    pub uid: ClaimUid,
    pub phase: ClaimPhase,
    pub source: VolumeSource,
    /// The only node that can mount it.
    pub node: Option<NodeName>,
    pub path: Option<String>,
    pub volume_uid: String,
    pub hold: Option<Hold>,
    pub storage_class: String,
    pub requested_bytes: u64,
    /// It asks for more than the capacity that it or its volume states.
    pub awaits_growth: bool,
    /// Its access modes are meant for pods on several nodes.
    pub is_shared: bool,
    /// Why quorate's class cannot serve it.
    pub refusal: Option<String>,
    /// What an agent needs besides these fields to create the claim again.
    pub definition: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClaimPhase {
    #[default]
    Unbound,
    /// The claim waits for quorate to create a volume on the claim's node.
    Scheduled,
    Bound,
    /// The claim is gone, and its data may follow.
    Deleted,
    /// The claim is gone, and its data is to stay.
    Retained,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VolumeSource {
    /// The volume is not on any node's disk.
    #[default]
    Elsewhere,
    /// The volume is a [`Directory`] that quorate manages.
    Own,
    /// Another `local` or `hostPath` volume.
    Path,
    /// A file system of a CSI driver, on one node.
    Driver,
    Block,
}

/// No pod can start on a held claim.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Hold {
    pub id: String,
    /// The cluster was restored from a backup, so the data may not be where the volume says.
    pub after_restore: bool,
    /// The claim's pods have ended.
    pub stopped: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Disk {
    pub directories: Vec<Directory>,
    /// The paths of other volumes, as far as they could be read.
    pub paths: BTreeMap<String, PathFacts>,
    /// What new directories may take.
    pub room_bytes: Option<u64>,
    /// Pods will soon get errors or be evicted. The copy of a backup leaves more free than that.
    pub is_low: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PathFacts {
    pub content: PathContent,
    pub used_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathContent {
    Absent,
    Empty,
    Data,
}

/// A directory that quorate has made for a claim.
#[derive(Clone, Debug, PartialEq)]
pub struct Directory {
    pub path: String,
    pub claim: String,
    pub claim_uid: ClaimUid,
    pub state: DirectoryState,
    pub since: Time,
    pub used_bytes: Option<u64>,
    /// Its pod ran while it was copied, so only what the pod's own command has written is consistent.
    pub is_unpaused_copy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryState {
    /// A volume points or has pointed to it. It is never deleted in this state.
    InUse,
    /// The directory's claim was deleted, or a person has replaced the claim's data.
    Retired,
    Copy,
    /// The directory is complete, and meant for a new volume or an operation.
    Staged,
    /// The directory is complete, and meant for a restored cluster.
    Restored,
    /// A copy that is being uploaded, or that its operation has yet to keep. It is deleted once neither needs it.
    Outgoing,
    /// The directory is incomplete, and no order is working on it.
    Abandoned,
}

/// Where a volume points.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    pub node: NodeName,
    pub path: String,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DesiredVolumes {
    /// Whether the cluster has quorate's storage class.
    pub has_class: bool,
    /// Where new directories are made.
    pub root: String,
    /// How long a retired directory stays.
    pub keep_ms: u64,
    /// The cluster is being restored from a backup.
    pub is_restoring: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum DirectoryChange {
    Make(Directory),
    /// Gives the directory this state and its time.
    Mark(Directory),
    Delete(String),
}

#[derive(Clone, Debug, PartialEq)]
pub enum ClaimChange {
    SetClass(LocalClass),
    Provision(Claim, Place),
    /// Lets the scheduler choose another node.
    Reschedule(Claim),
    /// Gives the claim and its volume the requested size.
    Grow(Claim),
    /// Deletes the volume of a deleted claim.
    Forget(Claim),
}

/// The end of a hold.
#[derive(Clone, Debug, PartialEq)]
pub struct Release {
    pub claim: Claim,
    /// `None` leaves the volume as it was.
    pub to: Option<Place>,
}

impl VolumeFacts {
    /// The cluster's claims, or an empty list while they are unknown.
    pub fn claims(&self) -> &[Claim] {
        self.listing.known().map_or(&[], |listing| &listing.claims)
    }

    pub fn claim(&self, uid: &ClaimUid) -> Option<&Claim> {
        self.claims().iter().find(|claim| claim.uid == *uid)
    }

    /// The directory at this place, if it is known to be whole.
    pub fn directory(&self, place: &Place) -> Option<&Directory> {
        let mut directories = self.disks.get(&place.node)?.directories.iter();
        directories.find(|it| it.path == place.path && it.state != DirectoryState::Abandoned)
    }

    /// Every known directory, with its node.
    pub fn directories(&self) -> impl Iterator<Item = (&NodeName, &Directory)> {
        let disks = self.disks.iter();
        disks.flat_map(|(node, disk)| disk.directories.iter().map(move |it| (node, it)))
    }

    /// What is known of the path of a volume that quorate has not made.
    pub fn path(&self, place: &Place) -> Option<PathFacts> {
        self.disks.get(&place.node)?.paths.get(&place.path).copied()
    }

    pub fn used_bytes(&self, place: &Place) -> Option<u64> {
        match self.directory(place) {
            Some(directory) => directory.used_bytes,
            None => self.path(place)?.used_bytes,
        }
    }
}

impl Claim {
    /// `None` unless it is a directory on one node.
    pub fn place(&self) -> Option<Place> {
        Some(Place {
            node: self.node.clone()?,
            path: self.path.clone()?,
        })
    }

    pub fn is_on(&self, node: &NodeName) -> bool {
        self.node.as_ref() == Some(node)
    }

    pub fn awaits_restore(&self) -> bool {
        self.hold.as_ref().is_some_and(|hold| hold.after_restore)
    }
}

impl Directory {
    pub fn on(&self, node: &NodeName) -> Place {
        Place {
            node: node.clone(),
            path: self.path.clone(),
        }
    }

    pub fn marked(&self, state: DirectoryState, since: Time) -> Directory {
        Directory {
            state,
            since,
            ..self.clone()
        }
    }
}

impl DesiredVolumes {
    /// Describes a new directory. A claim's first one has no `id`.
    pub fn directory(
        &self,
        claim: &Claim,
        id: Option<&str>,
        state: DirectoryState,
        since: Time,
    ) -> Directory {
        let suffix = id.map(|id| format!(".{id}")).unwrap_or_default();
        Directory {
            path: format!("{}/{}{suffix}", self.root, claim.uid.0),
            claim: claim.name.clone(),
            claim_uid: claim.uid.clone(),
            state,
            since,
            used_bytes: None,
            is_unpaused_copy: false,
        }
    }
}
