//! A location whose entries, names and encrypted packs have been changed.

use super::*;
use crate::fuzz::{config, damaged};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use quorate_volume::testing::peak_bytes;
use serde_json::{Value, json};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;

const MAX_MEMORY_BYTES: u64 = 512 << 20;

struct Original {
    location: Saved,
    key: Key,
    models: Vec<Model>,
}

static ORIGINAL: LazyLock<Original> = LazyLock::new(|| {
    let world = World::new(3);
    for count in [12, 4] {
        world.edit(count);
        world.back_up(&mut started());
    }
    Original {
        location: Saved::of(world.location.path()),
        models: world.models.take().into_values().collect(),
        key: world.key,
    }
});

#[derive(Clone, Debug)]
enum Change {
    Delete,
    /// It gets the content of another file.
    Replace(Index),
    Truncate(Index),
    Overwrite(Index, Vec<u8>),
    /// The same, within the first bytes.
    OverwriteHeader(usize, Vec<u8>),
    /// The bytes replace one of its name, or are added at the end.
    Rename(Index, Vec<u8>),
    /// One value of an entry is replaced.
    SetValue(Index, Value),
}

fn values() -> impl Strategy<Value = Value> {
    let all = "0000000000000000-ffffffffffffffff";
    let chosen = vec![
        json!(null),
        json!(true),
        json!(0),
        json!(-1),
        json!(i64::MIN),
        json!(i64::MAX),
        json!(u64::MAX),
        json!(""),
        json!("../.."),
        json!(SITE),
        json!(UID),
        json!(all),
        json!([all]),
        json!([]),
        json!({}),
        json!({"archive": "prod/x.tar.age"}),
    ];
    prop_oneof![
        6 => select(chosen),
        1 => any::<u64>().prop_map(Value::from),
        1 => "[0-9a-f]{0,60}".prop_map(Value::from),
        1 => crate::fuzz::text().prop_map(Value::from),
    ]
}

fn changes() -> impl Strategy<Value = Vec<(Index, Change)>> {
    let at = any::<Index>;
    let bytes = || damaged(vec![b"0".to_vec(), b"-".to_vec(), vec![0xff; 4]]);
    let name = select(&["", "0", "f", "-", ".", "é", "99999999999999999999"][..]);
    let change = prop_oneof![
        1 => Just(Change::Delete),
        1 => at().prop_map(Change::Replace),
        1 => at().prop_map(Change::Truncate),
        2 => (at(), bytes()).prop_map(|(at, bytes)| Change::Overwrite(at, bytes)),
        1 => (0..300_usize, bytes()).prop_map(|(at, bytes)| Change::OverwriteHeader(at, bytes)),
        2 => (at(), name).prop_map(|(at, name)| Change::Rename(at, name.into())),
        8 => (at(), values()).prop_map(|(at, value)| Change::SetValue(at, value)),
    ];
    prop::collection::vec((at(), change), 1..4)
}

fn overwrite(bytes: &mut Vec<u8>, start: usize, length: usize, new: Vec<u8>) {
    let [start, end] = [start, start + length].map(|it| it.min(bytes.len()));
    bytes.splice(start..end, new);
}

/// The JSON pointers of all that is in a value.
fn pointers(value: &Value, own: String) -> Vec<String> {
    let fields = value.as_object().into_iter().flatten();
    let fields = fields.map(|(name, it)| pointers(it, format!("{own}/{name}")));
    let items = value.as_array().into_iter().flatten().enumerate();
    let items = items.map(|(number, it)| pointers(it, format!("{own}/{number}")));
    let mut all = Vec::from_iter(fields.chain(items).flatten());
    all.push(own);
    all
}

fn with_value(entry: &[u8], at: Index, value: Value) -> Option<Vec<u8>> {
    let mut entry = serde_json::from_slice(entry).ok()?;
    let all = pointers(&entry, String::new());
    *entry.pointer_mut(at.get(&all))? = value;
    serde_json::to_vec(&entry).ok()
}

fn is_entry(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "json")
}

fn apply(Saved(files): &mut Saved, file: Index, change: Change) -> Option<()> {
    let mut paths = Vec::from_iter(files.keys().cloned());
    paths.retain(|path| is_entry(path) || !matches!(change, Change::SetValue(..)));
    let path = paths.get(file.index(paths.len().max(1)))?;
    let content = files.get_mut(path)?;
    let end = content.len() + 1;
    match change {
        Change::Delete => drop(files.remove(path)),
        Change::Replace(other) => *files.get_mut(path)? = files[other.get(&paths)].clone(),
        Change::Truncate(at) => content.truncate(at.index(end)),
        Change::Overwrite(at, bytes) => overwrite(content, at.index(end), bytes.len(), bytes),
        Change::OverwriteHeader(at, bytes) => overwrite(content, at, bytes.len(), bytes),
        Change::Rename(at, bytes) => {
            let mut name = path.file_name()?.as_bytes().to_vec();
            let start = at.index(name.len() + 1);
            overwrite(&mut name, start, 1, bytes);
            let content = files.remove(path)?;
            files.insert(path.with_file_name(OsStr::from_bytes(&name)), content);
        }
        Change::SetValue(at, value) => *content = with_value(content, at, value)?,
    }
    Some(())
}

/// A restore that reports nothing has the files of a real copy.
fn read_all(world: &World) {
    let catalog = Catalog::read(&world.storage(), None).unwrap();
    for (_, data) in catalog.history.points().iter().flat_map(Point::data) {
        let listed = world.vault().list_files(data, b"", &mut |_| Ok(()));
        if let Ok((into, losses)) = world.extract(data) {
            assert_eq!(listed, Ok(()));
            assert!(!losses.is_empty() || ORIGINAL.models.contains(&Model::below(into.path())));
        }
    }
}

fn read_and_continue(location: &Saved, waited_hours: u64) {
    let mut world = World::new(0);
    world.key.recipient.clone_from(&ORIGINAL.key.recipient);
    world.key.file.clone_from(&ORIGINAL.key.file);
    world.facts.is_thinned = true;
    location.put_into(world.location.path());
    read_all(&world);

    world.wait(1_000 + waited_hours * HOUR_MS);
    world.write("new", "content");
    world.assert_restores(&world.back_up(&mut started()));
}

#[test]
fn any_number_in_an_entry_may_be_the_largest() {
    let mut files = ORIGINAL.location.0.iter().rev();
    let (path, text) = files.find(|(path, _)| is_entry(path)).unwrap();
    let entry: Value = serde_json::from_slice(text).unwrap();
    let mut numbers = pointers(&entry, String::new());
    numbers.retain(|it| entry.pointer(it).is_some_and(Value::is_number));
    assert!(numbers.len() > 10);
    for pointer in numbers {
        println!("{pointer}");
        let (mut entry, mut location) = (entry.clone(), ORIGINAL.location.clone());
        *entry.pointer_mut(&pointer).unwrap() = u64::MAX.into();
        (location.0).insert(path.clone(), entry.to_string().into_bytes());
        read_and_continue(&location, 3);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { timeout: 60_000, ..config() })]

    #[test]
    fn fuzz_a_location(changes in changes(), waited_hours in 0..6_u64) {
        let mut location = ORIGINAL.location.clone();
        for (file, change) in changes {
            apply(&mut location, file, change);
        }
        read_and_continue(&location, waited_hours);
        prop_assert!(peak_bytes() < MAX_MEMORY_BYTES);
    }
}
