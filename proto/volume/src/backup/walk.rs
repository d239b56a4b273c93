//! One pass over a tree, on all threads. It brings the listings up to date, and reads a file only if its stamp has changed.

use super::content::{Cutter, Reading};
use super::index::ChunkId;
use super::listings::{FolderId, Known, Listings, Piece, UNSETTLED, append};
use super::spool::{Clone, Spool};
use super::store::Store;
use crate::attributes::{Attributes, Subject};
use crate::failure::{Limit, Result};
use crate::format::Entry;
use crate::tree::{Folder, Kind, Status, status_of};
use crate::writers::{self, Writers};
use rayon::prelude::*;
use std::ffi::CStr;
use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};

/// So many entries of a directory are decoded at a time.
const BATCH: usize = 4096;

/// A time in which nothing should write to the tree.
pub struct Pause {
    began: i128,
    is_broken: AtomicBool,
}

impl Pause {
    pub fn since(began: i128) -> Self {
        Pause {
            began,
            is_broken: AtomicBool::new(false),
        }
    }

    /// Whether each file was read as it was when the pause began.
    pub fn has_held(&self) -> bool {
        !self.is_broken.load(Ordering::Relaxed)
    }

    /// A time in the future is from before the clock was set back.
    fn observe(&self, status: &Status) {
        if status.changed > self.began && status.changed <= writers::now() {
            self.is_broken.store(true, Ordering::Relaxed);
        }
    }
}

pub struct Pass<'a> {
    pub store: &'a Store<'a>,
    pub spool: &'a Spool<'a>,
    pub cutter: &'a Cutter,
    pub listings: &'a Listings,
    /// That of the top directory. Its number can change with a reboot.
    pub device: u64,
    pub writers: &'a Writers,
    /// With it, new chunks go to the spool.
    pub pause: Option<&'a Pause>,
    pub limit: &'a Limit,
}

