//! What a backup reads, sends and notices.

use super::*;
use crate::format::Root;
use crate::testing::edits::Editor;
use crate::testing::model::paths;
use crate::testing::{noise, populate};
use prost::Message;
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use std::collections::{BTreeSet, HashSet};
use std::fs::File;
use std::mem::MaybeUninit;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::atomic::{AtomicU64, Ordering};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// Also returns the files that the kernel has seen being opened or read meanwhile.
fn watching<T>(top: &Path, work: impl FnOnce() -> T) -> (T, Vec<String>) {
    let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
    let mut files = BTreeMap::new();
    for path in paths(top) {
        if top.join(&path).symlink_metadata().unwrap().is_file() {
            let flags = WatchFlags::OPEN | WatchFlags::ACCESS;
            let watch = inotify::add_watch(&events, top.join(&path), flags).unwrap();
            files.insert(watch, path.display().to_string());
        }
    }
    let result = work();
    let mut buffer = [MaybeUninit::uninit(); 4 * KIB];
    let mut reader = inotify::Reader::new(&events, &mut buffer);
    let mut read = BTreeSet::new();
    while let Ok(event) = reader.next() {
        read.insert(files[&event.wd()].clone());
    }
    (result, Vec::from_iter(read))
}

fn open(path: PathBuf) -> File {
    File::options().write(true).open(path).unwrap()
}

#[test]
fn without_a_change_nothing_is_read_or_sent() {
    let volume = Volume::new();
    populate(volume.top());
    let first = volume.back_up();
    let ((second, sent), read) = watching(volume.top(), || volume.back_up_counted());
    assert_eq!((sent, read), (0, vec![]));
    assert_eq!((&second.root, &second.packs), (&first.root, &first.packs));
    volume.assert_is_current(&second);

    volume.write("sub/plain", "other");
    let (third, read) = watching(volume.top(), || volume.back_up());
    assert_eq!(read, ["sub/plain"]);
    volume.assert_is_current(&third);
}

#[test]
fn a_node_without_its_cache_sends_nothing() {
    let volume = Volume::new();
    populate(volume.top());
    volume.back_up();
    for file in volume.cache.path().read_dir().unwrap() {
        fs::remove_file(file.unwrap().path()).unwrap();
    }
    let (stored, sent) = volume.back_up_counted();
    assert_eq!(sent, 0);
    volume.assert_is_current(&stored);
}

#[test]
fn a_renamed_directory_is_not_read_again() {
    let volume = Volume::new();
    volume.write("old/inner/file", noise(1, MIB));
    volume.write("other/file", "small");
    volume.back_up();
    fs::rename(volume.at("old"), volume.at("other/new")).unwrap();
    let ((stored, sent), read) = watching(volume.top(), || volume.back_up_counted());
    assert_eq!(read, [""; 0]);
    assert!(sent < 4 * KIB, "{sent}");
    volume.assert_is_current(&stored);
}

#[test]
fn an_insertion_or_a_renamed_file_sends_little() {
    let volume = Volume::new();
    let mut content = noise(1, 16 * MIB);
    volume.write("file", &content);
    volume.back_up();
    for offset in [0, 5 * MIB + 1] {
        content.splice(offset..offset, *b"inserted");
        volume.write("file", &content);
        let (stored, sent) = volume.back_up_counted();
        assert!(sent < 600 * KIB, "{sent}");
        volume.assert_is_current(&stored);
    }
    fs::rename(volume.at("file"), volume.at("renamed")).unwrap();
    let (stored, sent) = volume.back_up_counted();
    assert!(sent < 600 * KIB, "{sent}");
    volume.assert_is_current(&stored);
}

#[test]
fn a_file_of_several_parts_keeps_its_holes() {
    const PART: u64 = 128 << 20;
    let volume = Volume::new();
    let file = File::create(volume.at("large")).unwrap();
    for (seed, offset) in (0..).zip([5_000, PART - 300_000, 3 * PART, 40 * PART - 1]) {
        file.write_all_at(&noise(seed, MIB), offset).unwrap();
    }
    file.set_len(42 * PART + 1).unwrap();
    let (first, sent) = volume.back_up_counted();
    assert!(sent < 5 * MIB, "{sent}");
    let model = Model::of(volume.top());

    file.write_all_at(b"across", PART - 3).unwrap();
    file.write_all_at(b"in a hole", 2 * PART + 77).unwrap();
    let (second, sent) = volume.back_up_counted();
    assert!(sent < 600 * KIB, "{sent}");
    volume.assert_is_current(&second);
    volume.assert_restores(&first, &model);
}

#[test]
fn a_file_with_thousands_of_holes_has_a_large_entry() {
    let volume = Volume::new();
    let file = File::create(volume.at("sieve")).unwrap();
    for number in 0..4_000 {
        file.write_all_at(b"data", number << 13).unwrap();
    }
    volume.assert_is_current(&volume.back_up());
}

