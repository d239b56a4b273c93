//! Forged and damaged packs. Their chunks are made here, so that the damage gets past zstd's checksums.

use super::*;
use crate::failure::Failure;
use crate::format::{Entry, Extended, Extent, MAX_CHUNK_BYTES, Root};
use crate::fuzz::{config, damaged};
use crate::testing::{noise, peak_bytes};
use crate::tree::{Kind, MAX_DEPTH};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use prost::Message;
use quorate_proto::v1::Code;
use std::sync::LazyLock;

const DATA: PackId = PackId(1);
const LIST: PackId = PackId(u64::MAX);
const MAX_MEMORY_BYTES: u64 = 256 << 20;
const MAX_ARCHIVE_BYTES: usize = 1 << 20;
/// The target is so deep in its temporary directory that no link of a test leads out of that.
const TARGET: &str = "1/2/3/4/5/6/7/8/target";

/// The content of a pack.
struct Forged(PackId, Vec<u8>);

impl Forged {
    fn add(&mut self, content: &[u8]) -> Extent {
        let Forged(pack, bytes) = self;
        let offset = bytes.len() as u32;
        bytes.extend(offset.to_le_bytes());
        bytes.extend(zstd::bulk::compress(content, 1).unwrap());
        Extent {
            gap: 0,
            size: content.len() as u32,
            pack: pack.0,
            offset,
            length: bytes.len() as u32 - offset,
            tag: offset,
        }
    }
}

fn site_of(packs: impl IntoIterator<Item = Forged>) -> Memory {
    let pack = |Forged(id, content)| {
        let index = Vec::new();
        (id, Pack { content, index })
    };
    Memory(Mutex::new(packs.into_iter().map(pack).collect()))
}

fn encoded(messages: &[impl Message]) -> Vec<u8> {
    let each = messages.iter().map(Message::encode_length_delimited_to_vec);
    Vec::from_iter(each).concat()
}

/// A valid list, and the pack with the contents of its files.
static ORIGINAL: LazyLock<(Vec<Entry>, Vec<u8>)> = LazyLock::new(|| {
    let mut data = Forged(DATA, Vec::new());
    let (small, large) = (data.add(&noise(1, 100)), data.add(&[7; 5_000]));
    let entry = |depth, name: &str, kind: Kind| Entry {
        depth,
        name: name.into(),
        kind: kind.into(),
        mode: 0o755,
        ..Entry::default()
    };
    let file = |depth, name, link| Entry {
        size: 20_000,
        link,
        extents: vec![
            small,
            Extent {
                gap: 8_092,
                ..large
            },
        ],
        extended: vec![Extended {
            name: "user.a".into(),
            value: "b".into(),
        }],
        ..entry(depth, name, Kind::File)
    };
    let symlink = |depth, name, target: &str, link| Entry {
        target: target.into(),
        link,
        ..entry(depth, name, Kind::Symlink)
    };
    let entries = vec![
        entry(0, "", Kind::Directory),
        symlink(1, "a", "../outside", 0),
        entry(1, "b", Kind::Directory),
        file(2, "a", 1),
        entry(2, "b", Kind::Directory),
        entry(3, "c", Kind::Fifo),
        file(2, "file", 0),
        symlink(1, "c", "../outside/file", 2),
        file(1, "d", 1),
        entry(1, "file", Kind::File),
    ];
    (entries, data.1)
});

fn number() -> impl Strategy<Value = u64> {
    let near_power = (0..=64_u32, 0..3_u64).prop_map(|(bits, less)| {
        let power = 1_u64.checked_shl(bits).unwrap_or(0);
        power.wrapping_sub(less)
    });
    prop_oneof![0..5_u64, near_power, any::<u64>()]
}

fn text() -> impl Strategy<Value = Vec<u8>> {
    let texts = [
        "",
        ".",
        "..",
        "a",
        "b",
        "c",
        "d",
        "z",
        "a/file",
        "b/b",
        "a\0",
        "../outside",
        "user.b",
    ];
    let long = [100, 256, 5_000].map(|length| vec![b'n'; length]);
    select([&texts.map(Vec::from)[..], &long].concat())
}

