//! The packs of one claim during its backup: those that its node may use, and those that it adds. What the node says is checked.

use super::files::Files;
use super::packs::{Pack, content_path, index_path};
use super::storage::Fill;
use quorate_planner::history::Tree;
use quorate_proto::packs::{PackId, PackIds};
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use quorate_volume::format::MAX_PACK_BYTES;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Mutex;

/// Encryption adds less than this to a pack.
pub(super) const MAX_FILE_BYTES: u64 = 2 * MAX_PACK_BYTES as u64;
const MAX_ROOT_BYTES: usize = 256;
/// The packs that only older copies use are offered until their indexes have so many bytes, because the node keeps those in memory.
const OLDER_INDEX_BYTES: u64 = 16 << 20;

/// Which of the packs that no point has are still of use, by the prefixes of the claims whose backups have ended.
pub(super) type Verdicts = Mutex<BTreeMap<String, PackIds>>;

pub struct Shelf<'a> {
    pub(super) files: &'a dyn Files,
    pub(super) prefix: String,
    pub(super) present: Option<&'a BTreeMap<PackId, Pack>>,
    /// The claim's copies, newest first.
    pub(super) trees: Vec<&'a Tree>,
    pub(super) verdicts: &'a Verdicts,
    pub(super) added: Mutex<Added>,
}

#[derive(Default)]
pub(super) struct Added {
    begun: BTreeSet<PackId>,
    stored: BTreeSet<PackId>,
    bytes: u64,
}

impl Shelf<'_> {
    /// The key that the node gets. `secret` is the site's.
    pub fn key(&self, secret: &[u8]) -> Vec<u8> {
        let material = [secret, self.prefix.as_bytes()].concat();
        blake3::derive_key("quorate backup 1 claim", &material).to_vec()
    }

    fn sound(&self, id: PackId) -> Option<&Pack> {
        self.present?
            .get(&id)
            .filter(|pack| pack.is_readable() && pack.index.is_some())
    }

    /// The packs of the newest copy, then those of an interrupted backup, and then some of older copies.
    pub fn offer(&self) -> Vec<PackId> {
        let ids = self.present.into_iter().flat_map(BTreeMap::keys).copied();
        let with_age = |id| {
            let (index, _) = self.sound(id)?.index.as_ref()?;
            let age = self.trees.iter().position(|tree| tree.packs.contains(id));
            Some((age.map_or(1, |age| 2 * age), id, index.bytes))
        };
        let mut packs = Vec::from_iter(ids.filter_map(with_age));
        packs.sort_unstable();
        let mut older_bytes = 0;
        packs.retain(|(age, _, bytes)| {
            older_bytes += if *age > 1 { *bytes } else { 0 };
            older_bytes <= OLDER_INDEX_BYTES
        });
        packs.into_iter().map(|(_, id, _)| id).collect()
    }

    /// It is empty if there is no such pack.
    pub fn index(&self, id: PackId) -> Result<Vec<u8>, Problem> {
        let Some((file, _)) = self.sound(id).and_then(|pack| pack.index.as_ref()) else {
            return Ok(Vec::new());
        };
        let limit = quorate_proto::limits::MAX_MESSAGE_BYTES as u64 / 2;
        Ok(self
            .files
            .read_range(&file.name, 0..limit)?
            .unwrap_or_default())
    }

    /// `fill` writes the encrypted pack. Returns the bytes that the location has gained.
    pub fn store(&self, id: PackId, fill: Fill<'_>, index: &[u8]) -> Result<u64, Problem> {
        let exists = self.present.is_some_and(|it| it.contains_key(&id));
        if exists || !lock(&self.added).begun.insert(id) {
            return Err(Problem::internal("the node has sent a pack that exists"));
        }
        let mut hasher = blake3::Hasher::new();
        (self.files).write(&content_path(&self.prefix, id), &mut |to| {
            fill(&mut Hashed {
                to,
                hasher: hasher.reset(),
            })
        })?;
        let name = index_path(&self.prefix, id, hasher.count(), &hasher.finalize());
        self.files.write(&name, &mut |to| to.write_all(index))?;
        let bytes = hasher.count() + index.len() as u64;
        let mut added = lock(&self.added);
        added.stored.insert(id);
        added.bytes += bytes;
        Ok(bytes)
    }

    pub fn added_bytes(&self) -> u64 {
        lock(&self.added).bytes
    }

    /// Describes the new copy, if the location has all of its packs.
    pub fn finish(&self, root: &[u8], packs: PackIds) -> Result<Tree, Problem> {
        let is_there = |id| self.sound(id).is_some() || lock(&self.added).stored.contains(&id);
        if root.len() > MAX_ROOT_BYTES
            || packs.iter().next().is_none()
            || !packs.iter().all(is_there)
        {
            return Err(Problem::internal(
                "the node has named a pack that the location lacks",
            ));
        }
        self.keep_only(PackIds::default());
        Ok(Tree {
            prefix: self.prefix.clone(),
            root: hex::encode(root),
            packs,
            is_damaged: false,
        })
    }

    /// Lets the site delete the claim's other packs, unless a copy needs them. Without this, all stay for the next attempt.
    pub fn keep_only(&self, packs: PackIds) {
        lock(self.verdicts).insert(self.prefix.clone(), packs);
    }
}

struct Hashed<'a> {
    to: &'a mut dyn Write,
    hasher: &'a mut blake3::Hasher,
}

impl Write for Hashed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.hasher.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}
