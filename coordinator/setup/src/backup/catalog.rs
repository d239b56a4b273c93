//! The backups at a location, and which of them are kept:
//!
//! ```text
//! CLUSTER/ID.json                      <- the entry; it is written last, deleted last, and holds no secret
//! CLUSTER/ID.tar.age                   <- the archive
//! CLUSTER/artifacts/DIGEST-KEYS.age    <- an artifact, which the backups for the same recipients share
//! ```

use super::storage::Storage;
use quorate_proto::v1::{Code, Problem, SnapshotInfo};
use quorate_spec::resolve::is_name;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use ulid::Ulid;

pub const FORMAT_VERSION: u32 = 1;
/// So many backups stay whatever their age, in case a clock is wrong.
pub(super) const ALWAYS_KEPT: usize = 3;
const MAX_ENTRY_BYTES: u64 = 4 * 1024 * 1024;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    pub format: u32,
    pub cluster: String,
    pub cluster_id: String,
    /// The revision of the cluster's desired state.
    pub revision: u64,
    /// Its ID is the backup's.
    pub snapshot: SnapshotInfo,
    /// A digest of the public keys.
    pub recipients: String,
    /// The SHA-256 of each artifact, in hex.
    pub artifacts: Vec<String>,
    /// The paths of those that are quorate itself, by file name, for a user who has only age.
    pub coordinator_packages: BTreeMap<String, String>,
    /// The bound volume claims at about the time of the snapshot. `None` if they were unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claims: Option<Vec<ClaimEntry>>,
    /// A digest of the add-ons, by which the backups of volumes are compared with this one.
    pub addons: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClaimEntry {
    /// `NAMESPACE/NAME`.
    pub name: String,
    pub uid: String,
    /// Empty unless it is tied to one.
    pub node: String,
    /// Its data is lost with the machines.
    pub is_on_disk: bool,
    /// Why it gets no backups, or empty.
    pub left_out: String,
}

impl Entry {
    pub fn name(&self) -> String {
        format!("{}/{}.json", self.cluster, self.snapshot.id)
    }

    pub fn archive(&self) -> String {
        format!("{}/{}.tar.age", self.cluster, self.snapshot.id)
    }

    pub fn artifact(&self, sha256: &str) -> String {
        format!(
            "{}/artifacts/{sha256}-{}.age",
            self.cluster, self.recipients
        )
    }

    pub fn time_ms(&self) -> u64 {
        time_ms(&self.snapshot.id).unwrap_or_default()
    }

    /// Anyone who can write to the location chooses these values, and they become paths.
    fn is_plain(&self) -> bool {
        let mut digests = self.artifacts.iter().chain([&self.recipients]);
        digests.all(|it| !it.is_empty() && it.bytes().all(|b| b.is_ascii_hexdigit()))
    }
}

/// When the coordinator has requested the snapshot with this ID, by its own clock.
pub fn time_ms(snapshot: &str) -> Option<u64> {
    Some(Ulid::from_string(snapshot).ok()?.timestamp_ms())
}

/// Reads those of a folder's `files` that are named as entries are. Also returns the URLs of the invalid ones.
pub(super) fn read_entries<T: DeserializeOwned>(
    storage: &Storage,
    folder: &str,
    files: &[String],
    is_valid: impl Fn(&T, &str) -> bool,
) -> Result<(Vec<T>, Vec<String>), Problem> {
    let mut entries = Vec::new();
    let mut unreadable = Vec::new();
    for file in files
        .iter()
        .filter(|it| it.strip_suffix(".json").and_then(time_ms).is_some())
    {
        let name = format!("{folder}{file}");
        let mut text = Vec::new();
        let read = storage
            .read(&name)?
            .take(MAX_ENTRY_BYTES)
            .read_to_end(&mut text);
        read.map_err(|error| storage.failed("read", &name, error))?;
        match serde_json::from_slice(&text) {
            Ok(entry) if is_valid(&entry, &name) => entries.push(entry),
            Ok(_) | Err(_) => unreadable.push(storage.url(&name)),
        }
    }
    Ok((entries, unreadable))
}

