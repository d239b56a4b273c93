//! Streams a snapshot of the local member to a file, verifies etcd's checksum, and adds it to the snapshot store.

mod decrypt;
pub mod import;
pub mod receive;
pub mod send;
pub(super) mod stream;
pub mod verify;

use super::preflight::disk;
use crate::context::{Context, Done, Outcome};
use crate::etcd::{EtcdAccess, EtcdClient};
use crate::host::clock::now_ms;
use crate::host::files::nearest_existing;
use crate::paths::Paths;
use crate::state::order_id::is_order_id;
use crate::state::snapshot_store::{SnapshotStore, is_cluster_id};
use quorate_proto::v1::{Code, Problem, SnapshotInfo, TakeSnapshot};
use std::path::Path;
use std::time::Duration;

/// The timeout for one call to the local member. The first chunk of a snapshot waits for etcd to open its database.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Space that must stay free after the snapshot. etcd's data is often on the same disk, and etcd stops when that is full.
const RESERVE_BYTES: u64 = 1024 * 1024 * 1024;
/// The coordinator requests fewer. This limits the disk space that a mistake can use.
const MAX_KEPT: usize = 100;

pub async fn run(context: &Context, order: &TakeSnapshot) -> Done {
    let cluster = context.cluster()?;
    let access = EtcdAccess::required(&context.paths)?;
    let info = take(&context.paths, &cluster.id, &access, order).await?;
    context.say(format!(
        "snapshot {} of {} bytes at revision {}",
        info.id, info.bytes, info.revision
    ));
    Ok(Outcome::with(|result| result.snapshot = Some(info)))
}

async fn take(
    paths: &Paths,
    cluster: &str,
    access: &EtcdAccess,
    order: &TakeSnapshot,
) -> Result<SnapshotInfo, Problem> {
    // The snapshot ID and the cluster ID become file names.
    let kept = usize::try_from(order.keep).unwrap_or(MAX_KEPT);
    if !is_order_id(&order.snapshot) || !is_cluster_id(cluster) || !(1..=MAX_KEPT).contains(&kept) {
        return Err(Problem::new(
            Code::OrderMalformed,
            "the order has an invalid snapshot ID, cluster ID or retention count",
        )
        .next("install the same version of quorate on the coordinator and on this node"));
    }
    let store = SnapshotStore::open(paths, cluster)?;
    if let Some(present) = store.get(&order.snapshot) {
        store.prune(kept, &order.pinned, &order.snapshot)?;
        return Ok(present);
    }
    let client = EtcdClient::new(access, CALL_TIMEOUT);
    let status = client.status().await?;
    if status.is_learner {
        return Err(Problem::new(
            Code::MemberIsLearner,
            "cannot take a snapshot of this member: it is a learner, and its data may be outdated",
        ));
    }
    let size = u64::try_from(status.db_size).unwrap_or_default();
    check_space(&paths.snapshots(), size)?;
    let saved = stream::save(&client, &store.part()).await?;
    let header = status.header.unwrap_or_default();
    let info = SnapshotInfo {
        id: order.snapshot.clone(),
        taken_unix_ms: now_ms(),
        bytes: saved.bytes,
        sha256: saved.sha256,
        revision: u64::try_from(header.revision).unwrap_or_default(),
        etcd_version: status.version,
        location: String::new(),
    };
    let interim = Duration::from_secs(order.interim_seconds.into());
    store.mark_if_interim(&info, interim)?;
    let info = store.put(info)?;
    store.prune(kept, &order.pinned, &order.snapshot)?;
    Ok(info)
}

fn check_space(folder: &Path, size: u64) -> Result<(), Problem> {
    let folder = nearest_existing(folder.to_owned());
    let (free, _) = disk::space(&folder)?;
    evaluate_space(free, size).map_err(|problem| problem.at(folder.display().to_string()))
}

fn evaluate_space(free: u64, size: u64) -> Result<(), Problem> {
    let needed = size.saturating_add(RESERVE_BYTES);
    if free >= needed {
        return Ok(());
    }
    Err(Problem::new(
        Code::LittleSpace,
        format!("a snapshot of {size} bytes needs {needed} bytes of free space, but only {free} are available"),
    )
    .because("the snapshot could fill the disk, which would stop etcd")
    .next("free space or enlarge the disk"))
}

#[cfg(test)]
pub(crate) mod tests;
