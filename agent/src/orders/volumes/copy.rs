//! Copies volumes into new directories while their pods run.

use super::{locate, on_thread, open_source, users};
use crate::context::{Context, Done, Outcome, malformed};
use crate::paths::Paths;
use crate::volumes::directories::{Directory, Draft};
use crate::volumes::failure::{Limit, Result};
use crate::volumes::mirror::Mirror;
use crate::volumes::pause::{Find, Pause};
use crate::volumes::room::Room;
use crate::volumes::tree::Folder;
use crate::volumes::{guard, instant, usage};
use quorate_proto::v1::{Claim, Code, Copied, CopyVolumes, Problem, VolumeDirectory};
use std::collections::BTreeMap;
use std::time::Duration;

pub async fn run(context: &Context, order: &CopyVolumes) -> Done {
    let context = context.clone();
    let order = order.clone();
    let copied = on_thread(move |limit| {
        let claims = order.volumes.iter().filter_map(|it| it.claim.as_ref());
        let names = Vec::from_iter(claims.map(|it| it.name.clone()));
        let find = || users(&context, &names);
        let copied = copy(&context, &order, &find, limit);
        copied.map_err(|failure| failure.explain("copy a volume", &names.join(", ")))
    });
    let copied = copied.await?;
    Ok(Outcome::with(|result| result.copied = Some(copied)))
}

struct Volume<'a> {
    claim: &'a Claim,
    wanted: &'a VolumeDirectory,
    directory: Directory,
}

pub(super) fn copy(
    context: &Context,
    order: &CopyVolumes,
    find: Find,
    limit: &Limit,
) -> Result<Copied> {
    let volumes = volumes(context, order)?;
    if let Some(copied) = existing(&volumes)? {
        return Ok(copied);
    }
    let mut drafts = Vec::new();
    let mut sources = Vec::new();
    for volume in &volumes {
        let path = locate(context, volume.claim, find)?;
        let source = open_source(&path)?;
        let draft = volume.directory.begin(volume.wanted)?;
        let draft = draft.ok_or_else(|| {
            Problem::new(
                Code::VolumeInUse,
                "another order has made one of the copies",
            )
        })?;
        if draft
            .path()
            .canonicalize()?
            .starts_with(path.canonicalize()?)
        {
            let what = "the volume contains the directory for its own copy";
            let problem = Problem::new(Code::VolumeUnwritable, what);
            return Err(problem
                .next("choose a storage.local.directory outside the volume")
                .into());
        }
        drafts.push(draft);
        sources.push(source);
    }
    check_room(&context.paths, &sources, &drafts, limit)?;
    let pairs = sources.into_iter().zip(&drafts);
    let mirrors = pairs.map(|(source, draft)| {
        let room = Room::of(&context.paths, &draft.folder)?;
        Mirror::new(source, &draft.folder, room)
    });
    // The sources close with the mirrors, so that the kubelet can unmount them.
    let copied = instant::Copy {
        peers: None,
        set_priority: &drop,
        replicas: &mut mirrors.collect::<Result<Vec<_>>>()?,
        pods: &mut Pause::new(context, find, guard::launch_in_unit)?,
        limit,
        max_pause: Duration::from_millis(order.max_pause_ms.into()),
    }
    .run()?;
    if let Err(failure) = publish(drafts, &copied, limit) {
        volumes.iter().try_for_each(|it| it.directory.delete())?;
        return Err(failure);
    }
    Ok(copied)
}

fn volumes<'a>(context: &Context, order: &'a CopyVolumes) -> Result<Vec<Volume<'a>>> {
    let mut volumes = Vec::new();
    for volume in &order.volumes {
        let (Some(claim), Some(wanted)) = (&volume.claim, &volume.to) else {
            return Err(malformed("the order has a copy without a claim or a directory").into());
        };
        let directory = Directory::at(&context.paths, &wanted.path)?;
        volumes.push(Volume {
            claim,
            wanted,
            directory,
        });
    }
    Ok(volumes)
}

/// How the copies were made, if they all exist. If only some do, a kill came between their renames. Those are deleted, because the others
/// could not be of the same instant.
fn existing(volumes: &[Volume]) -> Result<Option<Copied>> {
    let mut whole = Vec::new();
    for directory in volumes.iter().map(|it| &it.directory) {
        whole.extend(directory.is_whole()?.then_some(directory));
    }
    if whole.len() == volumes.len() {
        return whole.first().map(|it| it.copied()).transpose();
    }
    whole.iter().try_for_each(|it| it.delete())?;
    Ok(None)
}

/// Copies on one file system need their room together.
fn check_room(paths: &Paths, sources: &[Folder], drafts: &[Draft], limit: &Limit) -> Result<()> {
    let mut needed = BTreeMap::<u64, u64>::new();
    for (source, draft) in sources.iter().zip(drafts) {
        let (device, _) = draft.folder.status.identity;
        let bytes = needed.entry(device).or_default();
        *bytes += usage::of(source, limit)?;
        Room::of(paths, &draft.folder)?.require(*bytes)?;
    }
    Ok(())
}

fn publish(mut drafts: Vec<Draft>, copied: &Copied, limit: &Limit) -> Result<()> {
    for draft in &mut drafts {
        draft.record_copy(copied)?;
        draft.sync()?;
    }
    limit.check()?;
    drafts.into_iter().try_for_each(Draft::publish)
}
