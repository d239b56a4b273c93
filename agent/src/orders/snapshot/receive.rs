//! Receives a snapshot and the cluster's keys from a backup that an admin has opened.

use super::{check_space, stream};
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::files;
use crate::link::dial;
use crate::link::failure::LinkFailure;
use crate::state::identity::{AgentIdentity, not_enrolled};
use crate::state::markers;
use crate::state::order_id::is_order_id;
use crate::state::restored_keys;
use crate::state::snapshot_store::{SnapshotStore, is_cluster_id};
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::{Code, Problem, ReceiveSnapshot, ReceiveSnapshotRequest};
use tokio_stream::StreamExt;
use zeroize::Zeroizing;

pub async fn run(context: &Context, order: &ReceiveSnapshot) -> Done {
    let receiving = tokio::time::timeout(context.time_left(), receive(context, order));
    receiving.await.map_err(|_| stalled())??;
    Ok(Outcome::done())
}

async fn receive(context: &Context, order: &ReceiveSnapshot) -> Result<(), Problem> {
    let paths = &context.paths;
    let cluster = &order.cluster_id;
    // The IDs become file names.
    if !is_cluster_id(cluster) || !order.snapshot.iter().all(|it| is_order_id(&it.id)) {
        return Err(malformed(
            "the order has an invalid snapshot ID or cluster ID",
        ));
    }
    let identity = AgentIdentity::load(paths)?.ok_or_else(not_enrolled)?;
    let (endpoint, channel) = dial::side_channel(&identity)
        .await
        .map_err(|failure| failure.problem)?;
    let failed = |status| LinkFailure::from_status(&endpoint, &status).problem;
    let request = ReceiveSnapshotRequest {
        transfer: order.transfer.clone(),
    };
    let chunks = AgentClient::new(channel)
        .receive_snapshot(request)
        .await
        .map_err(failed)?;
    let mut chunks = chunks
        .into_inner()
        .map(|it| it.map(|it| it.data).map_err(failed));
    let keys = Zeroizing::new(chunks.next().await.ok_or_else(stalled)??);

    if let Some(info) = &order.snapshot {
        check_space(&paths.snapshots(), info.bytes)?;
        let store = SnapshotStore::open(paths, cluster)?;
        let part = store.import_path();
        let saved = stream::write(chunks, &part, stalled).await;
        if !saved
            .as_ref()
            .is_ok_and(|it| (&it.sha256, it.bytes) == (&info.sha256, info.bytes))
        {
            files::remove(&part)?;
            saved?;
            return Err(Problem::new(
                Code::SnapshotDamaged,
                "the snapshot does not match its checksum",
            )
            .next("choose another backup"));
        }
        store.put_from(&part, info.clone())?;
    }
    // A repeated restore sends the keys again, and nothing would remove them from a node that has finished.
    let done = markers::load(paths)?;
    match keys.is_empty() || (done.cluster_id == *cluster && !done.finished.is_empty()) {
        true => Ok(()),
        false => restored_keys::store(paths, &keys),
    }
}

fn stalled() -> Problem {
    Problem::new(Code::TimeoutTransfer, "the snapshot did not arrive in time")
        .next("run the command again")
}