/// Gives one field another value.
fn change_entry(entry: &mut Entry, field: u8, number: u64, text: Vec<u8>) {
    match field {
        0 => entry.depth = number as u32,
        1 => entry.name = text,
        2 => entry.kind = number as i32,
        3 => entry.mode = number as u32,
        4 => (entry.owner, entry.group) = (number as u32, (number >> 1) as u32),
        5 => entry.modified_seconds = number as i64,
        6 => entry.modified_nanoseconds = number as u32,
        7 => entry.extended.push(Extended {
            name: text,
            value: vec![b'\n'; number as usize % 70_000],
        }),
        8 => entry.target = text,
        9 => entry.link = number,
        10 => entry.size = number,
        _ => {
            let Some(extent) = entry.extents.last_mut() else {
                return;
            };
            change_extent(extent, field - 11, number);
            entry.size = entry.size.max(number.saturating_add(20_000));
        }
    }
}

fn change_extent(extent: &mut Extent, field: u8, number: u64) {
    match field {
        0 => extent.gap = number,
        1 => extent.size = number as u32,
        2 => extent.pack = number,
        3 => extent.offset = number as u32,
        _ => extent.length = number as u32,
    }
}

fn mostly_intact(bytes: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![8 => Just(bytes.clone()), 1 => damaged(vec![bytes])]
}

fn lists() -> impl Strategy<Value = Vec<u8>> {
    let change = (any::<Index>(), 0..16_u8, number(), text());
    prop::collection::vec(change, 0..4).prop_flat_map(|changes| {
        let mut entries = ORIGINAL.0.clone();
        for (at, field, number, text) in changes {
            change_entry(at.get_mut(&mut entries), field, number, text);
        }
        mostly_intact(encoded(&entries))
    })
}

/// A root, and the pack with its list.
fn copies() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
    let change = prop::option::weighted(0.1, (any::<Index>(), 0..5_u8, number()));
    let levels = prop::collection::vec((1..5_usize, change), 0..4);
    (lists(), levels).prop_flat_map(|(mut level, levels)| {
        let mut pack = Forged(LIST, Vec::new());
        for (parts, change) in &levels {
            let chunks = level.chunks(level.len() / parts + 1);
            let mut extents = Vec::from_iter(chunks.map(|it| pack.add(it)));
            if let Some((at, field, number)) = change.filter(|_| !extents.is_empty()) {
                change_extent(at.get_mut(&mut extents), field, number);
            }
            level = encoded(&extents);
        }
        let root = Root {
            levels: levels.len() as u32,
            extent: pack.add(&level),
        };
        (mostly_intact(root.encode_to_vec()), mostly_intact(pack.1))
    })
}

/// The files that were listed before any failure, and that failure.
fn listed(copy: &Copy) -> (Vec<archive::File>, Result<()>) {
    let mut files = Vec::new();
    let result = copy.list(&Selection::default(), &mut |file| {
        files.push(file);
        Ok(())
    });
    (files, result)
}

fn stays_in_temporary_directory(link: &[u8]) -> bool {
    let ups = link.windows(2).filter(|it| it == b"..").count();
    !link.starts_with(b"/") && ups <= 1
}

fn assert_unpacks_only_into_target(archive: &[u8], selection: Selection, skip_bytes: u64) {
    let place = tempfile::tempdir().unwrap();
    let inside = place.path().join(TARGET);
    let outside = inside.with_file_name("outside");
    fs::create_dir_all(&inside).unwrap();
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "untouched").unwrap();
    let mut before = Model::of(place.path());
    let top = Folder::top(&inside).unwrap();
    let target = Target {
        selection,
        skip_bytes: (skip_bytes > 0).then_some(skip_bytes),
        ..Target::new(&top, FREE)
    };
    // Any result is right.
    let _ = unpack(archive, &target);
    let parent = Path::new(TARGET).parent().unwrap();
    fs::remove_dir_all(&inside).unwrap();
    let mut after = Model::of(place.path());
    for model in [&mut before, &mut after] {
        model.0.retain(|path, _| path != parent && path != TARGET);
    }
    assert_eq!(after, before);
}

