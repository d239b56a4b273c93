//! A list with an index by name. A round looks up each of thousands of nodes, so linear searches would take quadratic time.

use serde::{Deserialize, Serialize};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

pub trait Keyed {
    /// The names under which the entry is indexed.
    fn names(&self) -> impl Iterator<Item = &str>;

    /// Whether it is one of the few entries that are iterated often, such as control planes and load balancers among nodes.
    fn is_central(&self) -> bool {
        false
    }
}

/// A `Vec` with lookup by name in logarithmic time.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct IndexedVec<T> {
    list: Vec<T>,
    /// Sorted pairs of a name's hash and the entry's position. It is built on first use and dropped on mutation.
    #[serde(skip)]
    index: OnceLock<Vec<(u64, usize)>>,
    /// The positions of the central entries, cached in the same way.
    #[serde(skip)]
    central: OnceLock<Vec<usize>>,
}

impl<T: Keyed> IndexedVec<T> {
    /// The entries with this name, in list order.
    pub fn by_name(&self, name: &str) -> impl Iterator<Item = &T> {
        let hash = hash(name);
        let index = self.index.get_or_init(|| index(&self.list));
        let from = index.partition_point(|(other, _)| *other < hash);
        let same = index[from..].iter().take_while(move |it| it.0 == hash);
        let entries = same.filter_map(|(_, at)| self.list.get(*at));
        entries.filter(move |entry| entry.names().any(|it| it == name))
    }

    pub fn first(&self, name: &str) -> Option<&T> {
        self.by_name(name).next()
    }

    /// The central entries, in list order.
    pub fn central(&self) -> impl Iterator<Item = &T> {
        let places = self.central.get_or_init(|| {
            let central = self
                .list
                .iter()
                .enumerate()
                .filter(|(_, it)| it.is_central());
            central.map(|(at, _)| at).collect()
        });
        places.iter().filter_map(|at| self.list.get(*at))
    }
}

fn index<T: Keyed>(list: &[T]) -> Vec<(u64, usize)> {
    let entries = list.iter().enumerate();
    let mut index: Vec<(u64, usize)> = entries
        .flat_map(|(at, entry)| entry.names().map(move |name| (hash(name), at)))
        .collect();
    index.sort_unstable();
    index.dedup();
    index
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

impl<T> Deref for IndexedVec<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.list
    }
}

impl<T> DerefMut for IndexedVec<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        self.index.take();
        self.central.take();
        &mut self.list
    }
}

impl<T> From<Vec<T>> for IndexedVec<T> {
    fn from(list: Vec<T>) -> Self {
        IndexedVec {
            list,
            index: OnceLock::new(),
            central: OnceLock::new(),
        }
    }
}

impl<T> FromIterator<T> for IndexedVec<T> {
    fn from_iter<I: IntoIterator<Item = T>>(entries: I) -> Self {
        Vec::from_iter(entries).into()
    }
}

impl<T> Default for IndexedVec<T> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<'a, T> IntoIterator for &'a IndexedVec<T> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.list.iter()
    }
}

impl<T: PartialEq> PartialEq for IndexedVec<T> {
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    impl Keyed for (String, String) {
        fn names(&self) -> impl Iterator<Item = &str> {
            [self.0.as_str(), self.1.as_str()].into_iter()
        }
    }

    proptest! {
        #[test]
        fn lookups_match_a_linear_search_after_mutation(
            entries in proptest::collection::vec(("[a-e]", "[a-e]"), 0..20),
            more in ("[a-e]", "[a-e]"),
            name in "[a-e]",
        ) {
            let mut named = IndexedVec::from(entries.clone());
            let mut list = entries;
            for _ in 0..2 {
                let found: Vec<_> = named.by_name(&name).cloned().collect();
                let through = list.iter().filter(|it| it.0 == name || it.1 == name);
                prop_assert_eq!(&found, &through.cloned().collect::<Vec<_>>());
                prop_assert_eq!(named.first(&name), found.first());
                named.push(more.clone());
                list.push(more.clone());
            }
        }
    }
}
