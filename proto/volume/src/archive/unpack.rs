//! Reads an archive into an empty directory. Whatever it says, no link is followed and nothing outside is written.

use super::reader::{Member, Reader, components, damaged, invalid_header};
use crate::attributes::{Attributes, Subject};
use crate::failure::{ENTRY_BYTES, Failure, Result, Spend};
use crate::tree::{Folder, Kind, Selection, unless_gone};
use quorate_proto::v1::{Code, Problem};
use rustix::fs::{AtFlags, unlinkat};
use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::{BufRead, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};

pub struct Target<'a> {
    pub top: &'a Folder,
    pub spend: Spend<'a>,
    pub selection: Selection,
    /// The directory has what an interrupted reading of the same archive has left. The input lacks so many bytes of the files' contents.
    pub skip_bytes: Option<u64>,
    /// The bytes of the files' contents that the directory has so far.
    pub done_bytes: AtomicU64,
    /// Otherwise the files belong to the present user, and have only the extended attributes that any user may set.
    pub keeps_owners: bool,
    /// Otherwise `top` keeps its own owner, mode and extended attributes.
    pub restores_top: bool,
}

impl<'a> Target<'a> {
    /// `top` is empty.
    pub fn new(top: &'a Folder, spend: Spend<'a>) -> Self {
        Target {
            top,
            spend,
            selection: Selection::default(),
            skip_bytes: None,
            done_bytes: AtomicU64::new(0),
            keeps_owners: true,
            restores_top: true,
        }
    }
}

/// Succeeds only if the archive has its end marker, and the input ends without an error after it. Returns whether it had the selection.
pub fn unpack(input: &mut dyn BufRead, target: &Target) -> Result<bool> {
    let mut unpacker = Unpacker {
        reader: Reader { input },
        target,
        open: Vec::new(),
        top_attributes: None,
    };
    unpacker.all().map_err(|failure| match failure {
        Failure::Io(error) if error.kind() == ErrorKind::UnexpectedEof => {
            damaged("it ends before its end marker")
        }
        Failure::Io(error)
            if matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::NotFound) =>
        {
            damaged("it has a name twice, or refers to something that it lacks")
        }
        other @ (Failure::Io(_) | Failure::Problem(_) | Failure::Stopped) => other,
    })
}

/// A directory whose members may follow. It gets its attributes when they have.
struct Open {
    name: CString,
    folder: Folder,
    attributes: Option<Attributes>,
}

struct Unpacker<'a> {
    reader: Reader<'a>,
    target: &'a Target<'a>,
    /// From the top down.
    open: Vec<Open>,
    top_attributes: Option<Attributes>,
}

