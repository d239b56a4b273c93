//! Stores a cluster's snapshots on this node as `<id>.db`, with metadata in `<id>.json`. A snapshot exists only if both files do. The
//! metadata is written first and deleted first, so a kill leaves nothing that looks complete and is not.
//!
//! An empty `<id>.interim` marks a snapshot that stays only until the next one, and displaces no other.

use super::order_id::is_order_id;
use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem, SnapshotInfo};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The file that is being written. One name is enough, because only one queued order runs at a time.
const PART: &str = "part";
const IMPORT_PART: &str = "added-part";

pub struct SnapshotStore {
    folder: PathBuf,
}

/// Lists the cluster's snapshots on this node, oldest first. Unreadable snapshots are omitted.
pub fn list(paths: &Paths, cluster: &str) -> Vec<SnapshotInfo> {
    if !is_cluster_id(cluster) {
        return Vec::new();
    }
    let folder = paths.snapshots().join(cluster);
    SnapshotStore { folder }.list()
}

/// Whether `text` is a ULID in upper or lower case. A cluster ID becomes a directory name.
pub fn is_cluster_id(text: &str) -> bool {
    is_order_id(&text.to_ascii_uppercase())
}

impl SnapshotStore {
    pub fn open(paths: &Paths, cluster: &str) -> Result<Self, Problem> {
        let folder = paths.snapshots().join(cluster);
        files::make_folder(&paths.snapshots(), 0o700)?;
        files::make_folder(&folder, 0o700)?;
        Ok(SnapshotStore { folder })
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The path to which the next snapshot is written.
    pub fn part(&self) -> PathBuf {
        self.folder.join(PART)
    }

    /// The path to which a manually imported snapshot is written, so that it cannot collide with a running order.
    pub fn import_path(&self) -> PathBuf {
        self.folder.join(IMPORT_PART)
    }

    /// Stores the snapshot that was written to [`Self::part`] under its ID.
    pub fn put(&self, info: SnapshotInfo) -> Result<SnapshotInfo, Problem> {
        self.put_from(&self.part(), info)
    }

    pub fn put_from(&self, part: &Path, mut info: SnapshotInfo) -> Result<SnapshotInfo, Problem> {
        let database = self.database(&info.id);
        info.location = database.display().to_string();
        let json = serde_json::to_vec_pretty(&info)
            .map_err(|error| Problem::new(Code::SnapshotUnwritable, error.to_string()))?;
        files::write_atomic(&self.metadata_file(&info.id), &json, 0o600)?;
        files::rename(part, &database)?;
        Ok(info)
    }

    pub fn get(&self, id: &str) -> Option<SnapshotInfo> {
        let bytes = fs::read(self.metadata_file(id)).ok()?;
        let info: SnapshotInfo = serde_json::from_slice(&bytes).ok()?;
        let size = fs::metadata(self.database(id)).ok()?.len();
        (info.id == id && info.bytes == size).then_some(info)
    }

    fn list(&self) -> Vec<SnapshotInfo> {
        // ULIDs sort by time.
        self.ids().iter().filter_map(|id| self.get(id)).collect()
    }

    /// The snapshots that are not interim, oldest first.
    fn lasting(&self) -> Vec<SnapshotInfo> {
        let mut lasting = self.list();
        lasting.retain(|info| !self.interim_file(&info.id).exists());
        lasting
    }

    /// Marks a new snapshot as interim if a lasting one was taken `within` this time of it. Call it before [`Self::put`].
    pub fn mark_if_interim(&self, new: &SnapshotInfo, within: Duration) -> Result<(), Problem> {
        let is_near = |old: &SnapshotInfo| {
            Duration::from_millis(new.taken_unix_ms.abs_diff(old.taken_unix_ms)) < within
        };
        let marker = self.interim_file(&new.id);
        match self.lasting().iter().any(is_near) {
            true => files::write_atomic(&marker, &[], 0o600),
            false => files::remove(&marker),
        }
    }

    /// Keeps the newest `kept` lasting snapshots, the pinned one and `taken`, and removes all others and any partial files. `taken` is the
    /// newest, so one with a later ID is from before the clock was set back.
    pub fn prune(&self, kept: usize, pinned: &str, taken: &str) -> Result<(), Problem> {
        let mut lasting = self.lasting();
        lasting.sort_by_key(|info| *info.id <= *taken);
        let keep: BTreeSet<&str> = lasting
            .iter()
            .rev()
            .take(kept)
            .map(|info| info.id.as_str())
            .collect();
        for id in self.ids() {
            if !keep.contains(id.as_str()) && id != pinned && id != taken {
                files::remove(&self.metadata_file(&id))?;
                files::remove(&self.database(&id))?;
                files::remove(&self.interim_file(&id))?;
            }
        }
        files::remove(&self.part())
    }

    fn ids(&self) -> BTreeSet<String> {
        files::readable_entries(&self.folder)
            .filter_map(|entry| {
                let name = entry.file_name();
                let stem = Path::new(&name).file_stem()?.to_str()?;
                is_order_id(stem).then(|| stem.to_owned())
            })
            .collect()
    }

    fn database(&self, id: &str) -> PathBuf {
        self.folder.join(format!("{id}.db"))
    }

    fn interim_file(&self, id: &str) -> PathBuf {
        self.folder.join(format!("{id}.interim"))
    }

    fn metadata_file(&self, id: &str) -> PathBuf {
        self.folder.join(format!("{id}.json"))
    }
}

pub fn unknown(id: &str) -> Problem {
    Problem::new(Code::MissingSnapshot, "this node has no such snapshot")
        .at(id.chars().take(80).collect::<String>())
        .because("it may have been pruned to make room for a newer snapshot")
        .next("quorate snapshot list")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::order_id as id;
    use crate::testing::temp_root::temp_paths;

    const CLUSTER: &str = "01jd0000000000000000000000";

    fn put(store: &SnapshotStore, number: u32) {
        fs::write(store.part(), "content").unwrap();
        let info = SnapshotInfo {
            id: id(number),
            bytes: 7,
            ..SnapshotInfo::default()
        };
        store.put(info).unwrap();
    }

    fn ids(paths: &Paths) -> Vec<String> {
        let found = list(paths, CLUSTER);
        found.into_iter().map(|info| info.id).collect()
    }

    #[test]
    fn hourly_snapshots_for_restore_points_do_not_shorten_the_history() {
        let (_root, paths) = temp_paths();
        let store = SnapshotStore::open(&paths, CLUSTER).unwrap();
        let take = |hour: u32, interim_hours| {
            fs::write(store.part(), "content").unwrap();
            let info = SnapshotInfo {
                id: id(hour),
                bytes: 7,
                taken_unix_ms: i64::from(hour) * 3_600_000,
                ..SnapshotInfo::default()
            };
            let within = Duration::from_hours(interim_hours);
            store.mark_if_interim(&info, within).unwrap();
            store.put(info).unwrap();
            store.prune(3, "", &id(hour)).unwrap();
        };
        (1..=21).for_each(|hour| take(hour, 6));
        assert_eq!(ids(&paths), [7, 13, 19, 21].map(id));
        // A person asks for this one.
        take(22, 0);
        assert_eq!(fs::read_dir(&store.folder).unwrap().count(), 6);
        (23..=24).for_each(|hour| take(hour, 6));
        assert_eq!(ids(&paths), [13, 19, 22, 24].map(id));
    }

    #[test]
    fn pruning_keeps_the_newest_and_removes_partial_files() {
        let (_root, paths) = temp_paths();
        assert!(list(&paths, CLUSTER).is_empty() && list(&paths, "../x").is_empty());
        let store = SnapshotStore::open(&paths, CLUSTER).unwrap();
        for number in [3, 1, 2] {
            put(&store, number);
        }
        assert_eq!(ids(&paths), [id(1), id(2), id(3)]);
        // Simulate a kill during `put`, a kill during `prune`, and a file that was truncated later.
        fs::write(
            store.metadata_file(&id(4)),
            fs::read(store.metadata_file(&id(3))).unwrap(),
        )
        .unwrap();
        fs::write(store.database(&id(5)), "content").unwrap();
        fs::write(store.database(&id(2)), "conte").unwrap();
        fs::write(store.part(), "half").unwrap();
        assert_eq!(ids(&paths), [id(1), id(3)]);
        store.prune(1, &id(1), &id(3)).unwrap();
        assert_eq!(ids(&paths), [id(1), id(3)]);
        store.prune(1, "", &id(3)).unwrap();
        assert_eq!(ids(&paths), [id(3)]);
        assert_eq!(fs::read_dir(&store.folder).unwrap().count(), 2);
        store.prune(1, "", &id(3)).unwrap();
        assert_eq!(ids(&paths), [id(3)]);
        // The clock has been set back.
        put(&store, 2);
        store.prune(1, "", &id(2)).unwrap();
        assert_eq!(ids(&paths), [id(2)]);
    }
}