impl Pass<'_> {
    pub fn top(&self, source: &Folder) -> Result<Known> {
        self.folder(c"", &source.again()?)
    }

    /// Moves everything from the spool into packs.
    pub fn settle(&self) -> Result<()> {
        self.spool.drain(|id, content| {
            self.limit.check()?;
            self.store.add(id, content)
        })?;
        for (folder, mut clones) in self.spool.take_clones() {
            self.listings.edit(folder, |known| {
                if let Some(Clone {
                    file,
                    known: cloned,
                }) = clones.remove(&known.entry.name)
                {
                    let pieces = self.pieces(&file, cloned.entry.size, &known.pieces)?;
                    self.spool.check_clones()?;
                    *known = Known { pieces, ..cloned };
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn inode(&self, status: &Status) -> u64 {
        let (device, inode) = status.identity;
        digest([device ^ self.device, inode])
    }

    fn stamp(&self, status: &Status) -> u64 {
        match self.writers.have_left(status) {
            true => digest([
                status.identity.1,
                status.size,
                status.modified as u64,
                status.changed as u64,
            ]),
            false => UNSETTLED,
        }
    }

    fn observe(&self, file: &File) -> Result<()> {
        if let Some(pause) = self.pause {
            pause.observe(&status_of(file)?);
        }
        Ok(())
    }

    fn folder(&self, name: &CStr, folder: &Folder) -> Result<Known> {
        let id = self.inode(&folder.status);
        let before = self.listings.get(id);
        let mut earlier = before.clone().peekable();
        let mut encoded = Vec::new();
        for names in folder.names()?.chunks(BATCH) {
            let mut pairs = Vec::with_capacity(names.len());
            for name in names {
                let mut known = None;
                let is_not_after = |it: &Result<Known>| {
                    !it.as_ref()
                        .is_ok_and(|it| *it.entry.name > *name.to_bytes())
                };
                while let Some(next) = earlier.next_if(is_not_after) {
                    known = Some(next?).filter(|it| it.entry.name == name.to_bytes());
                }
                pairs.push((name, known));
            }
            let children = pairs
                .into_par_iter()
                .map(|(name, known)| self.child(folder, id, name, known));
            for known in children.collect::<Result<Vec<_>>>()?.iter().flatten() {
                append(&mut encoded, known);
            }
        }
        if before.0 != encoded {
            self.listings.set(id, &encoded);
        }
        let attributes = Attributes::read(&Subject::Open(&folder.file), &folder.status)?;
        self.observe(&folder.file)?;
        Ok(Known {
            entry: Entry::new(name.to_bytes(), Kind::Directory, attributes),
            folder: Some(id),
            ..Known::default()
        })
    }

    /// `None` if it is gone or left out.
    fn child(
        &self,
        folder: &Folder,
        id: FolderId,
        name: &CStr,
        earlier: Option<Known>,
    ) -> Result<Option<Known>> {
        self.limit.check()?;
        let Some(status) = folder.status(name)? else {
            return Ok(None);
        };
        let stamp = self.stamp(&status);
        if stamp != UNSETTLED && earlier.as_ref().is_some_and(|it| it.stamp == stamp) {
            return Ok(earlier);
        }
        match status.kind {
            Kind::Directory => folder
                .folder(name)?
                .map(|inner| self.folder(name, &inner))
                .transpose(),
            Kind::File => self.file(folder, id, name, earlier.unwrap_or_default().pieces),
            Kind::Symlink | Kind::Fifo => self.special(folder, name, &status),
        }
    }

    fn known(&self, name: &CStr, subject: &Subject, status: &Status) -> Result<Known> {
        let mut entry = Entry::new(
            name.to_bytes(),
            status.kind,
            Attributes::read(subject, status)?,
        );
        if status.is_linked() {
            entry.link = self.inode(status);
        }
        Ok(Known {
            entry,
            stamp: self.stamp(status),
            ..Known::default()
        })
    }

    fn special(&self, folder: &Folder, name: &CStr, status: &Status) -> Result<Option<Known>> {
        let mut known = self.known(name, &Subject::named(folder, name, status.kind), status)?;
        self.pause.inspect(|pause| pause.observe(status));
        if status.kind == Kind::Symlink {
            let Some(target) = folder.link_target(name)? else {
                return Ok(None);
            };
            known.entry.target = target.into_bytes();
        }
        Ok(Some(known))
    }

    fn file(
        &self,
        folder: &Folder,
        id: FolderId,
        name: &CStr,
        earlier: Vec<Piece>,
    ) -> Result<Option<Known>> {
        let Some((file, status)) = folder.read(name)? else {
            return Ok(None);
        };
        let mut known = self.known(name, &Subject::Open(&file), &status)?;
        known.entry.size = status.size;
        match self
            .pause
            .and_then(|_| self.spool.clone_of(folder, &file, status.size))
        {
            Some(file) => {
                self.spool.add_clone(
                    id,
                    Clone {
                        file,
                        known: known.clone(),
                    },
                );
                (known.stamp, known.pieces) = (UNSETTLED, earlier);
            }
            None => known.pieces = self.pieces(&file, status.size, &earlier)?,
        }
        self.observe(&file)?;
        Ok(Some(known))
    }

    fn pieces(&self, file: &File, size: u64, earlier: &[Piece]) -> Result<Vec<Piece>> {
        let reading = Reading {
            cutter: self.cutter,
            key: &self.store.key,
            limit: self.limit,
            keep: &|id, content| self.keep(id, content),
            file,
            earlier,
        };
        reading.pieces(size)
    }

    fn keep(&self, id: ChunkId, content: &[u8]) -> Result<()> {
        match self.pause {
            Some(_) if !self.store.has(id) => {
                self.spool.add(id, content, || self.store.reserve(id))
            }
            None if self.store.reserve(id) => self.store.add(id, content),
            Some(_) | None => Ok(()),
        }
    }
}

/// It is never 0.
fn digest<const N: usize>(numbers: [u64; N]) -> u64 {
    let hash = blake3::hash(numbers.map(u64::to_le_bytes).as_flattened());
    let (words, _) = hash.as_bytes().as_chunks();
    u64::from_le_bytes(words[0]).max(1)
}