impl Unpacker<'_> {
    fn all(&mut self) -> Result<bool> {
        let mut is_found = false;
        while let Some(mut member) = self.reader.next_member()? {
            let path = components(&member.path)?;
            if !self.target.selection.needs(&path) {
                self.reader.skip(&member)?;
                continue;
            }
            is_found |= self.target.selection.has(&path);
            if !self.target.keeps_owners {
                member.attributes.make_own();
            }
            (self.target.spend)(ENTRY_BYTES)?;
            self.member(&path, member)?;
        }
        self.reader.end()?;
        self.enter(&[])?;
        let attributes = self.top_attributes.take();
        let attributes = attributes.ok_or_else(|| damaged("it lacks the top directory"))?;
        if self.target.restores_top {
            attributes.apply(&Subject::Open(&self.target.top.file))?;
        }
        Ok(is_found)
    }

    fn present(&self) -> &Folder {
        self.open.last().map_or(self.target.top, |it| &it.folder)
    }

    /// Makes the directory at `path` the present one.
    fn enter(&mut self, path: &[CString]) -> Result<()> {
        let pairs = self.open.iter().zip(path);
        let shared = pairs.take_while(|(open, name)| open.name == **name).count();
        for left in self.open.drain(shared..).rev() {
            if let Some(attributes) = left.attributes {
                attributes.apply(&Subject::Open(&left.folder.file))?;
            }
        }
        for name in &path[shared..] {
            let folder = self.present().folder(name)?;
            self.open.push(Open {
                name: name.clone(),
                folder: folder.ok_or_else(|| {
                    damaged("a path leads through something that is not a directory")
                })?,
                attributes: None,
            });
        }
        Ok(())
    }

    fn member(&mut self, path: &[CString], member: Member) -> Result<()> {
        let kind = member.kind;
        if !kind.is_file() && member.size > 0 {
            return Err(invalid_header());
        }
        let Some((name, parents)) = path.split_last() else {
            self.top_attributes = Some(member.attributes);
            return kind.is_dir().then_some(()).ok_or_else(invalid_header);
        };
        self.enter(parents)?;
        let folder = self.present();
        let is_left_over = self.target.skip_bytes.is_some() && folder.status(name)?.is_some();
        if kind.is_file() {
            let file = folder.write(name, !is_left_over)?;
            return self.file(&file, &member);
        }
        if kind.is_dir() {
            let folder = match is_left_over {
                true => folder.folder(name)?.ok_or_else(invalid_header)?,
                false => folder.make_folder(name)?,
            };
            self.open.push(Open {
                name: name.clone(),
                folder,
                attributes: Some(member.attributes),
            });
            return Ok(());
        }
        if is_left_over {
            unless_gone(unlinkat(&folder.file, name, AtFlags::empty()))?;
        }
        self.special(name, &member)
    }

    /// Makes a member that has no content. Devices are left out.
    fn special(&self, name: &CStr, member: &Member) -> Result<()> {
        let folder = self.present();
        let kind = member.kind;
        let made = if kind.is_symlink() {
            rustix::fs::symlinkat(&member.link[..], &folder.file, name)?;
            Kind::Symlink
        } else if kind.is_fifo() {
            folder.make_fifo(name)?;
            Kind::Fifo
        } else if kind.is_hard_link() {
            let first = components(&member.link)?;
            if !self.target.selection.has(&first) {
                return Err(linked_elsewhere(&member.path));
            }
            return self.target.top.link(&first, folder, name);
        } else if kind.is_block_special() || kind.is_character_special() {
            return Ok(());
        } else {
            return Err(damaged(
                "it has a kind of member that quorate does not write",
            ));
        };
        member.attributes.apply(&Subject::named(folder, name, made))
    }

    fn file(&mut self, file: &File, member: &Member) -> Result<()> {
        match member.sparse_size {
            Some(size) => {
                for run in self.reader.sparse_map(member.size, size)? {
                    self.write(file, run)?;
                }
                file.set_len(size)?;
            }
            None => self.write(file, 0..member.size)?,
        }
        self.reader.skip_padding(member.size)?;
        member.attributes.apply(&Subject::Open(file))
    }

    fn write(&mut self, file: &File, mut run: Range<u64>) -> Result<()> {
        let done = &self.target.done_bytes;
        let to_skip = self
            .target
            .skip_bytes
            .unwrap_or(0)
            .saturating_sub(done.load(Ordering::Relaxed));
        let skipped = to_skip.min(run.end - run.start);
        run.start += skipped;
        if skipped > 0 && file.metadata()?.len() < run.start {
            return Err(damaged("a file of the interrupted restore is gone"));
        }
        done.fetch_add(skipped, Ordering::Relaxed);
        while !run.is_empty() {
            let available = self.reader.input.fill_buf()?;
            let length = (run.end - run.start).min(available.len() as u64);
            if length == 0 {
                return Err(Failure::Io(ErrorKind::UnexpectedEof.into()));
            }
            (self.target.spend)(length)?;
            file.write_all_at(&available[..length as usize], run.start)?;
            self.reader.input.consume(length as usize);
            done.fetch_add(length, Ordering::Release);
            run.start += length;
        }
        Ok(())
    }
}

fn linked_elsewhere(path: &[u8]) -> Failure {
    Problem::new(
        Code::MissingBackup,
        "this full copy has the file's content under another path",
    )
    .at(String::from_utf8_lossy(path))
    .next("extract the whole volume")
    .into()
}