proptest! {
    #![proptest_config(ProptestConfig { timeout: 60_000, ..config() })]

    #[test]
    fn fuzz_lists_and_packs(
        (root, list) in copies(),
        data in mostly_intact(ORIGINAL.1.clone()),
        path in select(&["", "", "", "b", "d", "a/file"][..]),
        skip_bytes in prop_oneof![4 => Just(0), 1 => 0..12_000_u64],
        fills_gaps: bool,
    ) {
        let site = site_of([Forged(LIST, list), Forged(DATA, data)]);
        let copy = Copy { packs: &site, root: &root };
        let (files, result) = listed(&copy);
        let selection = Selection::new(path.as_bytes());
        let mut archive = io::Cursor::new(vec![0; MAX_ARCHIVE_BYTES].into_boxed_slice());
        let sent = copy.send(&selection, Sending { skip_bytes, fills_gaps }, &mut archive, &mut |_| {});
        prop_assert!(sent.is_err() || result.is_ok());
        if files.iter().all(|file| stays_in_temporary_directory(&file.link)) {
            let written = &archive.get_ref()[..archive.position() as usize];
            assert_unpacks_only_into_target(written, selection, skip_bytes);
        }
        prop_assert!(peak_bytes() < MAX_MEMORY_BYTES);
    }
}

#[track_caller]
fn assert_is_refused(pack: Forged, levels: u32, extent: Extent) {
    let copy = Copy {
        packs: &site_of([pack]),
        root: &Root { levels, extent }.encode_to_vec(),
    };
    let (_, Err(Failure::Problem(problem))) = listed(&copy) else {
        panic!("the list was accepted");
    };
    assert_eq!(problem.code, Code::BackupDamaged);
}

#[test]
fn the_list_that_is_fuzzed_is_valid() {
    let mut pack = Forged(LIST, Vec::new());
    let extent = pack.add(&encoded(&ORIGINAL.0));
    let copy = Copy {
        packs: &site_of([pack, Forged(DATA, ORIGINAL.1.clone())]),
        root: &Root { levels: 0, extent }.encode_to_vec(),
    };
    let (all, mut archive) = (Selection::default(), Vec::new());
    let losses = copy.send(&all, Sending::default(), &mut archive, &mut |_| {});
    assert!(losses.unwrap().is_empty());
    let (place, top) = temp_folder();
    let target = Target {
        keeps_owners: false,
        ..Target::new(&top, FREE)
    };
    unpack(&archive, &target).unwrap();
    assert_eq!(Model::of(place.path()).0.len(), ORIGINAL.0.len());
}

#[test]
fn a_list_of_countless_empty_chunks_is_refused() {
    let mut pack = Forged(LIST, Vec::new());
    let mut extent = pack.add(b"");
    for _ in 0..10 {
        extent = pack.add(&encoded(&[extent; 100]));
    }
    assert_is_refused(pack, 10, extent);
}

#[test]
fn an_entry_that_would_take_far_more_memory_than_its_bytes_is_refused() {
    let mut pack = Forged(LIST, Vec::new());
    let top = Entry {
        extended: vec![Extended::default(); 1 << 20],
        ..ORIGINAL.0[0].clone()
    };
    let list = encoded(&[top]);
    assert!(list.len() < MAX_CHUNK_BYTES);
    let extent = pack.add(&list);
    assert_is_refused(pack, 0, extent);
}

#[test]
fn a_tree_that_is_too_deep_is_refused() {
    let mut pack = Forged(LIST, Vec::new());
    let folder = |depth| Entry {
        depth,
        ..ORIGINAL.0[2].clone()
    };
    let entries = Vec::from_iter((0..=MAX_DEPTH as u32 + 2).map(folder));
    let extent = pack.add(&encoded(&entries));
    assert_is_refused(pack, 0, extent);
}
