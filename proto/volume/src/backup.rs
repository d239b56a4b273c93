//! Stores a tree that is being written. Each pass reads only the files that have changed, and sends only the chunks that are new.
//!
//! `walk` finds the changes, and keeps the `listings` of all directories. `content` cuts a file into chunks, which the `store` gathers
//! into packs, each with an `index`. While pods are paused, chunks wait in the `spool`. At the end, `list` stores the list of files, and
//! the `cache` keeps the listings for the next backup. `waste` chooses the packs whose chunks are sent again.

mod cache;
mod content;
#[cfg(test)]
mod fuzz_tests;
mod index;
mod list;
mod listings;
mod spool;
mod store;
mod walk;
mod waste;

pub use index::Key;
pub use spool::{Scratch, Valve};
pub use store::Site;

use crate::failure::{Limit, Result};
use crate::format::twin;
use crate::tree::Folder;
use crate::usage;
use crate::writers::{self, Writers};
use cache::{Cache, Summary};
use content::Cutter;
use index::{Index, Purpose};
use listings::{Known, Listings};
use prost::Message;
use quorate_proto::packs::PackId;
use rayon::{ThreadPool, ThreadPoolBuilder};
use spool::Spool;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use store::Store;
use walk::{Pass, Pause};

/// Each fills a pack of its own.
const MAX_THREADS: usize = 8;
/// A thread that waits for the entries of a directory works on others meanwhile, further down its stack.
const STACK_BYTES: usize = 64 << 20;

/// The threads that the backups of one order share.
pub fn threads() -> Result<ThreadPool> {
    let count = std::thread::available_parallelism().map_or(1, |it| it.get().min(MAX_THREADS));
    let builder = ThreadPoolBuilder::new()
        .num_threads(count)
        .stack_size(STACK_BYTES);
    Ok(builder.build().map_err(std::io::Error::other)?)
}

pub struct Setup<'a> {
    pub source: Folder,
    /// A directory that only this claim's backups use. It may be missing, or have anything in it.
    pub cache: &'a Path,
    pub key: Key,
    /// The packs that the location has, with the most useful first.
    pub offered: Vec<PackId>,
    pub site: &'a dyn Site,
    pub scratch: Scratch<'a>,
    pub threads: &'a ThreadPool,
}

/// A copy that is whole at the location.
#[derive(Debug)]
pub struct Stored {
    /// An encoded [`crate::format::Root`].
    pub root: Vec<u8>,
    pub packs: BTreeSet<PackId>,
    /// The disk space that a restore needs.
    pub bytes: u64,
}

pub struct Backup<'a> {
    source: Folder,
    threads: &'a ThreadPool,
    store: Store<'a>,
    spool: Spool<'a>,
    cutter: Cutter,
    listings: Listings,
    /// The top directory. It is `None` until a pass has ended.
    top: Option<Known>,
}

impl<'a> Backup<'a> {
    pub fn open(setup: Setup<'a>, limit: &Limit) -> Result<Self> {
        let cache = Cache::open(setup.cache, &setup.key, &setup.offered);
        let (summary, listings) = cache.load().unwrap_or_default();
        let mut store = Store::new(
            setup.key,
            setup.site,
            cache,
            setup.threads.current_num_threads(),
        );
        let usable = offer(&mut store, &setup.offered, &summary, limit)?;
        let is_intact = summary.used.keys().all(|it| usable.contains(&PackId(*it)));
        if !summary.is_whole || !is_intact {
            listings.forget_stamps(|chunk| !store.has(chunk))?;
        }
        let bytes = match summary.bytes {
            0 => usage::of(&setup.source, limit)?,
            bytes => bytes,
        };
        Ok(Backup {
            source: setup.source,
            threads: setup.threads,
            store,
            spool: Spool::new(setup.scratch),
            cutter: Cutter::for_volume(bytes, setup.threads.current_num_threads()),
            listings,
            top: None,
        })
    }

    pub fn source(&self) -> &Folder {
        &self.source
    }

    pub fn valve(&self) -> Arc<Valve> {
        Arc::clone(&self.spool.valve)
    }

