//! The directories of volumes on one node, and the effects of orders on them.

use super::Content;
use crate::{Execution, Model};
use quorate_proto::v1::{
    Code, Consistency, Copied, CopyVolumes, DirectoryState, FileSystem, PathContent, Problem,
    ReceiveVolume, VolumeDirectory, VolumeDisk, VolumePath, VolumeWatch,
};
use quorate_proto::volumes::DirectoryPath;
use std::collections::BTreeMap;

const USED_BYTES: u64 = 1 << 20;
const FREE_BYTES: u64 = 100 << 30;

/// A reset leaves the directories as they are.
#[derive(Default)]
pub struct Disk {
    /// The node was removed from the cluster. The user of the model sets it, or deletes the node.
    pub has_left: bool,
    /// The directories that have their final name, by path.
    pub directories: BTreeMap<String, Directory>,
    /// Those that are being filled or deleted, or whose order was interrupted.
    drafts: BTreeMap<String, Draft>,
    /// For each pod whose containers run, by its UID: the UID and the path of each claim.
    pub(crate) mounts: BTreeMap<u64, Vec<(String, String)>>,
}

#[derive(Clone, Debug, Default)]
pub struct Directory {
    /// `None` if quorate has not made it.
    pub record: Option<VolumeDirectory>,
    pub content: Content,
}

struct Draft {
    record: VolumeDirectory,
    content: Content,
    /// The ID of the order that works on it.
    locked_by: Option<String>,
}

