mod conflicts;
mod damage;
mod durability;
mod fuzz;
mod kill;

use super::*;
use tempfile::TempDir;

fn put(key: &str, value: u64) -> Transaction {
    Transaction::new().put(Key::node(key), &value)
}

fn set(store: &Store, key: &str, value: u64) -> Revision {
    store.commit_blocking(put(key, value)).unwrap()
}

fn all(store: &Store) -> Vec<(String, u64)> {
    store.scan(&Prefix::all(Kind::Node)).unwrap()
}

fn open(folder: &Path) -> Store {
    Store::open(folder).unwrap()
}

/// The directory of a closed store with ten records in ten commits, and those records.
fn filled() -> (TempDir, Vec<(String, u64)>) {
    let folder = tempfile::tempdir().unwrap();
    let store = open(folder.path());
    for at in 0..10 {
        set(&store, &format!("n{at}"), at);
    }
    (folder, all(&store))
}
