//! The backups of volumes at a location, which of them belong to a backup of the cluster, and which are kept:
//!
//! ```text
//! CLUSTER/volumes/ID.json           <- the entry; it is written last, deleted first, and holds no secret
//! CLUSTER/volumes/ID-UID.tar.age    <- the data of the claim with this UID
//! ```
//!
//! One entry has the volumes that were copied at the same instant.

use super::catalog::{self, ALWAYS_KEPT, read_entries, time_ms};
use super::storage::Storage;
use quorate_proto::v1::{Problem, VolumeBackup};
use quorate_proto::volumes::is_uid;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub const FORMAT_VERSION: u32 = 1;
/// The `consistency` of a copy that was made without a pause.
pub const BY_COMMAND: &str = "command";
/// An archive without an entry is left from an interrupted backup once it is older than any upload can be.
const INTERRUPTED_AFTER_MS: u64 = 3 * 24 * 3_600_000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    pub format: u32,
    pub id: String,
    pub cluster: String,
    pub cluster_id: String,
    pub node: String,
    /// A digest of the public keys.
    pub recipients: String,
    /// A digest of the add-ons that the cluster had.
    pub addons: String,
    /// By the claim's UID.
    pub volumes: BTreeMap<String, VolumeBackup>,
    /// The directories that were copied, by the claim's UID. A driver's volume has none.
    pub paths: BTreeMap<String, String>,
}

/// The backup of one claim.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Stored<'a> {
    pub entry: &'a Entry,
    pub claim_uid: &'a str,
    pub backup: &'a VolumeBackup,
}

#[derive(Default)]
pub struct Catalog {
    /// The entries of one cluster, oldest first. The entries of an earlier cluster with the same name are left out.
    pub entries: Vec<Entry>,
    /// The entries that are damaged or from a later release.
    pub unreadable: Vec<String>,
    /// The archives that no entry has.
    unlisted: Vec<String>,
}

fn folder(cluster: &str) -> String {
    format!("{cluster}/volumes/")
}

impl Entry {
    pub fn name(&self) -> String {
        format!("{}{}.json", folder(&self.cluster), self.id)
    }

    pub fn archive(&self, claim_uid: &str) -> String {
        format!("{}{}-{claim_uid}.tar.age", folder(&self.cluster), self.id)
    }

    pub fn time_ms(&self) -> u64 {
        time_ms(&self.id).unwrap_or_default()
    }

    fn stored(&self) -> impl Iterator<Item = Stored<'_>> {
        self.volumes.iter().map(|(claim_uid, backup)| Stored {
            entry: self,
            claim_uid,
            backup,
        })
    }
}

impl Stored<'_> {
    pub fn archive(&self) -> String {
        self.entry.archive(self.claim_uid)
    }
}

impl Catalog {
    /// Without an ID, it has the entries of every cluster with this name.
    pub fn read(
        storage: &Storage,
        cluster: &str,
        cluster_id: Option<&str>,
    ) -> Result<Self, Problem> {
        let folder = folder(cluster);
        let files = storage.list(&folder)?;
        let is_valid = |entry: &Entry, name: &str| {
            let mut uids = entry.volumes.keys();
            entry.format == FORMAT_VERSION && entry.name() == name && uids.all(|uid| is_uid(uid))
        };
        let (mut entries, unreadable) = read_entries(storage, &folder, &files, is_valid)?;
        entries.retain(|entry| cluster_id.is_none_or(|id| entry.cluster_id == id));
        entries.sort_by(|a, b| a.id.cmp(&b.id));
        let has_no_entry = |file: &&String| {
            archive_id(file).is_some_and(|id| !files.contains(&format!("{id}.json")))
        };
        Ok(Catalog {
            entries,
            unreadable,
            unlisted: files.iter().filter(has_no_entry).cloned().collect(),
        })
    }

