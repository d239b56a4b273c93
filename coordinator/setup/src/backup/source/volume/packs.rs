//! Reads parts of packs. age authenticates each 64 KiB by itself, so damage costs only those.

use crate::backup::packs::content_path;
use crate::backup::source::Vault;
use crate::backup::storage::Storage;
use age::DecryptError;
use quorate_planner::history::Tree;
use quorate_proto::packs::PackId;
use quorate_proto::sync::lock;
use quorate_proto::v1::Problem;
use quorate_volume::restore::Packs;
use std::collections::BTreeSet;
use std::io::{self, BufRead, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::sync::Mutex;

/// The unit of age's encryption.
const SEGMENT_BYTES: u64 = 64 << 10;
/// The header for a few recipients is smaller.
const HEADER_BYTES: u64 = 8 << 10;

pub struct Decrypted<'a> {
    vault: &'a Vault,
    tree: &'a Tree,
    /// These are missing, or their headers are damaged.
    lost: Mutex<BTreeSet<PackId>>,
}

impl<'a> Decrypted<'a> {
    pub fn new(vault: &'a Vault, tree: &'a Tree) -> Self {
        Decrypted {
            vault,
            tree,
            lost: Mutex::default(),
        }
    }

    fn decrypt(&self, pack: PackId, range: Range<u64>) -> io::Result<Vec<u8>> {
        let length = range.end - range.start;
        // Each segment has a tag, and the first and the last are read whole.
        let ahead = length + length / 1_024 + 3 * SEGMENT_BYTES;
        let file = Remote {
            storage: &self.vault.storage,
            name: content_path(&self.tree.prefix, pack),
            position: 0,
            fetched: (0, Vec::new()),
            next_bytes: if range.start < SEGMENT_BYTES {
                ahead
            } else {
                HEADER_BYTES
            },
            ahead,
        };
        let mut reader = self.vault.decryptor(file).map_err(|error| {
            if let DecryptError::Io(error) = error
                && is_of_location(&error)
            {
                return error;
            }
            lock(&self.lost).insert(pack);
            ErrorKind::InvalidData.into()
        })?;
        // A seek to the very start of a segment would read the file's end too.
        reader.seek(SeekFrom::Start(range.start | 1))?;
        reader.seek(SeekFrom::Start(range.start))?;
        let mut content = vec![0; length as usize];
        reader.read_exact(&mut content)?;
        Ok(content)
    }
}

impl Packs for Decrypted<'_> {
    fn read(&self, pack: PackId, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        if !self.tree.packs.contains(pack) || lock(&self.lost).contains(&pack) {
            return Ok(None);
        }
        match self.decrypt(pack, range) {
            Err(error) if is_of_location(&error) => Err(error),
            decrypted => Ok(decrypted.ok()),
        }
    }
}

/// Such an error says nothing about the pack.
fn is_of_location(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|it| it.is::<Problem>())
}

/// A file at the location, of which only the parts that are read are fetched. A missing file is empty.
struct Remote<'a> {
    storage: &'a Storage,
    name: String,
    position: u64,
    /// With its offset.
    fetched: (u64, Vec<u8>),
    next_bytes: u64,
    ahead: u64,
}

impl BufRead for Remote<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let (start, bytes) = &self.fetched;
        if !(*start..start + bytes.len() as u64).contains(&self.position) {
            let length = std::mem::replace(&mut self.next_bytes, self.ahead);
            let bytes = self
                .storage
                .read_range(&self.name, self.position..self.position + length);
            self.fetched = (
                self.position,
                bytes.map_err(io::Error::other)?.unwrap_or_default(),
            );
        }
        let (start, bytes) = &self.fetched;
        Ok(&bytes[(self.position - start) as usize..])
    }

    fn consume(&mut self, amount: usize) {
        self.position += amount as u64;
    }
}

impl Read for Remote<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

impl Seek for Remote<'_> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
            SeekFrom::End(_) => None,
        };
        self.position = position.ok_or(ErrorKind::Unsupported)?;
        Ok(self.position)
    }
}
