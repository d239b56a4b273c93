//! The paths at a location. Each site writes only below its own directory:
//!
//! ```text
//! CLUSTER/sites/SITE/site.json                    <- the heartbeat
//! CLUSTER/sites/SITE/points/ID.json               <- a restore point; it is written last and deleted first
//! CLUSTER/sites/SITE/points/ID.tar.zst.age        <- its archive
//! CLUSTER/sites/SITE/packs/UID-KEYS-...           <- the packs of the claim with this UID
//! CLUSTER/sites/SITE/artifacts/DIGEST-KEYS.age    <- an artifact, which the points for the same recipients share
//! ```

use quorate_planner::history::Identity;
use quorate_proto::volumes::is_uid;
use ulid::Ulid;

pub const HEARTBEAT: &str = "site.json";
pub const POINTS: &str = "points/";
pub const PACKS: &str = "packs/";
/// Only version 0.5.0 has written it.
pub const VOLUMES: &str = "volumes/";
pub const ARTIFACTS: &str = "artifacts/";
/// The end of the name of an archive that is compressed. Those of version 0.5.0 and earlier are not.
pub const COMPRESSED: &str = ".tar.zst.age";

pub fn sites(cluster: &str) -> String {
    format!("{cluster}/sites/")
}

/// The directory of a site.
pub struct SiteFolder(pub String);

impl SiteFolder {
    pub fn new(cluster: &str, site: &str) -> Self {
        SiteFolder(format!("{}{site}/", sites(cluster)))
    }

    pub fn of(identity: &Identity) -> Self {
        SiteFolder::new(&identity.cluster, &identity.site)
    }

    pub fn path(&self, below: &str) -> String {
        format!("{}{below}", self.0)
    }

    pub fn entry(&self, id: &str) -> String {
        self.path(&format!("{POINTS}{id}.json"))
    }

    pub fn archive(&self, id: &str) -> String {
        self.path(&format!("{POINTS}{id}{COMPRESSED}"))
    }

    /// The paths of the claim's packs for these recipients begin with it.
    pub fn prefix(&self, claim_uid: &str, recipients: &str) -> String {
        self.path(&format!("{PACKS}{claim_uid}-{recipients}-"))
    }

    pub fn artifact(&self, sha256: &str, recipients: &str) -> String {
        self.path(&format!("{ARTIFACTS}{sha256}-{recipients}.age"))
    }
}

/// When the coordinator has made this ID, by its clock.
pub fn time_ms(id: &str) -> Option<u64> {
    Some(Ulid::from_string(id).ok()?.timestamp_ms())
}

pub fn is_digest(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub fn is_entry(file: &str) -> bool {
    file.strip_suffix(".json").and_then(time_ms).is_some()
}

/// Whether quorate would give an encrypted file this name. It never reads or deletes another.
pub fn is_content(file: &str) -> bool {
    let is_artifact = |stem: &str| {
        let digests = stem.split_once('-');
        digests.is_some_and(|(sha256, keys)| is_digest(sha256) && is_digest(keys))
    };
    let is_archive = |stem: &str| match stem.split_once('-') {
        Some((id, uid)) => time_ms(id).is_some() && is_uid(uid),
        None => time_ms(stem).is_some(),
    };
    file.strip_suffix(COMPRESSED)
        .or(file.strip_suffix(".tar.age"))
        .is_some_and(is_archive)
        || file.strip_suffix(".age").is_some_and(is_artifact)
}
