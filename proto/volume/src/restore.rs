//! Reads a copy from its packs. Whoever can write to the location can make a pack, so nothing in one is trusted.
//!
//! `chunks` fetches many chunks at a time, `entries` reads the list of files, and `steps` turns those into the parts of an archive.

mod chunks;
mod entries;
mod steps;

pub use chunks::Packs;

use crate::archive::{File, LEVEL};
use crate::failure::Result;
use crate::format::Extent;
use crate::tree::Selection;
use bytes::Bytes;
use chunks::Fetcher;
use entries::Entries;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use steps::{Planner, Step};
use zstd::bulk::Compressor;

const MAX_NAMED: usize = 1_000;
static ZEROS: [u8; 1 << 20] = [0; 1 << 20];

#[derive(Clone, Copy, Debug, Default)]
pub struct Sending {
    /// So many of the first bytes of the files' contents are left out, because the receiver has them.
    pub skip_bytes: u64,
    /// Lost content becomes zeros. Otherwise the archive breaks off at the first loss.
    pub fills_gaps: bool,
}

/// The files that have lost some of their content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// The paths of the first thousand.
    pub files: Vec<String>,
    pub count: u64,
}

impl Losses {
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }
}

/// Gets the bytes that have been done since its last call.
pub type Progress<'a> = &'a mut dyn FnMut(u64);

/// One copy of a volume.
pub struct Copy<'a> {
    pub packs: &'a dyn Packs,
    /// An encoded [`crate::format::Root`].
    pub root: &'a [u8],
}

impl Copy<'_> {
    pub fn list(
        &self,
        selection: &Selection,
        each: &mut dyn FnMut(File) -> io::Result<()>,
    ) -> Result<()> {
        let fetcher = Fetcher::new(self.packs)?;
        let mut entries = Entries::open(&fetcher, self.root)?;
        while let Some((path, entry)) = entries.next()? {
            if selection.has(path) {
                each(File::new(
                    path,
                    entry.kind(),
                    entry.size,
                    &entry.attributes(),
                    entry.target,
                ))?;
            }
        }
        Ok(())
    }

    /// Writes a compressed archive. A chunk goes into it as the frame that it is, so only the receiver decompresses it.
    pub fn send(
        &self,
        selection: &Selection,
        sending: Sending,
        out: &mut dyn Write,
        progress: Progress,
    ) -> Result<Losses> {
        let fetcher = &Fetcher::new(self.packs)?;
        let mut sender = Sender {
            out,
            compressor: Compressor::new(LEVEL)?,
            fills_gaps: sending.fills_gaps,
            losses: Losses::default(),
            last_lost: None,
        };
        // The next batch is fetched while this one is written.
        let (fetched, batches) = sync_channel(0);
        std::thread::scope(|scope| {
            let fetching = scope.spawn(move || {
                let mut pass_on = |steps: Vec<Step>| {
                    let frames =
                        fetcher.frames(&Vec::from_iter(steps.iter().filter_map(Step::extent)))?;
                    Ok(fetched
                        .send((steps, frames))
                        .map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?)
                };
                let entries = Entries::open(fetcher, self.root)?;
                Planner::new(sending.skip_bytes, &mut pass_on).all(entries, selection)
            });
            let sent = batches
                .into_iter()
                .try_for_each(|(steps, frames)| sender.batch(steps, frames, progress));
            sent.and(
                fetching
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            )
        })?;
        sender.out.flush()?;
        Ok(sender.losses)
    }
}

struct Sender<'a> {
    out: &'a mut dyn Write,
    compressor: Compressor<'static>,
    fills_gaps: bool,
    losses: Losses,
    last_lost: Option<Arc<[u8]>>,
}

impl Sender<'_> {
    fn batch(
        &mut self,
        steps: Vec<Step>,
        frames: Vec<Option<Bytes>>,
        progress: Progress,
    ) -> Result<()> {
        let mut frames = frames.into_iter();
        for step in steps {
            match step {
                Step::Plain(bytes) => self.plain(&bytes)?,
                Step::Zeros(count) => self.zeros(count)?,
                Step::Done(bytes) => progress(bytes),
                Step::Chunk { extent, skip, path } => {
                    if !self.chunk(&extent, skip, frames.next().flatten())? {
                        self.lose(path);
                        self.zeros(u64::from(extent.size - skip))?;
                    }
                    progress(u64::from(extent.size - skip));
                }
            }
        }
        Ok(())
    }

    /// False if it is lost.
    fn chunk(&mut self, extent: &Extent, skip: u32, frame: Option<Bytes>) -> Result<bool> {
        let Some(frame) = frame else {
            return Ok(false);
        };
        if skip == 0 {
            return self.frame(&frame).map(|()| true);
        }
        match chunks::content(extent, &frame) {
            Some(content) => self.plain(&content[skip as usize..]).map(|()| true),
            None => Ok(false),
        }
    }

    fn lose(&mut self, path: Arc<[u8]>) {
        if self.last_lost.as_ref() == Some(&path) {
            return;
        }
        self.losses.count += 1;
        if self.losses.files.len() < MAX_NAMED {
            self.losses
                .files
                .push(String::from_utf8_lossy(&path).into_owned());
        }
        self.last_lost = Some(path);
    }

    fn zeros(&mut self, count: u64) -> Result<()> {
        let mut starts = (0..count).step_by(ZEROS.len());
        starts.try_for_each(|start| {
            self.plain(&ZEROS[..(count - start).min(ZEROS.len() as u64) as usize])
        })
    }

    fn plain(&mut self, bytes: &[u8]) -> Result<()> {
        let frame = self.compressor.compress(bytes)?;
        self.frame(&frame)
    }

    fn frame(&mut self, frame: &[u8]) -> Result<()> {
        if self.fills_gaps || self.losses.is_empty() {
            self.out.write_all(frame)?;
        }
        Ok(())
    }
}
