//! The packs at a location, as their files' names and sizes show them. That needs no key.
//!
//! ```text
//! PREFIX ID.age                    <- a pack
//! PREFIX ID-SIZE-DIGEST.index      <- its index; it is written last, and its name describes the pack's file
//! PREFIX ID.damaged                <- the pack's file was found not to have that digest
//! ```

use super::layout::is_digest;
use super::storage::Object;
use quorate_planner::history::Tree;
use quorate_proto::packs::PackId;
use quorate_proto::volumes::is_uid;
use std::collections::BTreeMap;

const UID_CHARACTERS: usize = 36;

pub fn content_path(prefix: &str, id: PackId) -> String {
    format!("{prefix}{id}.age")
}

pub fn index_path(prefix: &str, id: PackId, bytes: u64, digest: &blake3::Hash) -> String {
    format!("{prefix}{id}-{bytes}-{digest}.index")
}

pub fn mark_path(prefix: &str, id: PackId) -> String {
    format!("{prefix}{id}.damaged")
}

/// What an index's name says of its pack.
pub struct Expected {
    pub bytes: u64,
    pub digest: blake3::Hash,
}

/// The files of one pack. Their names are paths.
#[derive(Default)]
pub struct Pack {
    pub content: Option<Object>,
    pub index: Option<(Object, Expected)>,
    pub mark: Option<Object>,
}

impl Pack {
    /// As far as the location's listing shows. A restore needs no index.
    pub fn is_readable(&self) -> bool {
        let has_size = |it: &Object| {
            self.index
                .iter()
                .all(|(_, expected)| expected.bytes == it.bytes)
        };
        self.content.as_ref().is_some_and(has_size) && self.mark.is_none()
    }

    /// The index comes first, because a pack without one is not offered to a node.
    pub fn files(&self) -> impl Iterator<Item = &Object> {
        let index = self.index.iter().map(|(file, _)| file);
        index.chain(&self.content).chain(&self.mark)
    }
}

/// The packs of one site, by their prefixes.
#[derive(Default)]
pub struct Packs(pub BTreeMap<String, BTreeMap<PackId, Pack>>);

impl Packs {
    /// It ignores what quorate would not name so.
    pub fn listed(folder: &str, files: Vec<Object>) -> Self {
        let mut packs = Packs::default();
        for file in files {
            packs.add(folder, file);
        }
        packs
    }

    fn add(&mut self, folder: &str, file: Object) -> Option<()> {
        let (stem, suffix) = file.name.split_once('.')?;
        let (uid, rest) = stem.split_at_checked(UID_CHARACTERS)?;
        let parts = Vec::from_iter(rest.strip_prefix('-')?.split('-'));
        let [recipients, id, described @ ..] = &parts[..] else {
            return None;
        };
        let id = id
            .parse()
            .ok()
            .filter(|_| is_uid(uid) && is_digest(recipients))?;
        let prefix = format!("{folder}{uid}-{recipients}-");
        let file = Object {
            name: format!("{folder}{}", file.name),
            ..file
        };
        match (suffix, described) {
            ("age", []) => self.entry(prefix, id).content = Some(file),
            ("damaged", []) => self.entry(prefix, id).mark = Some(file),
            ("index", [bytes, digest]) => {
                let (bytes, digest) = (bytes.parse().ok()?, digest.parse().ok()?);
                self.entry(prefix, id).index = Some((file, Expected { bytes, digest }));
            }
            _ => {}
        }
        Some(())
    }

    fn entry(&mut self, prefix: String, id: PackId) -> &mut Pack {
        self.0.entry(prefix).or_default().entry(id).or_default()
    }

    pub fn all(&self) -> impl Iterator<Item = (&String, PackId, &Pack)> {
        let claims = self.0.iter();
        claims.flat_map(|(prefix, packs)| packs.iter().map(move |(id, pack)| (prefix, *id, pack)))
    }

    pub fn are_readable(&self, tree: &Tree) -> bool {
        let packs = self.0.get(&tree.prefix);
        packs.is_some_and(|packs| {
            tree.packs
                .iter()
                .all(|id| packs.get(&id).is_some_and(Pack::is_readable))
        })
    }

    pub fn bytes(&self) -> u64 {
        self.all()
            .flat_map(|(.., pack)| pack.files())
            .map(|file| file.bytes)
            .sum()
    }
}