#[derive(Clone, Copy, Debug)]
pub enum DiskEffect<'a> {
    /// Starts a draft, unless the directory exists.
    Begin(&'a VolumeDirectory),
    /// Gives the order's draft its final name.
    Publish(&'a VolumeDirectory),
    Mark(&'a VolumeDirectory),
    /// Turns the directory into a draft.
    BeginDeletion(&'a str),
    EndDeletion(&'a str),
    /// If only some of the copies exist, deletes them.
    DiscardSomeCopies(&'a CopyVolumes),
    Copy(&'a CopyVolumes),
    BeginDownload(&'a ReceiveVolume),
    /// The draft is partial if its source has changed meanwhile.
    EndDownload(&'a ReceiveVolume),
    /// Fails with the first problem of the items of a list.
    ReportProblem,
}

impl Disk {
    pub fn content(&self, path: &str) -> Option<Content> {
        Some(self.directories.get(path)?.content)
    }

    /// Ends the orders and the containers.
    pub(crate) fn boot(&mut self) {
        self.mounts.clear();
        self.drafts.values_mut().for_each(|it| it.locked_by = None);
    }

    /// Removes the drafts of an order that has failed.
    pub fn end_order(&mut self, order: &str) {
        (self.drafts).retain(|_, draft| draft.locked_by.as_deref() != Some(order));
    }

    fn own_draft(&mut self, path: &str, order: &str) -> Option<&mut Draft> {
        let draft = self.drafts.get_mut(path)?;
        (draft.locked_by.as_deref() == Some(order)).then_some(draft)
    }

    fn ensure_unlocked(&self, path: &str) -> Result<(), Problem> {
        match self
            .drafts
            .get(path)
            .is_some_and(|it| it.locked_by.is_some())
        {
            true => Err(Problem::new(Code::VolumeInUse, "another order works on it").at(path)),
            false => Ok(()),
        }
    }

    fn begin(&mut self, wanted: &VolumeDirectory, order: &str) -> Result<(), Problem> {
        let path = &wanted.path;
        if DirectoryPath::parse(path).is_none() {
            return Err(Problem::new(Code::OrderMalformed, "quorate would not make it").at(path));
        }
        self.ensure_unlocked(path)?;
        if !self.directories.contains_key(path) {
            let draft = Draft {
                record: wanted.clone(),
                content: Content::default(),
                locked_by: Some(order.to_owned()),
            };
            self.drafts.insert(path.clone(), draft);
        }
        Ok(())
    }

    fn publish(&mut self, path: &str, order: &str) {
        if let Some(draft) = self.own_draft(path, order) {
            let (record, content) = (Some(draft.record.clone()), draft.content);
            self.drafts.remove(path);
            (self.directories).insert(path.to_owned(), Directory { record, content });
        }
    }

    fn mark(&mut self, wanted: &VolumeDirectory) -> Result<(), Problem> {
        let directory = self.directories.get_mut(&wanted.path);
        let record = directory.and_then(|it| it.record.as_mut());
        let record = record.ok_or_else(|| missing(&wanted.path))?;
        (record.state, record.since_unix_ms) = (wanted.state, wanted.since_unix_ms);
        Ok(())
    }

    fn begin_deletion(&mut self, path: &str, order: &str) -> Result<(), Problem> {
        self.ensure_unlocked(path)?;
        if let Some(Directory { record, content }) = self.directories.get(path).cloned() {
            let is_mounted = self.mounts.values().flatten().any(|(_, it)| it == path);
            let unused = record.filter(|it| it.state() != DirectoryState::InUse && !is_mounted);
            let in_use = || Problem::new(Code::VolumeInUse, "the directory is in use").at(path);
            let draft = Draft {
                record: unused.ok_or_else(in_use)?,
                content,
                locked_by: None,
            };
            self.directories.remove(path);
            self.drafts.insert(path.to_owned(), draft);
        }
        if let Some(draft) = self.drafts.get_mut(path) {
            draft.locked_by = Some(order.to_owned());
        }
        Ok(())
    }

    fn end_deletion(&mut self, path: &str, order: &str) {
        if self.own_draft(path, order).is_some() {
            self.drafts.remove(path);
        }
    }

    fn discard_some_copies(&mut self, copies: &CopyVolumes, order: &str) -> Result<(), Problem> {
        let paths = || {
            copies
                .volumes
                .iter()
                .flat_map(|it| &it.to)
                .map(|it| &it.path)
        };
        if paths().any(|path| !self.directories.contains_key(path)) {
            for path in paths() {
                self.begin_deletion(path, order)?;
                self.end_deletion(path, order);
            }
        }
        Ok(())
    }

    fn copy(&mut self, copies: &CopyVolumes, order: &str) -> Result<(), Problem> {
        let pairs = copies.volumes.iter();
        for (claim, to) in pairs.filter_map(|it| it.claim.as_ref().zip(it.to.as_ref())) {
            let content = self.content(&claim.path);
            if let Some(draft) = self.own_draft(&to.path, order) {
                draft.content = content.ok_or_else(|| missing(&claim.path))?;
            }
        }
        Ok(())
    }

    pub(crate) fn view(&self, watch: Option<&VolumeWatch>) -> VolumeDisk {
        let Some(watch) = watch else {
            return VolumeDisk::default();
        };
        let abandoned = self.drafts.values().filter(|it| it.locked_by.is_none());
        let abandoned = abandoned.map(|draft| VolumeDirectory {
            state: DirectoryState::Abandoned.into(),
            ..draft.record.clone()
        });
        let whole = self.directories.values().filter_map(|it| it.record.clone());
        let is_watched = |it: &VolumeDirectory| {
            let path = DirectoryPath::parse(&it.path);
            path.is_some_and(|path| watch.roots.iter().any(|root| root == path.root))
        };
        let measured = |directory| VolumeDirectory {
            used_bytes: Some(USED_BYTES),
            ..directory
        };
        let path = |path: &String| {
            let content = match self.content(path) {
                None => PathContent::Absent,
                Some(Content { write: 0, .. }) => PathContent::Empty,
                Some(_) => PathContent::Data,
            };
            VolumePath {
                path: path.clone(),
                content: content.into(),
                ..VolumePath::default()
            }
        };
        let directories = whole.chain(abandoned).filter(is_watched);
        VolumeDisk {
            known: true,
            watch: Some(watch.clone()),
            directories: directories.map(measured).collect(),
            paths: watch.paths.iter().map(path).collect(),
            file_system: Some(FileSystem {
                free_bytes: FREE_BYTES,
                ..FileSystem::default()
            }),
        }
    }
}

fn missing(path: &str) -> Problem {
    Problem::new(Code::VolumeMissing, "the directory does not exist").at(path)
}

impl<X> Model<X> {
    pub(crate) fn apply_to_disk(
        &mut self,
        run: &mut Execution<'_>,
        effect: DiskEffect<'_>,
    ) -> Result<(), Problem> {
        let node = self.nodes.get_mut(run.node);
        let disk = &mut node.ok_or_else(|| run.unknown_node())?.volumes;
        let order = &run.order.id;
        let mut note = |done: Result<(), Problem>| {
            run.first_problem = run.first_problem.take().or(done.err());
        };
        match effect {
            DiskEffect::Begin(wanted) => note(disk.begin(wanted, order)),
            DiskEffect::Publish(wanted) => disk.publish(&wanted.path, order),
            DiskEffect::Mark(wanted) => note(disk.mark(wanted)),
            DiskEffect::BeginDeletion(path) => note(disk.begin_deletion(path, order)),
            DiskEffect::EndDeletion(path) => disk.end_deletion(path, order),
            DiskEffect::DiscardSomeCopies(copies) => disk.discard_some_copies(copies, order)?,
            DiskEffect::Copy(copies) => {
                disk.copy(copies, order)?;
                run.result.copied = Some(Copied {
                    consistency: Consistency::Paused.into(),
                    paused_ms: 1,
                });
            }
            DiskEffect::BeginDownload(receive) => {
                self.download(run, receive, |draft, source| *draft = source)?;
            }
            DiskEffect::EndDownload(receive) => {
                let end = |draft: &mut Content, source| draft.is_partial |= *draft != source;
                self.download(run, receive, end)?;
            }
            DiskEffect::ReportProblem => return run.first_problem.take().map_or(Ok(()), Err),
        }
        Ok(())
    }

    /// An archive that ends early lacks its end marker, so it fails the order.
    fn download(
        &mut self,
        run: &Execution<'_>,
        receive: &ReceiveVolume,
        fill: impl FnOnce(&mut Content, Content),
    ) -> Result<(), Problem> {
        let source = match &receive.from {
            Some(from) => {
                let node = self.nodes.get(&from.node).filter(|node| node.alive);
                node.and_then(|node| node.volumes.content(&from.path))
            }
            None => self.volumes.transfers.get(&receive.transfer).copied(),
        };
        let source = source.filter(|content| !content.is_partial);
        let path = receive.directory.as_ref().map_or("", |it| &it.path);
        let node = self.nodes.get_mut(run.node);
        if let Some(draft) = node.and_then(|it| it.volumes.own_draft(path, &run.order.id)) {
            let damaged = || Problem::new(Code::VolumeDamaged, "the archive has not arrived whole");
            fill(&mut draft.content, source.ok_or_else(damaged)?);
        }
        Ok(())
    }
}
