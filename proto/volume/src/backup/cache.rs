//! What a node remembers of a claim between two backups: the listings, and the index of each pack.
//!
//! It is only a hint. What cannot be read is read from the volume or the location again, so no error here fails a backup.

use super::index::Key;
use super::listings::Listings;
use prost::Message;
use quorate_proto::packs::PackId;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const LISTINGS: &str = "listings";
const PART: &str = "listings.part";
const BUFFER_BYTES: usize = 256 << 10;

/// What the listings belong to.
#[derive(Clone, PartialEq, Message)]
pub struct Summary {
    /// They are those of a finished copy, so all their chunks are in the `used` packs.
    #[prost(bool, tag = "1")]
    pub is_whole: bool,
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// The bytes of each pack that the copy needs.
    #[prost(btree_map = "fixed64, uint64", tag = "3")]
    pub used: BTreeMap<u64, u64>,
    #[prost(uint64, tag = "4")]
    pub folders: u64,
}

pub struct Cache {
    folder: PathBuf,
    key: [u8; 32],
}

impl Cache {
    /// Deletes the indexes of the packs that are not offered.
    pub fn open(folder: &Path, key: &Key, offered: &[PackId]) -> Cache {
        note(DirBuilder::new().recursive(true).mode(0o700).create(folder));
        let offered = BTreeSet::from_iter(offered);
        for file in fs::read_dir(folder).into_iter().flatten().flatten() {
            let pack = file.file_name().to_string_lossy().parse::<PackId>();
            if pack.is_ok_and(|pack| !offered.contains(&pack)) {
                note(fs::remove_file(file.path()));
            }
        }
        Cache {
            folder: folder.to_owned(),
            key: key.of_cache,
        }
    }

    /// It is empty if the cache lacks it.
    pub fn index(&self, pack: PackId) -> Vec<u8> {
        fs::read(self.folder.join(pack.to_string())).unwrap_or_default()
    }

    pub fn keep_index(&self, pack: PackId, sealed: &[u8]) {
        note(fs::write(self.folder.join(pack.to_string()), sealed));
    }

    /// The file is a sequence of records: an ID, a length, the content and a keyed hash of them. The first is the summary.
    pub fn load(&self) -> Option<(Summary, Listings)> {
        let file = File::open(self.folder.join(LISTINGS)).ok()?;
        let mut input = BufReader::with_capacity(BUFFER_BYTES, file);
        let summary = Summary::decode(&self.read_record(&mut input)?.1[..]).ok()?;
        let listings = Listings::default();
        for _ in 0..summary.folders {
            let (folder, encoded) = self.read_record(&mut input)?;
            listings.set(folder, &encoded);
        }
        Some((summary, listings))
    }

    fn read_record(&self, input: &mut impl Read) -> Option<(u64, Vec<u8>)> {
        let id = u64::from_le_bytes(read_array(input)?);
        let length = u64::from_le_bytes(read_array(input)?);
        let mut content = Vec::new();
        input.take(length).read_to_end(&mut content).ok()?;
        (self.hash(id, &content) == read_array(input)?).then_some((id, content))
    }

    pub fn save(&self, summary: Summary, listings: &Listings) {
        let part = self.folder.join(PART);
        let saved = self.write(&part, summary, listings);
        note(saved.and_then(|()| fs::rename(&part, self.folder.join(LISTINGS))));
        // After the rename, there is no such file.
        let _ = fs::remove_file(part);
    }

    fn write(&self, path: &Path, mut summary: Summary, listings: &Listings) -> io::Result<()> {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, File::create(path)?);
        let mut write_record = |id: u64, content: &[u8]| {
            let length = content.len() as u64;
            let parts = [
                &id.to_le_bytes(),
                &length.to_le_bytes(),
                content,
                &self.hash(id, content),
            ];
            parts.into_iter().try_for_each(|part| out.write_all(part))
        };
        let folders = listings.folders();
        summary.folders = folders.len() as u64;
        write_record(0, &summary.encode_to_vec())?;
        for folder in folders {
            write_record(folder, &listings.get(folder).0)?;
        }
        out.flush()
    }

    fn hash(&self, id: u64, content: &[u8]) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_keyed(&self.key);
        hasher
            .update(content)
            .update(&id.to_le_bytes())
            .finalize()
            .into()
    }
}

fn read_array<const N: usize>(input: &mut impl Read) -> Option<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).ok().map(|()| bytes)
}

fn note(result: io::Result<()>) {
    if let Err(error) = result {
        tracing::warn!(%error, "cannot write the cache of a backup");
    }
}
