//! Keeps a copy of a tree that is being written. Each pass rewrites only what differs, so that the last one is short.

mod content;

use super::attributes::{Attributes, Subject};
use super::failure::{ENTRY_BYTES, Limit, Result};
use super::instant::Replica;
use super::room::Room;
use super::tree::{Folder, Identity, Kind, Stamp, Status, status_of};
use content::{Copier, Pair};
use quorate_volume::writers::Writers;
use rustix::fs::{AtFlags, symlinkat, unlinkat};
use rustix::io::Errno;
use std::collections::HashMap;
use std::ffi::{CStr, CString};
use std::time::Instant;

/// Something that the copy has.
struct Entry {
    name: CString,
    /// The stamp that the source had before it was read.
    stamp: Stamp,
    /// Whether an equal stamp proves that it is unchanged.
    is_settled: bool,
    /// Sorted by name.
    children: Vec<Entry>,
}

pub struct Mirror {
    source: Folder,
    target: Folder,
    room: Room,
    /// `None` before the first pass.
    top: Option<Entry>,
    /// After a pass has failed, the content of the target is unknown. The next pass then starts from nothing.
    is_torn: bool,
}

impl Mirror {
    /// `target` is empty, and nothing else writes it.
    pub fn new(source: Folder, target: &Folder, room: Room) -> Result<Self> {
        Ok(Mirror {
            source,
            target: target.again()?,
            room,
            top: None,
            is_torn: false,
        })
    }

    /// Whether the source has the names and the stamps that the last pass has found. It takes as long for either answer.
    pub fn is_current(&self, limit: &Limit) -> Result<bool> {
        match &self.top {
            Some(top) => is_current(&self.source.again()?, top, limit),
            None => Ok(false),
        }
    }
}

impl Replica for Mirror {
    fn pass(&mut self, writers: &Writers, limit: &Limit) -> Result<()> {
        if self.is_torn {
            self.top = None;
            for name in self.target.names()? {
                remove(&self.target, &name)?;
            }
        }
        self.is_torn = true;
        let source = self.source.again()?;
        let earlier = self.top.take();
        let is_first = earlier.is_none();
        let top = content::with_copier(&self.room, limit, is_first, |copier| {
            let mut pass = Pass {
                top: &self.target,
                room: &self.room,
                writers,
                limit,
                copier,
                path: Vec::new(),
                linked: HashMap::new(),
            };
            pass.folder(CString::default(), &source, &self.target, earlier)
        })?;
        (self.top, self.is_torn) = (Some(top), false);
        Ok(())
    }

    fn source(&self) -> &Folder {
        &self.source
    }

    /// The kernel makes a writer wait while much is unwritten.
    fn settle(&mut self, _: &Limit) -> Result<()> {
        Ok(rustix::fs::syncfs(&self.target.file)?)
    }

    fn last_pass(&mut self, writers: &Writers, limit: &Limit) -> Result<bool> {
        self.pass(writers, limit)?;
        self.is_current(limit)
    }

    /// It does not give up, because the next pass would then start from nothing.
    fn rehearse(&mut self, writers: &Writers, limit: &Limit, _: Instant) -> Result<()> {
        self.last_pass(writers, limit).map(drop)
    }
}

fn is_current(folder: &Folder, entry: &Entry, limit: &Limit) -> Result<bool> {
    let mut is_same = folder.status.stamp() == entry.stamp;
    let mut found = 0;
    for name in folder.names()? {
        limit.check()?;
        let Some(status) = folder.status(&name)? else {
            continue;
        };
        found += 1;
        let Ok(index) = entry.children.binary_search_by(|it| it.name.cmp(&name)) else {
            is_same = false;
            continue;
        };
        let child = &entry.children[index];
        is_same &= child.stamp == status.stamp();
        if status.kind == Kind::Directory
            && let Some(inner) = folder.folder(&name)?
        {
            is_same &= is_current(&inner, child, limit)?;
        }
    }
    Ok(is_same && found == entry.children.len())
}

/// The first name of a file that has several.
struct Linked {
    path: Vec<CString>,
    copy: Identity,
}

struct Pass<'a> {
    top: &'a Folder,
    room: &'a Room,
    writers: &'a Writers,
    limit: &'a Limit,
    copier: Copier<'a>,
    /// The names that lead to the present directory.
    path: Vec<CString>,
    linked: HashMap<Identity, Linked>,
}

