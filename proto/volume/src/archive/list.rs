//! Lists the members of an archive.

use super::reader::{Reader, components};
use crate::attributes::Attributes;
use crate::failure::Result;
use crate::tree::{Kind, Selection};
use std::ffi::CString;
use std::io::{self, BufRead};

/// A line in the list of a volume's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// It is relative, and empty for the top directory.
    pub path: Vec<u8>,
    pub kind: Kind,
    pub size: u64,
    pub mode: u32,
    pub owner: u32,
    pub group: u32,
    pub modified_unix_ms: i64,
    /// The target of a symbolic link.
    pub link: Vec<u8>,
}

impl File {
    pub(crate) fn new(
        path: &[CString],
        kind: Kind,
        size: u64,
        attributes: &Attributes,
        link: Vec<u8>,
    ) -> Self {
        File {
            path: crate::tree::joined(path),
            kind,
            size,
            mode: attributes.mode,
            owner: attributes.owner,
            group: attributes.group,
            modified_unix_ms: attributes.modified.div_euclid(1_000_000) as i64,
            link,
        }
    }
}

/// An archive has the size of a file only at its first name.
pub fn list(
    input: &mut dyn BufRead,
    selection: &Selection,
    each: &mut dyn FnMut(File) -> io::Result<()>,
) -> Result<()> {
    let mut reader = Reader { input };
    while let Some(member) = reader.next_member()? {
        reader.skip(&member)?;
        let path = components(&member.path)?;
        let (kind, link) = match member.kind {
            kind if kind.is_dir() => (Kind::Directory, Vec::new()),
            kind if kind.is_symlink() => (Kind::Symlink, member.link),
            kind if kind.is_fifo() => (Kind::Fifo, Vec::new()),
            _ => (Kind::File, Vec::new()),
        };
        if selection.has(&path) {
            let size = member.sparse_size.unwrap_or(member.size);
            each(File::new(&path, kind, size, &member.attributes, link))?;
        }
    }
    reader.end()
}