    /// Oldest first.
    pub fn stored(&self) -> impl Iterator<Item = Stored<'_>> {
        self.entries.iter().flat_map(Entry::stored)
    }

    /// The newest backup of each claim up to this time, by the claim's UID.
    pub fn newest(&self, until_ms: u64) -> BTreeMap<&str, Stored<'_>> {
        let earlier = self.stored().filter(|it| it.entry.time_ms() <= until_ms);
        earlier.map(|it| (it.claim_uid, it)).collect()
    }

    /// The data that a restore of this backup brings back. That of the newest backup may be newer than its snapshot.
    pub fn of_backup(&self, backup: &catalog::Entry, is_newest: bool) -> Vec<Stored<'_>> {
        let until_ms = if is_newest {
            u64::MAX
        } else {
            backup.time_ms()
        };
        let existed = |it: &Stored<'_>| {
            let claims = backup.claims.as_ref();
            claims.is_none_or(|claims| claims.iter().any(|claim| claim.uid == it.claim_uid))
        };
        self.newest(until_ms)
            .into_values()
            .filter(existed)
            .collect()
    }

    /// The files to delete, in order, once `newest` is complete. A claim that exists keeps its newest backups whatever their age.
    pub fn expired(
        &self,
        newest: &Entry,
        keep_ms: u64,
        claim_uids: &BTreeSet<String>,
    ) -> Vec<String> {
        let mut later = BTreeMap::<&str, usize>::new();
        let mut files = Vec::new();
        for entry in self.entries.iter().rev() {
            let mut is_kept = entry.time_ms().saturating_add(keep_ms) >= newest.time_ms();
            for uid in entry.volumes.keys().filter(|uid| claim_uids.contains(*uid)) {
                let count = later.entry(uid).or_default();
                is_kept |= *count < ALWAYS_KEPT;
                *count += 1;
            }
            if !is_kept {
                files.push(entry.name());
                files.extend(entry.stored().map(|it| it.archive()));
            }
        }
        let is_interrupted = |file: &&String| {
            let began_ms = archive_id(file).and_then(time_ms).unwrap_or(u64::MAX);
            began_ms.saturating_add(INTERRUPTED_AFTER_MS) < newest.time_ms()
        };
        let interrupted = self.unlisted.iter().filter(is_interrupted);
        files.extend(interrupted.map(|file| folder(&newest.cluster) + file));
        files
    }
}

/// `None` unless quorate would name an archive so.
fn archive_id(file: &str) -> Option<&str> {
    let (id, uid) = file.strip_suffix(".tar.age")?.split_once('-')?;
    (time_ms(id).is_some() && is_uid(uid)).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::SnapshotInfo;
    use ulid::Ulid;

    const DAY_MS: u64 = 24 * 3_600_000;

    fn id(day: u64) -> String {
        Ulid::from_parts(day * DAY_MS, 0).to_string()
    }

    fn uid(digit: char) -> String {
        digit.to_string().repeat(36)
    }

    fn entry(day: u64, claims: &str) -> Entry {
        Entry {
            id: id(day),
            cluster: "prod".to_owned(),
            volumes: claims
                .chars()
                .map(|it| (uid(it), VolumeBackup::default()))
                .collect(),
            ..Entry::default()
        }
    }

    #[test]
    fn a_claim_whose_backups_have_stopped_keeps_its_last_three() {
        let entries = [1, 2, 3, 4].map(|day| entry(day, "a"));
        let deleted = entry(5, "d");
        let newest = entry(100, "b");
        let catalog = Catalog {
            entries: [&entries[..], &[deleted.clone(), newest.clone()]].concat(),
            unlisted: vec![
                format!("{}-{}.tar.age", id(6), uid('a')),
                format!("{}-{}.tar.age", id(99), uid('a')),
            ],
            ..Catalog::default()
        };
        let expected = [
            deleted.name(),
            deleted.archive(&uid('d')),
            entries[0].name(),
            entries[0].archive(&uid('a')),
            entry(6, "a").archive(&uid('a')),
        ];
        assert_eq!(
            catalog.expired(&newest, 14 * DAY_MS, &[uid('a'), uid('b')].into()),
            expected
        );
    }

    #[test]
    fn an_older_backup_gets_no_later_data() {
        let catalog = Catalog {
            entries: vec![entry(1, "a"), entry(3, "ab")],
            ..Catalog::default()
        };
        let backup = catalog::Entry {
            snapshot: SnapshotInfo {
                id: id(2),
                ..SnapshotInfo::default()
            },
            ..catalog::Entry::default()
        };
        let days = |is_newest| {
            Vec::from_iter(
                catalog
                    .of_backup(&backup, is_newest)
                    .iter()
                    .map(|it| it.entry.time_ms() / DAY_MS),
            )
        };
        assert_eq!((days(false), days(true)), (vec![1], vec![3, 3]));
    }
}
