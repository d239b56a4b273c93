//! Writes everything in an archive but the contents of its files.

use super::records::{self, BLOCK, padding};
use crate::attributes::Attributes;
use crate::failure::Result;
use crate::tree::NANOSECONDS;
use std::io::Write;
use std::ops::Range;
use tar::{EntryType, Header};

/// The room for a name in a header.
const NAME_BYTES: usize = 100;

pub struct Member<'a> {
    pub kind: EntryType,
    pub path: &'a [u8],
    pub link: &'a [u8],
    pub size: u64,
    pub attributes: Attributes,
    pub records: Vec<u8>,
}

impl<'a> Member<'a> {
    pub fn new(kind: EntryType, path: &'a [u8], attributes: Attributes) -> Self {
        Member {
            kind,
            path,
            link: b"",
            size: 0,
            attributes,
            records: Vec::new(),
        }
    }
}

pub struct Writer<W> {
    pub out: W,
}

impl<W: Write> Writer<W> {
    /// Begins a file whose data is in `runs`. Returns how many bytes have to follow, before [`Self::pad`].
    pub fn file(
        &mut self,
        path: &[u8],
        attributes: Attributes,
        size: u64,
        runs: &[Range<u64>],
    ) -> Result<u64> {
        let mut member = Member::new(EntryType::Regular, path, attributes);
        let data: u64 = runs.iter().map(|run| run.end - run.start).sum();
        let mut map = Vec::new();
        if data < size {
            map = sparse_map(runs, size);
            for (key, value) in [
                (records::SPARSE_MAJOR, &b"1"[..]),
                (records::SPARSE_MINOR, b"0"),
                (records::SPARSE_PATH, path),
                (records::SPARSE_SIZE, size.to_string().as_bytes()),
            ] {
                records::append(&mut member.records, key, value);
            }
            // A program that does not know these records must not take the map for the file's content.
            member.path = b"./GNUSparseFile.0/data";
        }
        member.size = map.len() as u64 + data;
        self.header(member)?;
        self.out.write_all(&map)?;
        Ok(data)
    }

    pub fn end(&mut self) -> Result<()> {
        Ok(self.out.write_all(&[0; 2 * BLOCK])?)
    }

    pub fn header(&mut self, member: Member) -> Result<()> {
        let Member {
            attributes,
            mut records,
            ..
        } = member;
        let mut header = Header::new_ustar();
        let fields = header.as_old_mut();
        for (field, key, text) in [
            (&mut fields.name, records::PATH, member.path),
            (&mut fields.linkname, records::LINK, member.link),
        ] {
            let length = text.len().min(NAME_BYTES);
            field[..length].copy_from_slice(&text[..length]);
            if length < text.len() {
                records::append(&mut records, key, text);
            }
        }
        let seconds = u32::try_from(attributes.modified / NANOSECONDS).unwrap_or_default();
        if i128::from(seconds) * NANOSECONDS != attributes.modified {
            let time = records::time_text(attributes.modified);
            records::append(&mut records, records::MODIFIED, time.as_bytes());
        }
        for (name, value) in &attributes.extended {
            records::append(&mut records, &records::attribute_key(name), value);
        }
        if !records.is_empty() {
            let mut extended = Header::new_ustar();
            extended.set_path("PaxHeader")?;
            self.block(
                extended,
                EntryType::XHeader,
                records.len() as u64,
                &Attributes::default(),
                0,
            )?;
            self.out.write_all(&records)?;
            self.pad(records.len() as u64)?;
        }
        self.block(header, member.kind, member.size, &attributes, seconds)
    }

    fn block(
        &mut self,
        mut header: Header,
        kind: EntryType,
        size: u64,
        attributes: &Attributes,
        seconds: u32,
    ) -> Result<()> {
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_uid(attributes.owner.into());
        header.set_gid(attributes.group.into());
        header.set_mode(attributes.mode);
        header.set_mtime(seconds.into());
        header.set_cksum();
        Ok(self.out.write_all(header.as_bytes())?)
    }

    pub fn pad(&mut self, length: u64) -> Result<()> {
        Ok(self.out.write_all(&[0; BLOCK][..padding(length)])?)
    }
}

/// The number of runs, then the offset and the length of each. An empty one at the end gives the file its size.
fn sparse_map(runs: &[Range<u64>], size: u64) -> Vec<u8> {
    let mut map = format!("{}\n", runs.len() + 1).into_bytes();
    for run in runs.iter().chain([&(size..size)]) {
        map.extend(format!("{}\n{}\n", run.start, run.end - run.start).bytes());
    }
    map.resize(map.len().next_multiple_of(BLOCK), 0);
    map
}
