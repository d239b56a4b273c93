//! The directories of volumes on one node.

use quorate_proto::v1::{
    Code, CopyVolumes, DirectoryState, FileSystem, PathContent, Problem, VolumeDirectory,
    VolumeDisk, VolumePath, VolumeWatch,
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
    /// The node reports that the disk of its volumes has no room.
    pub is_full: bool,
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

pub(crate) struct Draft {
    record: VolumeDirectory,
    pub content: Content,
    /// The ID of the order that works on it.
    locked_by: Option<String>,
}

/// The data in a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// The ID of the last write, which no other write has. An empty directory has 0.
    pub write: u64,
    /// A part is missing, or is of another instant than the rest.
    pub is_partial: bool,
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

    pub(crate) fn own_draft(&mut self, path: &str, order: &str) -> Option<&mut Draft> {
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

    pub(crate) fn begin(&mut self, wanted: &VolumeDirectory, order: &str) -> Result<(), Problem> {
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

    pub(crate) fn publish(&mut self, path: &str, order: &str) {
        if let Some(draft) = self.own_draft(path, order) {
            let record = Some(draft.record.clone());
            let content = draft.content;
            self.drafts.remove(path);
            (self.directories).insert(path.to_owned(), Directory { record, content });
        }
    }

    pub(crate) fn mark(&mut self, wanted: &VolumeDirectory) -> Result<(), Problem> {
        let directory = self.directories.get_mut(&wanted.path);
        let record = directory.and_then(|it| it.record.as_mut());
        let record = record.ok_or_else(|| missing(&wanted.path))?;
        (record.state, record.since_unix_ms) = (wanted.state, wanted.since_unix_ms);
        Ok(())
    }

    pub(crate) fn begin_deletion(&mut self, path: &str, order: &str) -> Result<(), Problem> {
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

    pub(crate) fn end_deletion(&mut self, path: &str, order: &str) {
        if self.own_draft(path, order).is_some() {
            self.drafts.remove(path);
        }
    }

    pub(crate) fn discard_some_copies(
        &mut self,
        copies: &CopyVolumes,
        order: &str,
    ) -> Result<(), Problem> {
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

    pub(crate) fn copy(&mut self, copies: &CopyVolumes, order: &str) -> Result<(), Problem> {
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
                used_bytes: if self.is_full { FREE_BYTES } else { 0 },
                free_bytes: if self.is_full { 0 } else { FREE_BYTES },
                ..FileSystem::default()
            }),
            ..VolumeDisk::default()
        }
    }
}

fn missing(path: &str) -> Problem {
    Problem::new(Code::VolumeMissing, "the directory does not exist").at(path)
}
