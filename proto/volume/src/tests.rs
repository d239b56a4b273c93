//! Backups into a site in memory, and restores from it.

mod backups;
mod fuzz;
mod restores;

use crate::archive::{self, Target};
use crate::backup::{Backup, Key, Scratch, Setup, Site, Stored, threads};
use crate::failure::{Limit, Result, Spend};
use crate::restore::{Copy, Packs, Sending};
use crate::testing::edits::wait_for_tick;
use crate::testing::model::Model;
use crate::testing::temp_folder;
use crate::tree::{Folder, Selection};
use crate::writers::{self, Writers};
use quorate_proto::packs::PackId;
use quorate_proto::sync::lock;
use rayon::ThreadPool;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::{fs, io};
use tempfile::TempDir;

pub const SECRET: &[u8] = b"secret";
pub const FREE: Spend = &|_| Ok(());

#[derive(Clone, Default)]
pub struct Pack {
    pub content: Vec<u8>,
    pub index: Vec<u8>,
}

#[derive(Default)]
pub struct Memory(pub Mutex<BTreeMap<PackId, Pack>>);

impl Memory {
    fn bytes(&self) -> usize {
        lock(&self.0).values().map(|it| it.content.len()).sum()
    }
}

impl Site for Memory {
    fn index(&self, pack: PackId) -> Result<Vec<u8>> {
        Ok(lock(&self.0)[&pack].index.clone())
    }

    fn send(&self, pack: PackId, content: &[u8], index: Vec<u8>) -> Result<()> {
        let content = content.to_vec();
        let earlier = lock(&self.0).insert(pack, Pack { content, index });
        assert!(earlier.is_none(), "{pack} was sent twice");
        Ok(())
    }
}

impl Packs for Memory {
    fn read(&self, pack: PackId, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        let within = range.start as usize..range.end as usize;
        let packs = lock(&self.0);
        let part = packs.get(&pack).and_then(|it| it.content.get(within));
        Ok(part.map(<[u8]>::to_vec))
    }
}

/// A volume with its node's cache and its site.
pub struct Volume {
    source: TempDir,
    pub cache: TempDir,
    pub site: Memory,
    threads: ThreadPool,
}

impl Volume {
    pub fn new() -> Self {
        Volume {
            source: tempfile::tempdir().unwrap(),
            cache: tempfile::tempdir().unwrap(),
            site: Memory::default(),
            threads: threads().unwrap(),
        }
    }

    pub fn top(&self) -> &Path {
        self.source.path()
    }

    fn at(&self, path: &str) -> PathBuf {
        self.top().join(path)
    }

    pub fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        fs::create_dir_all(self.at(path).parent().unwrap()).unwrap();
        fs::write(self.at(path), content).unwrap();
    }

    pub fn open<'a>(&'a self, spend: Spend<'a>) -> Backup<'a> {
        let offered = lock(&self.site.0).keys().copied().collect();
        let setup = Setup {
            source: Folder::top(self.top()).unwrap(),
            cache: self.cache.path(),
            key: Key::new(SECRET),
            offered,
            site: &self.site,
            scratch: Scratch {
                folder: Folder::top(self.cache.path()).unwrap(),
                spend,
            },
            threads: &self.threads,
        };
        Backup::open(setup, &Limit::default()).unwrap()
    }

    pub fn try_back_up(&self) -> Result<Stored> {
        let (began, limit) = (writers::now(), Limit::default());
        let mut backup = self.open(FREE);
        backup.pass(&Writers::none(), &limit)?;
        assert!(backup.capture(&Writers::none(), &limit)?);
        let stored = backup.finish(&limit);
        if stored.is_err() {
            backup.abandon();
        }
        wait_for_tick(began);
        stored
    }

    pub fn back_up(&self) -> Stored {
        self.try_back_up().unwrap()
    }

    /// Returns the bytes that the site has gained, too.
    fn back_up_counted(&self) -> (Stored, usize) {
        let before = self.site.bytes();
        let stored = self.back_up();
        (stored, self.site.bytes() - before)
    }

    /// It reads only the packs that the copy has named.
    fn archive(&self, stored: &Stored, selection: &Selection, skip_bytes: u64) -> Vec<u8> {
        let mut named = lock(&self.site.0).clone();
        named.retain(|pack, _| stored.packs.contains(pack));
        let copy = Copy {
            packs: &Memory(Mutex::new(named)),
            root: &stored.root,
        };
        let sending = Sending {
            skip_bytes,
            fills_gaps: false,
        };
        let mut out = Vec::new();
        let losses = copy.send(selection, sending, &mut out, &mut |_| {});
        assert!(losses.unwrap().is_empty());
        out
    }

    fn restore(&self, stored: &Stored, selection: Selection) -> TempDir {
        let (place, top) = temp_folder();
        let archive = self.archive(stored, &selection, 0);
        let target = Target {
            selection,
            ..Target::new(&top, FREE)
        };
        assert!(unpack(&archive, &target).unwrap());
        place
    }

    #[track_caller]
    fn assert_restores(&self, stored: &Stored, model: &Model) {
        model.assert_is_in(self.restore(stored, Selection::default()).path());
    }

    #[track_caller]
    pub fn assert_is_current(&self, stored: &Stored) {
        self.assert_restores(stored, &Model::of(self.top()));
    }
}

fn unpack(compressed: &[u8], target: &Target) -> Result<bool> {
    archive::unpack(
        &mut archive::Decompressed::new(std::io::Cursor::new(compressed.to_vec()))?,
        target,
    )
}
