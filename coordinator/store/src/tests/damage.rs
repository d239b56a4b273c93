//! Tests with corrupted files. The store must return the right data or restore it with a notice, and never panic or lose data silently.

use super::*;
use quorate_system::files::testing::tree;
use std::fs;
use std::path::PathBuf;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for path in tree(from) {
        let target = to.join(path.strip_prefix(from).unwrap());
        match path.is_dir() {
            true => fs::create_dir_all(target).unwrap(),
            false => drop(fs::copy(path, target).unwrap()),
        }
    }
}

/// Corrupts each database file of a copy at many offsets and checks the data. Returns the number of restores.
fn corrupt_each_file(
    original: &Path,
    expected: &[(String, u64)],
    damage: fn(&mut Vec<u8>, usize),
    steps: usize,
) -> usize {
    let mut restored = 0;
    let mut files = tree(&original.join("db"));
    files.retain(|path| path.is_file());
    for file in files {
        let length = fs::metadata(&file).unwrap().len() as usize;
        let steps = steps.min(length);
        for step in 0..steps {
            let folder = tempfile::tempdir().unwrap();
            copy(original, folder.path());
            let target = folder.path().join(file.strip_prefix(original).unwrap());
            let mut bytes = fs::read(&target).unwrap();
            damage(&mut bytes, length * step / steps);
            fs::write(&target, bytes).unwrap();
            let store = open(folder.path());
            assert_eq!(all(&store), expected, "{} step {step}", file.display());
            restored += usize::from(!store.notices().is_empty());
            set(&store, "later", 1);
        }
    }
    restored
}

#[test]
fn flipped_bytes_and_truncated_files() {
    let (folder, expected) = filled();
    let restored = corrupt_each_file(folder.path(), &expected, |bytes, at| bytes[at] ^= 0x55, 24);
    assert!(restored > 0);
    let restored = corrupt_each_file(folder.path(), &expected, Vec::truncate, 10);
    assert!(restored > 0);
}

/// Corrupts every 4 KiB of a larger database.
#[test]
#[ignore = "takes minutes"]
fn each_4_kib() {
    let (folder, _) = filled();
    let store = open(folder.path());
    for at in 0..3000 {
        set(&store, &format!("more{at}"), at);
    }
    let expected = all(&store);
    drop(store);
    let size = fs::metadata(folder.path().join("db/db")).unwrap().len() as usize;
    let steps = size / 4096;
    let flip = |bytes: &mut Vec<u8>, at: usize| bytes[at] ^= 0x80;
    let flipped = corrupt_each_file(folder.path(), &expected, flip, steps);
    let cut = corrupt_each_file(folder.path(), &expected, Vec::truncate, steps);
    println!("{steps} steps: restored after {flipped} flips, {cut} cuts");
}

/// Creates the state of a killed store, whose last five commits are only in the WAL.
fn killed() -> (TempDir, Vec<(String, u64)>) {
    let (live, _) = filled();
    let folder = tempfile::tempdir().unwrap();
    copy(live.path(), folder.path());
    let store = open(live.path());
    for at in 0..5 {
        set(&store, &format!("late{at}"), at);
    }
    fs::copy(last_segment(live.path()), last_segment(folder.path())).unwrap();
    (folder, all(&store))
}

fn last_segment(folder: &Path) -> PathBuf {
    folder.join(format!("exports/tail-{}", number(10)))
}

#[test]
fn a_torn_last_line_is_a_crash_and_any_other_is_damage() {
    for (torn, left, notices) in [("nothing", 15, 0), ("late4", 14, 0), ("late2", 12, 1)] {
        let (folder, written) = killed();
        let segment = last_segment(folder.path());
        let text = fs::read_to_string(&segment).unwrap();
        fs::write(&segment, text.replace(torn, "\0\0\0\0\0")).unwrap();
        let store = open(folder.path());
        assert_eq!((all(&store).len(), store.notices().len()), (left, notices));
        assert!(all(&store).iter().all(|record| written.contains(record)));
    }
}

#[test]
fn a_partial_checkpoint_is_completed_or_rolled_back() {
    for (has_segment, records, notices) in [(true, 110, 0), (false, 10, 1)] {
        let (folder, _) = filled();
        let revision = Revision(11);
        let record = Arc::new(Record {
            revision,
            value: b"1".to_vec(),
        });
        let write = |at| (format!("node/more{at}").into(), Some(Arc::clone(&record)));
        let writes = (0..100).map(write).collect();
        let (mut disk, base) = disk::Disk::open(&folder.path().join("db")).unwrap();
        disk.begin(&base, &writes, revision).unwrap();
        disk.close().unwrap();
        if has_segment {
            let segment = wal::Segment::start(&folder.path().join("exports"), base.revision);
            segment.unwrap().append(&writes, revision).unwrap();
        }
        let store = open(folder.path());
        assert_eq!(
            (all(&store).len(), store.notices().len()),
            (records, notices)
        );
    }
}

/// The write reached the disk although its sync failed.
#[test]
fn a_failed_write_is_overridden_by_the_next_segment() {
    let (folder, mut expected) = killed();
    let mut next = wal::Segment::start(&folder.path().join("exports"), Revision(14)).unwrap();
    next.append(&[("node/n0".into(), None)].into(), Revision(15))
        .unwrap();
    expected.retain(|(name, _)| name != "late4" && name != "n0");
    assert_eq!(all(&open(folder.path())), expected);
}

#[test]
fn the_wal_restores_commits_that_no_export_has() {
    let (folder, expected) = killed();
    fs::remove_dir_all(folder.path().join("db")).unwrap();
    let store = open(folder.path());
    assert_eq!(all(&store), expected);
    let notices = store.notices();
    assert!(
        notices.len() == 1 && notices[0].contains("damaged"),
        "{notices:?}"
    );
    assert!(store.revision() > Revision(1_000_000));
    drop(store);
    // The notice stays until the corrupt copy is deleted.
    let store = open(folder.path());
    assert_eq!((all(&store), store.notices().len()), (expected, 1));
}

#[test]
fn a_rolled_back_database_is_noticed() {
    let (folder, _) = filled();
    let old = tempfile::tempdir().unwrap();
    copy(&folder.path().join("db"), old.path());
    let store = open(folder.path());
    set(&store, "newer", 1);
    let expected = all(&store);
    drop(store);
    fs::remove_dir_all(folder.path().join("db")).unwrap();
    copy(old.path(), &folder.path().join("db"));
    let store = open(folder.path());
    assert_eq!(all(&store), expected);
    assert!(store.notices()[0].contains("ends at revision 10, but 11 was committed"));
}

#[test]
fn a_corrupt_export_falls_back_to_an_older_one() {
    let (folder, expected) = killed();
    let mut exports = export::list(&folder.path().join("exports")).unwrap();
    let (_, newest) = exports.pop().unwrap();
    let mut bytes = fs::read(&newest).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&newest, bytes).unwrap();
    fs::write(folder.path().join("db/db"), b"no database").unwrap();
    assert_eq!(all(&open(folder.path())), expected);
}

#[test]
fn a_corrupt_store_without_an_export_fails_to_open() {
    let (folder, _) = filled();
    fs::remove_dir_all(folder.path().join("exports")).unwrap();
    fs::write(folder.path().join("db/db"), vec![7; 600_000]).unwrap();
    let refused = Store::open(folder.path());
    assert!(matches!(refused, Err(StoreError::Corrupt(reason)) if reason.contains("no export")));
    assert!(folder.path().join("db/db").exists());
}
