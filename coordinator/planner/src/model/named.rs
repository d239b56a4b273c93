//! Lists whose entries are asked for by name. A round asks for every node of thousands, and going through the list for each of them
//! would take a time that grows with the square of their number.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;

pub trait Has {
    /// Whom it is about: under each of these it is found.
    fn names(&self) -> impl Iterator<Item = &str>;

    /// Whether it is one of the few that all others have to do with, as members and load balancers are among nodes.
    fn is_central(&self) -> bool {
        false
    }
}

/// As a `Vec`, and found by name in the time of some comparisons.
#[derive(Clone, Debug)]
pub struct Named<T> {
    list: Vec<T>,
    /// Hash of a name and place of the entry, sorted. Made when first asked for, and anew after a change.
    index: OnceLock<Vec<(u64, usize)>>,
    /// Places of the central entries, likewise.
    central: OnceLock<Vec<usize>>,
}

impl<T: Has> Named<T> {
    /// Those of this name, in the order of the list.
    pub fn of(&self, name: &str) -> impl Iterator<Item = &T> {
        let hash = hash(name);
        let index = self.index.get_or_init(|| index(&self.list));
        let from = index.partition_point(|(other, _)| *other < hash);
        let same = index[from..].iter().take_while(move |it| it.0 == hash);
        let entries = same.filter_map(|(_, at)| self.list.get(*at));
        entries.filter(move |entry| entry.names().any(|it| it == name))
    }

    pub fn first(&self, name: &str) -> Option<&T> {
        self.of(name).next()
    }

    /// In the order of the list, without going through it.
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

fn index<T: Has>(list: &[T]) -> Vec<(u64, usize)> {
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

impl<T> Deref for Named<T> {
    type Target = Vec<T>;

    fn deref(&self) -> &Vec<T> {
        &self.list
    }
}

impl<T> DerefMut for Named<T> {
    fn deref_mut(&mut self) -> &mut Vec<T> {
        self.index.take();
        self.central.take();
        &mut self.list
    }
}

impl<T> From<Vec<T>> for Named<T> {
    fn from(list: Vec<T>) -> Self {
        Named {
            list,
            index: OnceLock::new(),
            central: OnceLock::new(),
        }
    }
}

impl<T> FromIterator<T> for Named<T> {
    fn from_iter<I: IntoIterator<Item = T>>(entries: I) -> Self {
        Vec::from_iter(entries).into()
    }
}

impl<T> Default for Named<T> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<'a, T> IntoIterator for &'a Named<T> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.list.iter()
    }
}

impl<T: PartialEq> PartialEq for Named<T> {
    fn eq(&self, other: &Self) -> bool {
        self.list == other.list
    }
}

impl<T: Serialize> Serialize for Named<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.list.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Named<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    impl Has for (String, String) {
        fn names(&self) -> impl Iterator<Item = &str> {
            [self.0.as_str(), self.1.as_str()].into_iter()
        }
    }

    proptest! {
        /// Against going through the list, also after it was changed.
        #[test]
        fn finds_what_going_through_finds(
            entries in proptest::collection::vec(("[a-e]", "[a-e]"), 0..20),
            more in ("[a-e]", "[a-e]"),
            name in "[a-e]",
        ) {
            let mut named = Named::from(entries.clone());
            let mut list = entries;
            for _ in 0..2 {
                let found: Vec<_> = named.of(&name).cloned().collect();
                let through = list.iter().filter(|it| it.0 == name || it.1 == name);
                prop_assert_eq!(&found, &through.cloned().collect::<Vec<_>>());
                prop_assert_eq!(named.first(&name), found.first());
                named.push(more.clone());
                list.push(more.clone());
            }
        }
    }
}