impl Pass<'_> {
    fn entry(&self, name: CString, status: &Status) -> Entry {
        Entry {
            name,
            stamp: status.stamp(),
            is_settled: self.writers.have_left(status),
            children: Vec::new(),
        }
    }

    fn is_unchanged(&self, earlier: Option<&Entry>, status: &Status) -> bool {
        let is_same = earlier.is_some_and(|it| it.is_settled && it.stamp == status.stamp());
        is_same && self.writers.have_left(status)
    }

    fn folder(
        &mut self,
        name: CString,
        from: &Folder,
        to: &Folder,
        earlier: Option<Entry>,
    ) -> Result<Entry> {
        let is_unchanged = self.is_unchanged(earlier.as_ref(), &from.status);
        let mut entry = self.entry(name, &from.status);
        let names = from.names()?;
        // What is gone is removed first, to make room.
        let mut kept = Vec::new();
        for child in earlier.map(|it| it.children).unwrap_or_default() {
            match names.binary_search(&child.name) {
                Ok(_) => kept.push(child),
                Err(_) => remove(to, &child.name)?,
            }
        }
        let mut kept = kept.into_iter().peekable();
        entry.children.reserve_exact(names.len());
        for name in names {
            self.limit.check()?;
            let earlier = kept.next_if(|it| it.name == name);
            entry.children.extend(self.child(name, from, to, earlier)?);
        }
        if !is_unchanged || status_of(&to.file)?.modified != from.status.modified {
            Attributes::read(&Subject::Open(&from.file), &from.status)?
                .apply(&Subject::Open(&to.file))?;
        }
        Ok(entry)
    }

    /// `None` if it is gone or left out, in which case the copy lacks it too.
    fn child(
        &mut self,
        name: CString,
        from: &Folder,
        to: &Folder,
        mut earlier: Option<Entry>,
    ) -> Result<Option<Entry>> {
        let status = from.status(&name)?;
        // Names share a copy only if they share an inode, so the copy of another inode is never rewritten in place.
        let is_other = |it: &mut Entry| {
            status.is_none_or(|now| (now.kind, now.identity) != (it.stamp.kind, it.stamp.identity))
        };
        if earlier.take_if(is_other).is_some() {
            remove(to, &name)?;
        }
        let Some(status) = status else {
            return Ok(None);
        };
        if earlier.is_none() {
            self.room.spend(ENTRY_BYTES)?;
        }
        if status.kind == Kind::Directory {
            return self.inner_folder(name, from, to, earlier);
        }
        if let Some(first) = self.linked.get(&status.identity) {
            if to.status(&name)?.is_none_or(|it| it.identity != first.copy) {
                remove(to, &name)?;
                self.top.link(&first.path, to, &name)?;
            }
            return Ok(Some(self.entry(name, &status)));
        }
        if !self.is_unchanged(earlier.as_ref(), &status)
            && !self.copy(&name, &status, from, to, earlier.is_none())?
        {
            remove(to, &name)?;
            return Ok(None);
        }
        if status.is_linked() {
            let copy = to.status(&name)?.ok_or(Errno::NOENT)?.identity;
            let path = [&self.path[..], std::slice::from_ref(&name)].concat();
            self.linked.insert(status.identity, Linked { path, copy });
        }
        Ok(Some(self.entry(name, &status)))
    }

    fn inner_folder(
        &mut self,
        name: CString,
        from: &Folder,
        to: &Folder,
        earlier: Option<Entry>,
    ) -> Result<Option<Entry>> {
        let Some(source) = from.folder(&name)? else {
            remove(to, &name)?;
            return Ok(None);
        };
        let target = match earlier {
            Some(_) => to.folder(&name)?.ok_or(Errno::NOENT)?,
            None => to.make_folder(&name)?,
        };
        self.path.push(name.clone());
        let entry = self.folder(name, &source, &target, earlier)?;
        self.path.pop();
        Ok(Some(entry))
    }

    /// Copies anything but a directory. False if it has gone or was replaced since `status`.
    fn copy(
        &mut self,
        name: &CStr,
        status: &Status,
        from: &Folder,
        to: &Folder,
        is_new: bool,
    ) -> Result<bool> {
        if status.kind == Kind::File {
            let opened = from.read(name)?;
            let Some((source, _)) = opened.filter(|(_, it)| it.identity == status.identity) else {
                return Ok(false);
            };
            self.copier.copy(Pair {
                attributes: Attributes::read(&Subject::Open(&source), status)?,
                source,
                target: to.write(name, is_new)?,
                size: status.size,
                is_new,
            })?;
            return Ok(true);
        }
        remove(to, name)?;
        if status.kind == Kind::Fifo {
            to.make_fifo(name)?;
        } else {
            let Some(target) = from.link_target(name)? else {
                return Ok(false);
            };
            symlinkat(&target, &to.file, name)?;
        }
        Attributes::read(&Subject::named(from, name, status.kind), status)?
            .apply(&Subject::named(to, name, status.kind))?;
        Ok(true)
    }
}

/// Removes a part of the copy, if it exists. Unlike `files::remove_tree` it does not wait for the disk, because pods may be paused.
fn remove(folder: &Folder, name: &CStr) -> Result<()> {
    match unlinkat(&folder.file, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => {}
        Ok(()) | Err(Errno::NOENT) => return Ok(()),
        Err(errno) => return Err(errno.into()),
    }
    let inner = folder.folder(name)?.ok_or(Errno::BUSY)?;
    for name in inner.names()? {
        remove(&inner, &name)?;
    }
    Ok(unlinkat(&folder.file, name, AtFlags::REMOVEDIR)?)
}
