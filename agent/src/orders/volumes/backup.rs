//! Backs up the volumes of some pods. The coordinator encrypts and stores the packs, and tells when the other orders' pods are paused.

mod call;

use super::{beside, locate, on_thread, open_source, users};
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::priority::Priority;
use crate::state::order_id::unit_of;
use crate::volumes::backup::{scratch, tidy_caches};
use crate::volumes::failure::{Limit, Result};
use crate::volumes::pause::{Find, Pause};
use crate::volumes::room::Room;
use crate::volumes::{guard, instant};
use call::Call;
use quorate_proto::packs::PackId;
use quorate_proto::v1::{Copied, SendBackup, VolumeTree};
use quorate_proto::volumes::is_uid;
use quorate_volume::backup::{Backup, Key, Scratch, Setup, threads};
use std::time::Duration;
use tokio::runtime::Handle;

const ROOM_CHECK_EVERY: Duration = Duration::from_millis(500);

pub async fn run(context: &Context, order: &SendBackup) -> Done {
    if !order.claims.iter().all(|claim| is_uid(&claim.uid)) {
        return Err(malformed("the order names a claim without a UID"));
    }
    let call = Call::open(&context.paths, &order.transfer).await?;
    let (context, order) = (context.clone(), order.clone());
    let copied = on_thread(move |limit| {
        let names = Vec::from_iter(order.claims.iter().map(|it| it.name.clone()));
        let copied = back_up(&context, &order, &call, &|| users(&context, &names), limit);
        let ended = call.end();
        let copied = copied.and_then(|copied| ended.map(|()| copied));
        copied.map_err(|failure| failure.explain("back up a volume", &names.join(", ")))
    });
    let copied = copied.await?;
    Ok(Outcome::with(|result| result.copied = Some(copied)))
}

fn back_up(
    context: &Context,
    order: &SendBackup,
    call: &Call,
    find: Find,
    limit: &Limit,
) -> Result<Copied> {
    let paths = &context.paths;
    let mut volumes = Vec::new();
    let mut rooms = Vec::new();
    for claim in &order.claims {
        let offer = call.offer(limit)?;
        let source = open_source(&locate(context, claim, find)?)?;
        let (folder, room) = scratch(paths, &source)?;
        volumes.push((source, offer, folder));
        rooms.push((
            move |bytes| room.spend(bytes),
            paths.backup_caches().join(&claim.uid),
        ));
    }
    tidy_caches(paths)?;
    let threads = threads()?;
    let sites = Vec::from_iter((0..volumes.len() as u32).map(|volume| call.site(volume)));
    let mut backups = Vec::new();
    for (((source, offer, folder), (spend, cache)), site) in
        volumes.into_iter().zip(&rooms).zip(&sites)
    {
        let setup = Setup {
            source,
            cache,
            key: Key::new(&offer.key),
            offered: offer.packs.into_iter().map(PackId).collect(),
            site,
            scratch: Scratch { folder, spend },
            threads: &threads,
        };
        backups.push(Backup::open(setup, limit)?);
    }
    let disk = |backup: &Backup| Ok((Room::of(paths, backup.source())?, backup.valve()));
    let disks = backups.iter().map(disk).collect::<Result<Vec<_>>>()?;
    let relieve = || {
        let mut full = disks.iter().filter(|(room, _)| room.require(0).is_err());
        full.try_for_each(|(_, valve)| valve.open())
    };
    relieve()?;
    let copied = beside(ROOM_CHECK_EVERY, relieve, || {
        copy(context, order, call, find, &mut backups, limit)
    })
    .flatten();
    if copied.is_err() {
        for (volume, backup) in (0..).zip(backups) {
            // The first failure is the one that matters.
            let _ = backup
                .abandon()
                .map(|packs| call.send_tree(tree(volume, packs)));
        }
    }
    copied
}

fn copy(
    context: &Context,
    order: &SendBackup,
    call: &Call,
    find: Find,
    backups: &mut [Backup],
    limit: &Limit,
) -> Result<Copied> {
    let set_priority = |priority: Priority| {
        if let Err(problem) = Handle::current().block_on(priority.take(&unit_of(&context.order.id)))
        {
            context.warn(problem);
        }
    };
    let copied = instant::Copy {
        replicas: backups,
        pods: &mut Pause::new(context, find, guard::launch_in_unit)?,
        peers: Some(call),
        set_priority: &set_priority,
        limit,
        max_pause: Duration::from_millis(order.max_pause_ms.into()),
    }
    .run()?;
    for (volume, backup) in (0..).zip(backups) {
        let stored = backup.finish(limit)?;
        call.send_tree(VolumeTree {
            root: stored.root,
            bytes: stored.bytes,
            ..tree(volume, stored.packs)
        })?;
    }
    Ok(copied)
}

fn tree(volume: u32, packs: impl IntoIterator<Item = PackId>) -> VolumeTree {
    VolumeTree {
        volume,
        packs: packs.into_iter().map(|pack| pack.0).collect(),
        ..VolumeTree::default()
    }
}
