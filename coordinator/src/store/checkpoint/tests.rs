//! Tests that failed exports and compactions lose no commit, and that failed checkpoints are retried.

use super::*;
use crate::store::record::Record;
use crate::store::{number, recovery};
use std::fs;
use std::path::Path;

fn keeper(folder: &Path) -> Keeper {
    let places = Places::new(folder);
    let opened = recovery::open(&places).unwrap();
    Keeper {
        places,
        disk: Some(opened.disk),
        revision: opened.records.revision,
        saved: opened.records,
        unsaved: Writes::new(),
        export_due: false,
        closed: sync_channel(0).1,
        failure: Arc::default(),
    }
}

/// Commits values of this size. Size 0 deletes the keys.
fn commit(keeper: &mut Keeper, keys: impl IntoIterator<Item = impl ToString>, bytes: usize) {
    let revision = Revision(keeper.revision.0 + 1);
    let value = vec![b'1'; bytes];
    let record = (bytes > 0).then(|| Arc::new(Record { revision, value }));
    let keys = keys.into_iter();
    let writes = keys.map(|key| (key.to_string().into(), record.clone()));
    keeper.take(Work::Group(writes.collect(), revision));
}

/// The keys in the database, without replaying the WAL.
fn saved(mut keeper: Keeper) -> Vec<String> {
    keeper.disk.take().unwrap().close().unwrap();
    let (_, records) = Disk::open(&keeper.places.database()).unwrap();
    assert_eq!(records.revision, keeper.revision);
    records.map.keys().map(ToString::to_string).collect()
}

#[test]
fn an_export_that_failed_refuses_nothing_and_waits_for_the_next_tail() {
    let folder = tempfile::tempdir().unwrap();
    let mut keeper = keeper(folder.path());
    let exports = keeper.places.exports();
    let in_the_way = exports.join(format!("export-{}.jsonl", number(1)));
    fs::create_dir(&in_the_way).unwrap();
    commit(&mut keeper, ["a"], 1);
    keeper.take(Work::Export);
    keeper.save().unwrap();
    fs::remove_dir(in_the_way).unwrap();
    commit(&mut keeper, ["b"], 1);
    keeper.save().unwrap();
    assert_eq!(export::list(&exports).unwrap(), []);
    assert_eq!(saved(keeper), ["a", "b"]);
}

#[test]
fn after_a_compaction_that_failed_the_old_database_goes_on() {
    let folder = tempfile::tempdir().unwrap();
    let mut keeper = keeper(folder.path());
    commit(&mut keeper, 0..3_000, 4_000);
    keeper.save().unwrap();
    fs::write(folder.path().join("db.import"), "in the way").unwrap();
    commit(&mut keeper, 1..3_000, 0);
    keeper.take(Work::Export);
    keeper.save().unwrap();
    let disk = keeper.disk.as_ref().unwrap();
    assert!(disk.is_mostly_empty(&keeper.saved), "it was compacted");
    commit(&mut keeper, ["later"], 1);
    keeper.save().unwrap();
    assert_eq!(saved(keeper), ["0", "later"]);
}

#[test]
fn a_checkpoint_that_failed_is_part_of_the_next() {
    let folder = tempfile::tempdir().unwrap();
    let mut keeper = keeper(folder.path());
    // Every sync lists this directory, so removing it makes the checkpoint fail.
    let blobs = keeper.places.database().join("blobs");
    fs::remove_dir(&blobs).unwrap();
    commit(&mut keeper, ["a"], 1);
    keeper.save().unwrap_err();
    fs::create_dir(blobs).unwrap();
    commit(&mut keeper, ["b"], 1);
    keeper.save().unwrap();
    assert_eq!(saved(keeper), ["a", "b"]);
}
