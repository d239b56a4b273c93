//! The effects of orders on a node's directories.

use super::Content;
use crate::{Execution, Model};
use quorate_proto::v1::{
    Code, Consistency, Copied, CopyVolumes, Problem, ReceiveVolume, VolumeDirectory,
};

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
                    at_common_instant: false,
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