#[derive(Default)]
pub struct Catalog {
    /// Oldest first.
    pub entries: Vec<Entry>,
    /// The entries that are damaged or from a later release.
    pub unreadable: Vec<String>,
}

impl Catalog {
    /// Reads the entries of one cluster, or of all.
    pub fn read(storage: &Storage, cluster: Option<&str>) -> Result<Self, Problem> {
        let mut catalog = Catalog::default();
        let clusters = match cluster {
            Some(name) => vec![name.to_owned()],
            None => storage.list("")?,
        };
        for cluster in clusters.iter().filter(|it| is_name(it)) {
            let folder = format!("{cluster}/");
            let is_valid = |it: &Entry, name: &str| {
                it.format == FORMAT_VERSION && it.name() == name && it.is_plain()
            };
            let (entries, unreadable) =
                read_entries(storage, &folder, &storage.list(&folder)?, is_valid)?;
            catalog.entries.extend(entries);
            catalog.unreadable.extend(unreadable);
        }
        catalog
            .entries
            .sort_by(|a, b| a.snapshot.id.cmp(&b.snapshot.id));
        Ok(catalog)
    }

    /// The backup with this ID, or the newest.
    pub fn choose(&self, id: Option<&str>) -> Result<&Entry, Problem> {
        let found = self
            .entries
            .iter()
            .rfind(|it| id.is_none_or(|id| it.snapshot.id.eq_ignore_ascii_case(id)));
        let missing = Problem::new(Code::MissingBackup, "there is no such backup");
        let missing = match self.unreadable.first() {
            Some(url) => missing.because(format!(
                "{url} is damaged, or was written by a later release of quorate"
            )),
            None => missing,
        };
        found.ok_or(missing.next("quorate backups list --from LOCATION"))
    }

    /// The files to delete, in order, once `newest` is complete. The backups of an earlier cluster with the same name stay.
    pub fn expired(&self, newest: &Entry, keep_ms: u64) -> Vec<String> {
        let own = self
            .entries
            .iter()
            .rev()
            .filter(|it| it.cluster_id == newest.cluster_id);
        let is_old = |it: &&Entry| it.time_ms().saturating_add(keep_ms) < newest.time_ms();
        let expired = Vec::from_iter(own.skip(ALWAYS_KEPT).filter(is_old));
        let artifacts =
            |entry: &Entry| Vec::from_iter(entry.artifacts.iter().map(|it| entry.artifact(it)));
        let used = BTreeSet::from_iter(
            self.entries
                .iter()
                .filter(|it| !expired.contains(it))
                .flat_map(artifacts),
        );
        let unused = expired
            .iter()
            .copied()
            .flat_map(artifacts)
            .filter(|it| self.unreadable.is_empty() && !used.contains(it));
        let files = expired.iter().flat_map(|it| [it.archive(), it.name()]);
        BTreeSet::from_iter(unused)
            .into_iter()
            .chain(files)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(cluster_id: &str, time_ms: u64, artifacts: &[&str]) -> Entry {
        Entry {
            cluster: "c".into(),
            cluster_id: cluster_id.into(),
            snapshot: SnapshotInfo {
                id: Ulid::from_parts(time_ms, 0).to_string(),
                ..SnapshotInfo::default()
            },
            recipients: "0".into(),
            artifacts: artifacts.iter().map(|it| it.to_string()).collect(),
            ..Entry::default()
        }
    }

    #[test]
    fn retention_deletes_only_the_clusters_own_old_backups_and_what_they_alone_use() {
        let earlier = entry("earlier", 1, &["a"]);
        let old = entry("own", 2, &["a", "b", "c"]);
        let mut entries = vec![earlier, old.clone()];
        entries.extend([3, 4, 1_000].map(|time| entry("own", time, &["c"])));
        let mut catalog = Catalog {
            entries,
            unreadable: Vec::new(),
        };
        let newest = catalog.choose(None).unwrap().clone();
        assert_eq!(
            catalog.expired(&newest, 10),
            [old.artifact("b"), old.archive(), old.name()]
        );
        assert_eq!(catalog.expired(&newest, 998), [""; 0]);
        catalog.unreadable.push("may use any artifact".into());
        assert_eq!(catalog.expired(&newest, 10), [old.archive(), old.name()]);
    }
}