#[test]
fn a_list_has_several_levels_and_changes_in_few_places() {
    let volume = Volume::new();
    for number in 0..5_000 {
        let name = format!("{}/{number:0>200}", number / 4_500);
        volume.write(&name, &name);
    }
    let first = volume.back_up();
    assert!(Root::decode(&first.root[..]).unwrap().levels >= 2);
    volume.write("0/new", "new");
    let (second, sent) = volume.back_up_counted();
    assert!(sent < 40 * KIB, "{sent}");
    volume.assert_is_current(&second);
}

#[test]
fn a_pack_that_is_mostly_dead_is_replaced() {
    let volume = Volume::new();
    volume.write("kept", noise(1, MIB));
    volume.write("deleted", noise(2, 12 * MIB));
    let first = volume.back_up();
    fs::remove_file(volume.at("deleted")).unwrap();
    let second = volume.back_up();
    assert!(!second.packs.is_disjoint(&first.packs));

    let (third, sent) = volume.back_up_counted();
    assert!(third.packs.is_disjoint(&first.packs));
    assert!((MIB..2 * MIB).contains(&sent), "{sent}");
    volume.assert_is_current(&third);
}

#[test]
fn a_write_during_a_capture_is_noticed_and_the_next_capture_has_it() {
    let volume = Volume::new();
    volume.write("file", noise(1, MIB));
    let calls = AtomicU64::new(0);
    let write_once = |_| {
        if calls.fetch_add(1, Ordering::Relaxed) == 0 {
            wait_for_tick(writers::now());
            open(volume.at("file")).write_all_at(b"late", 0)?;
        }
        Ok(())
    };
    let limit = Limit::default();
    let mut backup = volume.open(&write_once);
    assert!(!backup.capture(&Writers::none(), &limit).unwrap());
    assert!(backup.capture(&Writers::none(), &limit).unwrap());
    volume.assert_is_current(&backup.finish(&limit).unwrap());
}

#[test]
fn a_file_that_is_mapped_or_has_just_changed_is_read_again() {
    let volume = Volume::new();
    volume.write("file", "content");
    let inode = volume.at("file").metadata().unwrap().ino();
    let recent = Writers::observe(|| Ok(HashSet::new())).unwrap();
    std::thread::sleep(writers::SETTLED_AFTER);
    let mapped = Writers::observe(|| Ok([inode].into())).unwrap();
    let settled = Writers::observe(|| Ok(HashSet::new())).unwrap();
    for (writers, count) in [(recent, 1), (mapped, 1), (settled, 0)] {
        let mut backup = volume.open(FREE);
        backup.pass(&writers, &Limit::default()).unwrap();
        let (_, read) = watching(volume.top(), || backup.capture(&writers, &Limit::default()));
        assert_eq!(read.len(), count);
    }
}

/// Changes a large file before and after the capture. Returns the bytes that the capture has set aside.
fn capture_of_large_file() -> u64 {
    let volume = Volume::new();
    volume.write("sub/large", noise(1, 12 * MIB));
    fs::hard_link(volume.at("sub/large"), volume.at("twin")).unwrap();
    let file = open(volume.at("twin"));
    let spent = AtomicU64::new(0);
    let spend = |bytes| {
        spent.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    };
    let limit = Limit::default();
    let mut backup = volume.open(&spend);
    backup.pass(&Writers::none(), &limit).unwrap();
    for offset in [3 << 20, 20 << 20] {
        wait_for_tick(writers::now());
        file.write_all_at(b"before", offset).unwrap();
        assert!(backup.capture(&Writers::none(), &limit).unwrap());
    }
    let model = Model::of(volume.top());
    wait_for_tick(writers::now());
    file.write_all_at(&noise(2, 4 * MIB), 0).unwrap();
    volume.assert_restores(&backup.finish(&limit).unwrap(), &model);
    volume.assert_is_current(&volume.back_up());
    spent.load(Ordering::Relaxed)
}

/// It reaches the clones only if `TMPDIR` is on XFS or Btrfs.
#[test]
fn a_capture_needs_room_only_for_what_has_changed() {
    let [original, clone] = [(); 2].map(|()| tempfile::tempfile().unwrap());
    match rustix::fs::ioctl_ficlone(&clone, &original) {
        Ok(()) => assert_eq!(capture_of_large_file(), 0),
        Err(_) => assert!((1..600 << 10).contains(&capture_of_large_file())),
    }
}

#[test]
fn each_copy_is_the_tree_at_its_capture() {
    let volume = Volume::new();
    let mut editor = Editor::new(volume.top(), 1);
    let limit = Limit::default();
    editor.edit(40);
    for _ in 0..60 {
        let mut backup = volume.open(FREE);
        backup.pass(&Writers::none(), &limit).unwrap();
        editor.edit(5);
        assert!(backup.capture(&Writers::none(), &limit).unwrap());
        let model = Model::of(volume.top());
        editor.edit(5);
        let stored = backup.finish(&limit).unwrap();
        volume.assert_restores(&stored, &model);
        lock(&volume.site.0).retain(|pack, _| stored.packs.contains(pack));
    }
}
