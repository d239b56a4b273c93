//! Reads an archive into an empty directory. Whatever it says, no link is followed and nothing is overwritten.

use super::records::{self, BLOCK, MAX_RUNS, padding};
use crate::volumes::attributes::{Attributes, Subject};
use crate::volumes::failure::{Failure, Result};
use crate::volumes::room::{ENTRY_BYTES, Room};
use crate::volumes::tree::{Folder, Kind, NANOSECONDS};
use quorate_proto::v1::{Code, Problem};
use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::{BufRead, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use tar::{EntryType, Header};

/// An extended header is kept in memory. It is far smaller unless a file has hundreds of large attributes.
const MAX_RECORD_BYTES: u64 = 16 << 20;
/// The digits of the largest number in a map of holes.
const MAX_DIGITS: usize = 20;

/// Succeeds only if the archive has its end marker, and the input ends without an error after it.
pub fn unpack(input: &mut dyn BufRead, top: &Folder, room: &Room) -> Result<()> {
    let mut unpacker = Unpacker {
        input,
        room,
        top,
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

struct Member {
    kind: EntryType,
    path: Vec<u8>,
    link: Vec<u8>,
    /// In the archive.
    size: u64,
    /// The full size of a file with holes. The data of such a file starts with a map of the holes.
    sparse_size: Option<u64>,
    attributes: Attributes,
}

impl Member {
    fn parse(header: &Header, mut records: &[u8]) -> Option<Member> {
        let mut member = Member {
            kind: header.entry_type(),
            path: header.path_bytes().into_owned(),
            link: header.link_name_bytes().unwrap_or_default().into_owned(),
            size: header.entry_size().ok()?,
            sparse_size: None,
            attributes: Attributes {
                owner: header.uid().ok()?.try_into().ok()?,
                group: header.gid().ok()?.try_into().ok()?,
                mode: header.mode().ok()? & 0o7777,
                modified: i128::from(header.mtime().ok()?) * NANOSECONDS,
                extended: Vec::new(),
            },
        };
        let mut sparse_path = None;
        while !records.is_empty() {
            let (key, value) = records::take(&mut records)?;
            let attributes = &mut member.attributes;
            match key {
                records::PATH => member.path = value.to_vec(),
                records::LINK => member.link = value.to_vec(),
                records::SIZE => member.size = records::number(value)?,
                records::OWNER => attributes.owner = records::number(value)?,
                records::GROUP => attributes.group = records::number(value)?,
                records::MODIFIED => attributes.modified = records::time(value)?,
                records::SPARSE_PATH => sparse_path = Some(value.to_vec()),
                records::SPARSE_SIZE => member.sparse_size = Some(records::number(value)?),
                records::SPARSE_MAJOR | records::SPARSE_MINOR => {}
                // The older formats for holes.
                _ if key.starts_with(b"GNU.sparse.") => return None,
                _ => {
                    let name = records::attribute_name(key);
                    attributes
                        .extended
                        .extend(name.map(|name| (name, value.to_vec())));
                }
            }
        }
        member.path = sparse_path.unwrap_or(member.path);
        Some(member)
    }
}

/// A directory whose members may follow. It gets its attributes when they have.
struct Open {
    name: CString,
    folder: Folder,
    attributes: Option<Attributes>,
}

struct Unpacker<'a> {
    input: &'a mut dyn BufRead,
    room: &'a Room,
    top: &'a Folder,
    /// From the top down.
    open: Vec<Open>,
    top_attributes: Option<Attributes>,
}

impl Unpacker<'_> {
    fn all(&mut self) -> Result<()> {
        while let Some(member) = self.next_member()? {
            self.room.spend(ENTRY_BYTES)?;
            self.member(member)?;
        }
        self.end()?;
        self.enter(&[])?;
        let attributes = self.top_attributes.take();
        let attributes = attributes.ok_or_else(|| damaged("it lacks the top directory"))?;
        attributes.apply(&Subject::Open(&self.top.file))
    }

    fn block(&mut self) -> Result<[u8; BLOCK]> {
        let mut block = [0; BLOCK];
        self.input.read_exact(&mut block)?;
        Ok(block)
    }

    /// `None` at the first block of the end marker.
    fn next_member(&mut self) -> Result<Option<Member>> {
        let mut records = Vec::new();
        loop {
            let block = self.block()?;
            if block == [0; BLOCK] && records.is_empty() {
                return Ok(None);
            }
            let header = Header::from_byte_slice(&block);
            let mut checked = header.clone();
            checked.set_cksum();
            if header.cksum().ok() != checked.cksum().ok() {
                return Err(invalid_header());
            }
            if header.entry_type() != EntryType::XHeader {
                return Ok(Some(
                    Member::parse(header, &records).ok_or_else(invalid_header)?,
                ));
            }
            let size = header
                .entry_size()
                .ok()
                .filter(|it| *it <= MAX_RECORD_BYTES);
            let size = size.ok_or_else(invalid_header)?;
            records.resize(size as usize, 0);
            self.input.read_exact(&mut records)?;
            self.skip_padding(size)?;
        }
    }

    fn skip_padding(&mut self, length: u64) -> Result<()> {
        Ok(self.input.read_exact(&mut [0; BLOCK][..padding(length)])?)
    }

    /// Reads the second block of the end marker, and the zeros with which tar fills its last record.
    fn end(&mut self) -> Result<()> {
        let mut is_blank = self.block()? == [0; BLOCK];
        while is_blank {
            let rest = self.input.fill_buf()?;
            if rest.is_empty() {
                return Ok(());
            }
            is_blank = rest.iter().all(|byte| *byte == 0);
            let length = rest.len();
            self.input.consume(length);
        }
        Err(damaged("it goes on after its end marker"))
    }

    fn present(&self) -> &Folder {
        self.open.last().map_or(self.top, |it| &it.folder)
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

    fn member(&mut self, member: Member) -> Result<()> {
        let kind = member.kind;
        let path = components(&member.path)?;
        if !kind.is_file() && member.size > 0 {
            return Err(invalid_header());
        }
        let Some((name, parents)) = path.split_last() else {
            self.top_attributes = Some(member.attributes);
            return kind.is_dir().then_some(()).ok_or_else(invalid_header);
        };
        self.enter(parents)?;
        let folder = self.present();
        if kind.is_file() {
            let file = folder.write(name, true)?;
            return self.file(&file, &member);
        }
        if kind.is_dir() {
            let folder = folder.make_folder(name)?;
            self.open.push(Open {
                name: name.clone(),
                folder,
                attributes: Some(member.attributes),
            });
            return Ok(());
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
            return self.top.link(&components(&member.link)?, folder, name);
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
                for run in self.sparse_map(member.size, size)? {
                    self.write(file, run)?;
                }
                file.set_len(size)?;
            }
            None => self.write(file, 0..member.size)?,
        }
        self.skip_padding(member.size)?;
        member.attributes.apply(&Subject::Open(file))
    }

    fn write(&mut self, file: &File, mut run: Range<u64>) -> Result<()> {
        while !run.is_empty() {
            let available = self.input.fill_buf()?;
            let length = (run.end - run.start).min(available.len() as u64);
            if length == 0 {
                return Err(Failure::Io(ErrorKind::UnexpectedEof.into()));
            }
            self.room.spend(length)?;
            file.write_all_at(&available[..length as usize], run.start)?;
            self.input.consume(length as usize);
            run.start += length;
        }
        Ok(())
    }

    /// The runs of data in a file of `size` bytes, whose member has `stored` bytes.
    fn sparse_map(&mut self, stored: u64, size: u64) -> Result<Vec<Range<u64>>> {
        let invalid = || damaged("the map of a file's holes is invalid");
        let mut read = 0;
        let mut number = || -> Result<u64> {
            let mut digits = Vec::new();
            let mut byte = [0];
            while digits.len() <= MAX_DIGITS {
                self.input.read_exact(&mut byte)?;
                read += 1;
                if byte == *b"\n" {
                    return records::number(&digits).ok_or_else(invalid);
                }
                digits.extend(byte);
            }
            Err(invalid())
        };
        let count = Some(number()?).filter(|it| *it <= MAX_RUNS as u64);
        let mut runs = Vec::new();
        let mut data = 0;
        let mut at = 0;
        for _ in 0..count.ok_or_else(invalid)? {
            let start = number()?;
            let length = number()?;
            let end = start
                .checked_add(length)
                .filter(|end| start >= at && *end <= size);
            at = end.ok_or_else(invalid)?;
            data += length;
            runs.push(start..at);
        }
        self.skip_padding(read)?;
        match stored.checked_sub(data) == Some(read + padding(read) as u64) {
            true => Ok(runs),
            false => Err(invalid()),
        }
    }
}

/// The names in a path below the top directory.
fn components(path: &[u8]) -> Result<Vec<CString>> {
    let names = path.split(|byte| *byte == b'/');
    if path.starts_with(b"/") || names.clone().any(|name| name == b"..") {
        return Err(damaged("a path leads out of the volume"));
    }
    names
        .filter(|name| !name.is_empty() && *name != b".")
        .map(|name| CString::new(name).map_err(|_| invalid_header()))
        .collect()
}

fn invalid_header() -> Failure {
    damaged("a header is invalid")
}

fn damaged(cause: &str) -> Failure {
    Problem::new(
        Code::VolumeDamaged,
        "the archive of the volume is incomplete or damaged",
    )
    .because(cause)
    .next("try again, or choose another backup")
    .into()
}
