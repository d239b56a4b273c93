//! Reads everything in an archive but the contents of its files.

use super::records::{self, BLOCK, MAX_RUNS, padding};
use crate::attributes::Attributes;
use crate::failure::{Failure, Result};
use crate::tree::NANOSECONDS;
use quorate_proto::v1::{Code, Problem};
use std::ffi::CString;
use std::io::{self, BufRead, Read};
use std::ops::Range;
use tar::{EntryType, Header};

/// An extended header is kept in memory. It is far smaller unless a file has hundreds of large attributes.
const MAX_RECORD_BYTES: u64 = 16 << 20;
/// The digits of the largest number in a map of holes.
const MAX_DIGITS: usize = 20;

pub struct Member {
    pub kind: EntryType,
    pub path: Vec<u8>,
    pub link: Vec<u8>,
    /// In the archive.
    pub size: u64,
    /// The full size of a file with holes. The data of such a file starts with a map of the holes.
    pub sparse_size: Option<u64>,
    pub attributes: Attributes,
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

pub struct Reader<'a> {
    pub input: &'a mut dyn BufRead,
}

impl Reader<'_> {
    /// Passes over the member's content.
    pub fn skip(&mut self, member: &Member) -> Result<()> {
        io::copy(&mut self.input.take(member.size), &mut io::sink())?;
        self.skip_padding(member.size)
    }

    fn block(&mut self) -> Result<[u8; BLOCK]> {
        let mut block = [0; BLOCK];
        self.input.read_exact(&mut block)?;
        Ok(block)
    }

    /// `None` at the first block of the end marker.
    pub fn next_member(&mut self) -> Result<Option<Member>> {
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

    pub fn skip_padding(&mut self, length: u64) -> Result<()> {
        Ok(self.input.read_exact(&mut [0; BLOCK][..padding(length)])?)
    }

    /// Reads the second block of the end marker, and the zeros with which tar fills its last record.
    pub fn end(&mut self) -> Result<()> {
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

    /// The runs of data in a file of `size` bytes, whose member has `stored` bytes.
    pub fn sparse_map(&mut self, stored: u64, size: u64) -> Result<Vec<Range<u64>>> {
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
pub fn components(path: &[u8]) -> Result<Vec<CString>> {
    let names = path.split(|byte| *byte == b'/');
    if path.starts_with(b"/") || names.clone().any(|name| name == b"..") {
        return Err(damaged("a path leads out of the volume"));
    }
    names
        .filter(|name| !name.is_empty() && *name != b".")
        .map(|name| CString::new(name).map_err(|_| invalid_header()))
        .collect()
}

pub fn invalid_header() -> Failure {
    damaged("a header is invalid")
}

pub fn damaged(cause: &str) -> Failure {
    Problem::new(
        Code::VolumeDamaged,
        "the archive of the volume is incomplete or damaged",
    )
    .because(cause)
    .next("try again, or choose another backup")
    .into()
}
