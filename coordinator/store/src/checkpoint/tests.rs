//! Tests that failed exports and compactions lose no commit, and that failed checkpoints are retried.

use super::*;
use crate::record::Record;
use crate::{number, recovery};
use std::fs;
use std::path::Path;

fn checkpointer(folder: &Path) -> Checkpointer {
    let paths = Paths::new(folder);
    let opened = recovery::open(&paths).unwrap();
    Checkpointer::new(paths, opened.disk, opened.records, sync_channel(0).1)
}

/// Commits values of this size. Size 0 deletes the keys.
fn commit(
    checkpointer: &mut Checkpointer,
    keys: impl IntoIterator<Item = impl ToString>,
    bytes: usize,
) {
    let revision = Revision(checkpointer.revision.0 + 1);
    let value = vec![b'1'; bytes];
    let record = (bytes > 0).then(|| Arc::new(Record { revision, value }));
    let keys = keys.into_iter();
    let writes = keys.map(|key| (key.to_string().into(), record.clone()));
    checkpointer.take(Work::Group(writes.collect(), revision));
}

/// The keys in the database, without replaying the WAL.
fn saved(mut checkpointer: Checkpointer) -> Vec<String> {
    checkpointer.disk.take().unwrap().close().unwrap();
    let (_, records) = Disk::open(&checkpointer.paths.database()).unwrap();
    assert_eq!(records.revision, checkpointer.revision);
    records.map.keys().map(ToString::to_string).collect()
}

#[test]
fn a_failed_export_blocks_no_commit_and_waits_for_the_next_segment() {
    let folder = tempfile::tempdir().unwrap();
    let mut checkpointer = checkpointer(folder.path());
    let exports = checkpointer.paths.exports();
    let in_the_way = exports.join(format!("export-{}.jsonl", number(1)));
    fs::create_dir(&in_the_way).unwrap();
    commit(&mut checkpointer, ["a"], 1);
    checkpointer.take(Work::Export);
    checkpointer.save().unwrap();
    fs::remove_dir(in_the_way).unwrap();
    commit(&mut checkpointer, ["b"], 1);
    checkpointer.save().unwrap();
    assert_eq!(export::list(&exports).unwrap(), []);
    assert_eq!(saved(checkpointer), ["a", "b"]);
}

#[test]
fn a_failed_compaction_keeps_the_old_database() {
    let folder = tempfile::tempdir().unwrap();
    let mut checkpointer = checkpointer(folder.path());
    commit(&mut checkpointer, 0..3_000, 4_000);
    checkpointer.save().unwrap();
    fs::write(folder.path().join("db.import"), "in the way").unwrap();
    commit(&mut checkpointer, 1..3_000, 0);
    checkpointer.take(Work::Export);
    checkpointer.save().unwrap();
    let disk = checkpointer.disk.as_ref().unwrap();
    assert!(
        disk.is_mostly_empty(&checkpointer.saved),
        "it was compacted"
    );
    commit(&mut checkpointer, ["later"], 1);
    checkpointer.save().unwrap();
    assert_eq!(saved(checkpointer), ["0", "later"]);
}

#[test]
fn a_failed_checkpoint_is_included_in_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let mut checkpointer = checkpointer(folder.path());
    // Every sync lists this directory, so removing it makes the checkpoint fail.
    let blobs = checkpointer.paths.database().join("blobs");
    fs::remove_dir(&blobs).unwrap();
    commit(&mut checkpointer, ["a"], 1);
    checkpointer.save().unwrap_err();
    fs::create_dir(blobs).unwrap();
    commit(&mut checkpointer, ["b"], 1);
    checkpointer.save().unwrap();
    assert_eq!(saved(checkpointer), ["a", "b"]);
}
