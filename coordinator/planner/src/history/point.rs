//! A restore point as it is stored at the location, in JSON. It holds no secret.

use crate::model::{ClaimUid, Reading};
use quorate_proto::packs::PackIds;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Point {
    pub id: String,
    pub cluster: String,
    pub cluster_id: String,
    pub site: Site,
    /// It increases with each point of the site.
    pub number: u64,
    /// When the snapshot was requested.
    pub taken: Reading,
    /// When the point was put together. A claim that it lacks was deleted before.
    pub written: Reading,
    /// The revision of the cluster's desired state.
    pub revision: u64,
    pub application: Option<Application>,
    /// A digest of the add-ons.
    pub addons: String,
    /// A digest of the public keys.
    pub recipients: String,
    pub snapshot: Snapshot,
    /// The path of the file with the snapshot, the keys and the coordinator's state. It is `None` if only data is left.
    pub archive: Option<String>,
    /// The path of each artifact, by its SHA-256.
    pub artifacts: BTreeMap<String, String>,
    /// The paths of the artifacts that are quorate itself, by file name, for a user who has only age.
    pub coordinator_packages: BTreeMap<String, String>,
    pub claims: Vec<PointClaim>,
    /// The cluster may have had other claims than these.
    pub claims_unknown: bool,
    /// The paths of the files that this record was read from.
    #[serde(skip)]
    pub entries: BTreeSet<String>,
}

/// What a site has found when it first wrote to the location. Each of its points repeats it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Site {
    pub id: String,
    /// The ID of the point from which the cluster was restored.
    pub origin: Option<String>,
    /// The cluster's endpoint, by which people tell sites apart.
    pub endpoint: String,
    /// A digest of the coordinator's CA.
    pub coordinator: String,
    pub began: Reading,
    /// The earlier sites of the cluster as they were then, by their IDs.
    pub predecessors: BTreeMap<String, Predecessor>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Predecessor {
    /// The number of its newest point.
    pub number: u64,
    pub heartbeat: Option<Reading>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Application {
    pub name: String,
    pub version: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    pub id: String,
    /// By the clock of the member.
    pub taken_unix_ms: i64,
    pub bytes: u64,
    pub sha256: String,
    pub revision: u64,
    /// It is empty for a snapshot that was imported.
    pub etcd_version: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PointClaim {
    /// `NAMESPACE/NAME`.
    pub name: String,
    pub uid: ClaimUid,
    /// It is empty unless the claim is tied to one.
    pub node: String,
    /// Its data is lost with the machines.
    pub is_on_disk: bool,
    /// What is needed to create the claim again.
    pub storage_class: String,
    pub requested_bytes: u64,
    pub definition: String,
    pub data: Option<Data>,
    /// Why it gets no backups.
    pub left_out: Option<String>,
    /// Why its backup has failed. Any `data` is older data that stands in.
    pub failure: Option<String>,
    /// The claim is newer than the snapshot, so a restored cluster does not have it.
    #[serde(skip)]
    pub is_after_snapshot: bool,
}

/// One copy of a volume. Points share it until the next one is due.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Data {
    /// The volumes that were copied at the same instant share it.
    pub id: String,
    /// The ID of the site that has written it.
    pub site: String,
    pub content: Content,
    /// When the pods were paused. For version 0.5.0, it is when the copy began.
    pub taken: Reading,
    /// The disk space that a restore needs.
    pub bytes: u64,
    /// What the backup has added to the location.
    pub sent_bytes: u64,
    pub consistency: Consistency,
    pub paused_ms: u64,
    /// It is of another instant than the other volumes of its application.
    pub is_apart: bool,
    pub node: String,
    /// The directory that was copied. A driver's volume has none.
    pub path: Option<String>,
    /// These are digests, as in [`Point`], from the time of the copy.
    pub addons: String,
    pub recipients: String,
    /// Version 0.5.0 describes the archive in a file of its own.
    #[serde(skip)]
    pub entry: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Content {
    /// The path of a full copy of version 0.5.0.
    Archive(String),
    Tree(Tree),
}

impl Default for Content {
    fn default() -> Self {
        Content::Tree(Tree::default())
    }
}

/// A copy in packs, which other copies of the claim share.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Tree {
    /// The paths of the claim's packs begin with this.
    pub prefix: String,
    /// Where the list of its files begins, in hexadecimal.
    pub root: String,
    pub packs: PackIds,
    /// One of the packs is missing or damaged.
    #[serde(skip)]
    pub is_damaged: bool,
}

#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    strum_macros::Display,
    strum_macros::EnumString,
)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Consistency {
    /// No pod ran on the volume.
    Idle,
    Paused,
    /// Only what the pod's own command has written is consistent.
    Command,
    #[default]
    #[serde(other)]
    Unknown,
}

impl PointClaim {
    /// Whether it should have data, and has none, damaged data or only a stand-in.
    pub fn is_incomplete(&self) -> bool {
        let lacks_data = self.data.as_ref().is_none_or(Data::is_damaged);
        self.left_out.is_none() && (lacks_data || self.failure.is_some())
    }
}

impl Data {
    pub fn tree(&self) -> Option<&Tree> {
        match &self.content {
            Content::Tree(tree) => Some(tree),
            Content::Archive(_) => None,
        }
    }

    pub fn is_damaged(&self) -> bool {
        self.tree().is_some_and(|tree| tree.is_damaged)
    }

    /// Its files apart from packs.
    pub fn files(&self) -> impl Iterator<Item = &String> {
        let archive = match &self.content {
            Content::Archive(path) => Some(path),
            Content::Tree(_) => None,
        };
        self.entry.iter().chain(archive)
    }
}

impl Point {
    pub fn is_complete(&self) -> bool {
        self.archive.is_some()
            && !self.claims_unknown
            && !self.claims.iter().any(PointClaim::is_incomplete)
    }

    pub fn claim(&self, uid: &ClaimUid) -> Option<&PointClaim> {
        self.claims.iter().find(|claim| claim.uid == *uid)
    }

    pub fn data(&self) -> impl Iterator<Item = (&PointClaim, &Data)> {
        let claims = self.claims.iter();
        claims.filter_map(|claim| Some((claim, claim.data.as_ref()?)))
    }

    /// Each file that the point needs apart from packs, with the ID of the site that has written it.
    pub fn files(&self) -> impl Iterator<Item = (&String, &String)> {
        let own = self.entries.iter().chain(&self.archive);
        let own = own.chain(self.artifacts.values());
        let of_data =
            (self.data()).flat_map(|(_, data)| data.files().map(|file| (file, &data.site)));
        own.map(|file| (file, &self.site.id)).chain(of_data)
    }
}
