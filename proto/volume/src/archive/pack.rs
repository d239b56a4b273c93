//! Writes a tree as an archive.

use super::records::MAX_RUNS;
use super::writer::{Member, Writer};
use crate::attributes::{Attributes, Subject};
use crate::failure::{Failure, Result};
use crate::tree::{Folder, Identity, Kind, Status, next_data, status_of};
use quorate_proto::v1::{Code, Problem};
use std::collections::HashMap;
use std::ffi::CStr;
use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use tar::EntryType;

const BUFFER_BYTES: usize = 256 << 10;

/// Writes the end marker only if everything else was written. Nothing may write to the tree meanwhile.
pub fn pack(top: &Folder, out: &mut dyn Write) -> Result<()> {
    let mut packer = Packer {
        writer: Writer { out },
        linked: HashMap::new(),
        buffer: vec![0; BUFFER_BYTES],
    };
    packer.folder(top, b"./")?;
    packer.writer.end()?;
    Ok(packer.writer.out.flush()?)
}

struct Packer<'a> {
    writer: Writer<&'a mut dyn Write>,
    /// The first path of each file that has several.
    linked: HashMap<Identity, Vec<u8>>,
    buffer: Vec<u8>,
}

impl Packer<'_> {
    /// `path` ends with a slash.
    fn folder(&mut self, folder: &Folder, path: &[u8]) -> Result<()> {
        let attributes = Attributes::read(&Subject::Open(&folder.file), &folder.status)?;
        self.writer
            .header(Member::new(EntryType::Directory, path, attributes))?;
        for name in folder.names()? {
            if let Some(status) = folder.status(&name)? {
                self.child(folder, &name, &status, &[path, name.to_bytes()].concat())?;
            }
        }
        check_unchanged(&folder.file, &folder.status)
    }

    fn child(&mut self, folder: &Folder, name: &CStr, status: &Status, path: &[u8]) -> Result<()> {
        let unopened = |kind| {
            let attributes = Attributes::read(&Subject::named(folder, name, status.kind), status);
            attributes.map(|it| Member::new(kind, path, it))
        };
        if let Some(link) = &self.linked.get(&status.identity).cloned() {
            return self.writer.header(Member {
                link,
                ..unopened(EntryType::Link)?
            });
        }
        if status.is_linked() {
            self.linked.insert(status.identity, path.to_vec());
        }
        match status.kind {
            Kind::Directory => {
                let inner = folder.folder(name)?.ok_or_else(changed)?;
                self.folder(&inner, &[path, b"/"].concat())
            }
            Kind::File => {
                let (file, status) = folder.read(name)?.ok_or_else(changed)?;
                self.file(&file, &status, path)
            }
            Kind::Symlink => {
                let target = folder.link_target(name)?.ok_or_else(changed)?;
                let link = target.to_bytes();
                self.writer.header(Member {
                    link,
                    ..unopened(EntryType::Symlink)?
                })
            }
            Kind::Fifo => self.writer.header(unopened(EntryType::Fifo)?),
        }
    }

    fn file(&mut self, file: &File, status: &Status, path: &[u8]) -> Result<()> {
        let attributes = Attributes::read(&Subject::Open(file), status)?;
        let runs = runs(file, status.size)?;
        let data = self.writer.file(path, attributes, status.size, &runs)?;
        for run in runs {
            for at in run.clone().step_by(BUFFER_BYTES) {
                let chunk = &mut self.buffer[..(run.end - at).min(BUFFER_BYTES as u64) as usize];
                file.read_exact_at(chunk, at)?;
                self.writer.out.write_all(chunk)?;
            }
        }
        self.writer.pad(data)?;
        check_unchanged(file, status)
    }
}

/// The parts of a file that are not holes. If they are too many, the last one takes in the rest.
fn runs(file: &File, size: u64) -> Result<Vec<Range<u64>>> {
    let mut runs = Vec::new();
    let mut at = 0;
    while let Some(mut run) = next_data(file, at..size)? {
        if runs.len() + 2 >= MAX_RUNS {
            run.end = size;
        }
        at = run.end;
        runs.push(run);
    }
    Ok(runs)
}

fn check_unchanged(file: &File, before: &Status) -> Result<()> {
    let now = status_of(file)?;
    match (now.size, now.modified) == (before.size, before.modified) {
        true => Ok(()),
        false => Err(changed()),
    }
}

fn changed() -> Failure {
    Problem::new(
        Code::VolumeInconsistent,
        "the volume has changed while it was sent",
    )
    .because("a process on the node writes to it")
    .next("stop that process, then try again")
    .into()
}