    /// Sends what has changed since the last pass.
    pub fn pass(&mut self, writers: &Writers, limit: &Limit) -> Result<()> {
        self.discard_clones();
        self.settle(limit)?;
        self.walk(writers, None, limit)
    }

    /// Sets aside what has changed, as fast as it can, and sends nothing. Returns whether the tree has rested meanwhile.
    pub fn capture(&mut self, writers: &Writers, limit: &Limit) -> Result<bool> {
        self.discard_clones();
        let pause = Pause::since(writers::now());
        self.walk(writers, Some(&pause), limit)?;
        Ok(pause.has_held())
    }

    /// The last capture is incomplete afterwards, so a pass or another capture has to follow.
    pub fn discard_clones(&mut self) {
        self.spool.take_clones();
    }

    fn walk(&mut self, writers: &Writers, pause: Option<&Pause>, limit: &Limit) -> Result<()> {
        let pass = self.pass_with(writers, pause, limit);
        let top = self.threads.install(|| pass.top(&self.source))?;
        self.top = Some(top);
        Ok(())
    }

    fn pass_with<'b>(
        &'b self,
        writers: &'b Writers,
        pause: Option<&'b Pause>,
        limit: &'b Limit,
    ) -> Pass<'b> {
        Pass {
            store: &self.store,
            spool: &self.spool,
            cutter: &self.cutter,
            listings: &self.listings,
            device: self.source.status.identity.0,
            writers,
            pause,
            limit,
        }
    }

    /// Sends what [`Self::capture`] has set aside.
    pub fn settle(&mut self, limit: &Limit) -> Result<()> {
        let writers = Writers::observe(|| Ok(Default::default()))?;
        let pass = self.pass_with(&writers, None, limit);
        self.threads.install(|| pass.settle())
    }

    /// Stores the tree as the last pass or capture has found it.
    pub fn finish(&mut self, limit: &Limit) -> Result<Stored> {
        self.settle(limit)?;
        self.store.flush()?;
        let top = self.top.as_ref().ok_or(rustix::io::Errno::NOENT)?;
        let list = list::store(top, &self.listings, &self.store, limit)?;
        self.listings.retain(&list.folders);
        let twins = list.own_packs.iter().copied().map(twin);
        let packs = list.used.keys().copied().chain(twins).collect();
        let summary = Summary {
            is_whole: true,
            bytes: list.bytes,
            used: BTreeMap::from_iter(list.used.iter().map(|(pack, bytes)| (pack.0, *bytes))),
            folders: 0,
        };
        self.store.cache.save(summary, &self.listings);
        Ok(Stored {
            root: list.root.encode_to_vec(),
            packs,
            bytes: list.bytes,
        })
    }

    /// After a failure, remembers what was read. If the whole tree was, returns the packs that the next backup can use.
    pub fn abandon(self) -> Option<BTreeSet<PackId>> {
        let mut packs = BTreeSet::new();
        let listed = self
            .listings
            .each_chunk(|chunk| packs.extend(self.store.pack_of(chunk)));
        self.store.cache.save(Summary::default(), &self.listings);
        (self.top.is_some() && listed.is_ok()).then_some(packs)
    }
}

/// Tells the store of the chunks in the packs that are worth using, and returns those packs.
fn offer(
    store: &mut Store,
    offered: &[PackId],
    summary: &Summary,
    limit: &Limit,
) -> Result<BTreeSet<PackId>> {
    let present = BTreeSet::from_iter(offered.iter().copied());
    let mut usable = BTreeMap::new();
    // Of two packs with the same chunk, the later one counts.
    for pack in offered.iter().rev() {
        limit.check()?;
        let is_whole = |it: &Index| it.purpose == Purpose::Data || present.contains(&twin(*pack));
        if let Some(index) = store.index_of(*pack)?.filter(is_whole) {
            store.learn(*pack, &index);
            usable.insert(*pack, index.pack_bytes());
        }
    }
    let wasteful = waste::wasteful(&usable, &summary.used);
    store.forget(&wasteful);
    Ok(usable
        .into_keys()
        .filter(|it| !wasteful.contains(it))
        .collect())
}
