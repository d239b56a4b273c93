//! Writes a tree as an archive.

use super::records::{self, BLOCK, MAX_RUNS, padding};
use crate::volumes::attributes::{Attributes, Subject};
use crate::volumes::failure::{Failure, Result};
use crate::volumes::tree::{Folder, Identity, Kind, NANOSECONDS, Status, next_data, status_of};
use quorate_proto::v1::{Code, Problem};
use std::collections::HashMap;
use std::ffi::CStr;
use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use tar::{EntryType, Header};

const BUFFER_BYTES: usize = 256 << 10;
/// The room for a name in a header.
const NAME_BYTES: usize = 100;

/// Writes the end marker only if everything else was written. Nothing may write to the tree meanwhile.
pub fn pack(top: &Folder, out: &mut dyn Write) -> Result<()> {
    let mut packer = Packer {
        out,
        linked: HashMap::new(),
        buffer: vec![0; BUFFER_BYTES],
    };
    packer.folder(top, b"./")?;
    packer.out.write_all(&[0; 2 * BLOCK])?;
    Ok(packer.out.flush()?)
}

struct Member<'a> {
    kind: EntryType,
    path: &'a [u8],
    link: &'a [u8],
    size: u64,
    attributes: Attributes,
    records: Vec<u8>,
}

impl<'a> Member<'a> {
    fn new(kind: EntryType, path: &'a [u8], attributes: Attributes) -> Self {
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

struct Packer<'a> {
    out: &'a mut dyn Write,
    /// The first path of each file that has several.
    linked: HashMap<Identity, Vec<u8>>,
    buffer: Vec<u8>,
}

impl Packer<'_> {
    /// `path` ends with a slash.
    fn folder(&mut self, folder: &Folder, path: &[u8]) -> Result<()> {
        let attributes = Attributes::read(&Subject::Open(&folder.file), &folder.status)?;
        self.header(Member::new(EntryType::Directory, path, attributes))?;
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
            return self.header(Member {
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
                self.header(Member {
                    link,
                    ..unopened(EntryType::Symlink)?
                })
            }
            Kind::Fifo => self.header(unopened(EntryType::Fifo)?),
        }
    }

    fn file(&mut self, file: &File, status: &Status, path: &[u8]) -> Result<()> {
        let attributes = Attributes::read(&Subject::Open(file), status)?;
        let mut member = Member::new(EntryType::Regular, path, attributes);
        let runs = runs(file, status.size)?;
        let data: u64 = runs.iter().map(|run| run.end - run.start).sum();
        let mut map = Vec::new();
        if data < status.size {
            map = sparse_map(&runs, status.size);
            for (key, value) in [
                (records::SPARSE_MAJOR, &b"1"[..]),
                (records::SPARSE_MINOR, b"0"),
                (records::SPARSE_PATH, path),
                (records::SPARSE_SIZE, status.size.to_string().as_bytes()),
            ] {
                records::append(&mut member.records, key, value);
            }
            // A program that does not know these records must not take the map for the file's content.
            member.path = b"./GNUSparseFile.0/data";
        }
        member.size = map.len() as u64 + data;
        self.header(member)?;
        self.out.write_all(&map)?;
        for run in runs {
            for at in run.clone().step_by(BUFFER_BYTES) {
                let chunk = &mut self.buffer[..(run.end - at).min(BUFFER_BYTES as u64) as usize];
                file.read_exact_at(chunk, at)?;
                self.out.write_all(chunk)?;
            }
        }
        self.pad(data)?;
        check_unchanged(file, status)
    }

    fn header(&mut self, member: Member) -> Result<()> {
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

    fn pad(&mut self, length: u64) -> Result<()> {
        Ok(self.out.write_all(&[0; BLOCK][..padding(length)])?)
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

/// The number of runs, then the offset and the length of each. An empty one at the end gives the file its size.
fn sparse_map(runs: &[Range<u64>], size: u64) -> Vec<u8> {
    let mut map = format!("{}\n", runs.len() + 1).into_bytes();
    for run in runs.iter().chain([&(size..size)]) {
        map.extend(format!("{}\n{}\n", run.start, run.end - run.start).bytes());
    }
    map.resize(map.len().next_multiple_of(BLOCK), 0);
    map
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
