//! The IDs of the packs in which a backup stores a volume.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

const DIGITS: usize = 16;

/// A backup numbers its packs from a random start, so the IDs of a copy form few ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PackId(pub u64);

impl fmt::Display for PackId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0DIGITS$x}", self.0)
    }
}

impl FromStr for PackId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let id = u64::from_str_radix(text, 16).ok().map(PackId);
        id.filter(|id| id.to_string() == text)
            .ok_or_else(|| format!("{text:.32?} is not the ID of a pack"))
    }
}

/// It is stored as a list of ranges, each `FIRST-LAST`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub struct PackIds(Vec<RangeInclusive<u64>>);

impl PackIds {
    pub fn contains(&self, id: PackId) -> bool {
        let at = self.0.partition_point(|range| *range.end() < id.0);
        self.0.get(at).is_some_and(|range| range.contains(&id.0))
    }

    /// A record from a location may name any number of packs, so the caller must not collect them.
    pub fn iter(&self) -> impl Iterator<Item = PackId> + '_ {
        self.0.iter().cloned().flatten().map(PackId)
    }
}

impl FromIterator<PackId> for PackIds {
    fn from_iter<I: IntoIterator<Item = PackId>>(ids: I) -> Self {
        let mut ranges = Vec::<RangeInclusive<u64>>::new();
        for PackId(id) in std::collections::BTreeSet::from_iter(ids) {
            match ranges.last_mut() {
                Some(last) if *last.end() + 1 == id => *last = *last.start()..=id,
                Some(_) | None => ranges.push(id..=id),
            }
        }
        PackIds(ranges)
    }
}

impl From<PackIds> for Vec<String> {
    fn from(ids: PackIds) -> Self {
        let text =
            |it: RangeInclusive<u64>| format!("{}-{}", PackId(*it.start()), PackId(*it.end()));
        ids.0.into_iter().map(text).collect()
    }
}

impl TryFrom<Vec<String>> for PackIds {
    type Error = String;

    fn try_from(texts: Vec<String>) -> Result<Self, String> {
        let mut ranges = Vec::<RangeInclusive<u64>>::new();
        for text in &texts {
            let (first, last) = text.split_once('-').ok_or("a range of packs has no end")?;
            let (PackId(first), PackId(last)) = (first.parse()?, last.parse()?);
            if first > last || ranges.last().is_some_and(|it| *it.end() >= first) {
                return Err("the ranges of packs are not in order".to_owned());
            }
            ranges.push(first..=last);
        }
        Ok(PackIds(ranges))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_stored_as_ranges() {
        let ids = PackIds::from_iter([9, 2, 1, 3, u64::MAX].map(PackId));
        let texts = Vec::<String>::from(ids.clone());
        assert_eq!(texts.len(), 3);
        assert_eq!(texts[0], "0000000000000001-0000000000000003");
        assert_eq!(PackIds::try_from(texts.clone()), Ok(ids.clone()));
        let found = Vec::from_iter((0..11).filter(|it| ids.contains(PackId(*it))));
        assert_eq!(found, [1, 2, 3, 9]);
        assert!(PackIds::try_from(Vec::from_iter(texts.into_iter().rev())).is_err());
    }
}
