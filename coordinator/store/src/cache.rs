//! A cache of decoded records. Each revision of a record is decoded only once.

use super::{Kind, Prefix, Revision, Store, StoreError, decode};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct RecordCache<T> {
    kind: Kind,
    prefix: Prefix,
    /// The value of [`Store::changes`] at the last read.
    changes: Option<u64>,
    revisions: BTreeMap<String, Revision>,
    /// Values that the cache's owner wrote itself, which need no decoding.
    known: BTreeMap<String, (Revision, Arc<T>)>,
    values: Arc<BTreeMap<String, Arc<T>>>,
}

impl<T: DeserializeOwned> RecordCache<T> {
    /// Caches the records of a kind under the given key parts.
    pub fn new(kind: Kind, parts: &[&str]) -> Self {
        RecordCache {
            kind,
            prefix: Prefix::under(kind, parts),
            changes: None,
            revisions: BTreeMap::new(),
            known: BTreeMap::new(),
            values: Arc::default(),
        }
    }

    /// Adds a value that was just written, by its key suffix.
    pub fn insert_written(&mut self, rest: String, revision: Revision, value: Arc<T>) {
        self.known.insert(rest, (revision, value));
    }

    /// Returns the same records as [`Store::scan`].
    pub fn read(&mut self, store: &Store) -> Result<Arc<BTreeMap<String, Arc<T>>>, StoreError> {
        // Read the counter first, so that a concurrent write causes another scan next time.
        let changes = store.changes(self.kind);
        if self.changes == Some(changes) {
            return Ok(Arc::clone(&self.values));
        }
        let found = store
            .shared
            .records(|records| records.below(self.prefix.as_str()));
        let mut known = std::mem::take(&mut self.known);
        let mut revisions = BTreeMap::new();
        let mut values = BTreeMap::new();
        for (key, record) in found {
            let rest = self.prefix.rest(&key);
            let same = self.revisions.get(&rest) == Some(&record.revision);
            let held = self.values.get(&rest).filter(|_| same).cloned();
            let known = known.remove(&rest).filter(|it| it.0 == record.revision);
            let value = match held.or(known.map(|it| it.1)) {
                Some(value) => value,
                None => Arc::new(decode(&key, &record)?.value),
            };
            revisions.insert(rest.clone(), record.revision);
            values.insert(rest, value);
        }
        self.revisions = revisions;
        self.values = Arc::new(values);
        self.changes = Some(changes);
        Ok(Arc::clone(&self.values))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Key, Kind, Transaction};

    #[tokio::test]
    async fn the_cache_follows_the_store() {
        let store = Store::in_memory();
        let mut held = RecordCache::<u32>::new(Kind::Finding, &["a"]);
        let put = |node: &str, value: u32| Transaction::new().put(Key::finding("a", node), &value);
        let values = |held: &mut RecordCache<u32>| -> Vec<(String, u32)> {
            let seen = held.read(&store).unwrap();
            seen.iter()
                .map(|(key, value)| (key.clone(), **value))
                .collect()
        };
        assert_eq!(values(&mut held), []);
        let none = store.changes(Kind::Finding);
        store.commit(put("x", 1)).await.unwrap();
        store.commit(put("y", 2)).await.unwrap();
        assert_eq!(
            values(&mut held),
            [("x".to_owned(), 1), ("y".to_owned(), 2)]
        );
        let kept = Arc::clone(&held.read(&store).unwrap()["y"]);
        store.commit(put("x", 3)).await.unwrap();
        let seen = held.read(&store).unwrap();
        assert_eq!(*seen["x"], 3);
        assert!(
            Arc::ptr_eq(&kept, &seen["y"]),
            "an unchanged record was decoded again"
        );
        let again = held.read(&store).unwrap();
        assert!(
            Arc::ptr_eq(&seen, &again),
            "an unchanged store was scanned again"
        );
        let gone = Transaction::new().delete(Key::finding("a", "x"));
        store.commit(gone).await.unwrap();
        assert_eq!(values(&mut held), [("y".to_owned(), 2)]);
        let mine = Arc::new(5);
        let revision = store.commit(put("z", 5)).await.unwrap();
        held.insert_written("z".to_owned(), revision, Arc::clone(&mine));
        let seen = held.read(&store).unwrap();
        assert!(Arc::ptr_eq(&mine, &seen["z"]), "a known value was decoded");
        held.insert_written("z".to_owned(), revision, Arc::new(6));
        store.commit(put("z", 7)).await.unwrap();
        assert_eq!(*held.read(&store).unwrap()["z"], 7, "the stored value wins");
        assert_eq!(store.changes(Kind::Finding), none + 6);
        assert_eq!(store.changes(Kind::Cluster), 0);
    }
}
