//! Streams a snapshot to the coordinator.

use crate::context::{Context, Done, Outcome};
use crate::host::files;
use crate::link::dial;
use crate::link::failure::LinkFailure;
use crate::paths::Paths;
use crate::state::identity::{AgentIdentity, not_enrolled};
use crate::state::order_id::is_order_id;
use crate::state::snapshot_store::{SnapshotStore, is_cluster_id, unknown};
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::snapshot_part::Part;
use quorate_proto::v1::{Code, Problem, SendSnapshot, SnapshotPart};
use std::path::Path;
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// How many chunks are read ahead of the network.
const READ_AHEAD: usize = 2;

pub async fn run(context: &Context, order: &SendSnapshot) -> Done {
    let cluster = &context.cluster()?.id;
    let sending = send(&context.paths, cluster, order);
    match tokio::time::timeout(context.time_left(), sending).await {
        Ok(sent) => sent.map(|()| Outcome::done()),
        Err(_) => Err(
            Problem::new(Code::TimeoutTransfer, "the snapshot was not sent in time")
                .next("copy the snapshot file from the node by other means, such as scp"),
        ),
    }
}

async fn send(paths: &Paths, cluster: &str, order: &SendSnapshot) -> Result<(), Problem> {
    if !is_order_id(&order.snapshot) || !is_cluster_id(cluster) {
        return Err(unknown(&order.snapshot));
    }
    let info = SnapshotStore::open(paths, cluster)?
        .get(&order.snapshot)
        .ok_or_else(|| unknown(&order.snapshot))?;
    let identity = AgentIdentity::load(paths)?.ok_or_else(not_enrolled)?;
    let (endpoint, channel) = dial::side_channel(&identity)
        .await
        .map_err(|failure| failure.problem)?;
    let (sender, parts) = mpsc::channel(READ_AHEAD);
    let path = Path::new(&info.location).to_owned();
    let transfer = order.transfer.clone();
    let reading = tokio::spawn(async move { feed(&path, transfer, sender).await });
    let answer = AgentClient::new(channel)
        .send_snapshot(ReceiverStream::new(parts))
        .await;
    // A local error explains the coordinator's error, so it takes precedence.
    if let Ok(Err(problem)) = reading.await {
        return Err(problem);
    }
    answer
        .map(|_| ())
        .map_err(|status| LinkFailure::from_status(&endpoint, &status).problem)
}

/// A read error truncates the stream. The receiver detects that by comparing the digest.
async fn feed(
    path: &Path,
    transfer: String,
    sender: mpsc::Sender<SnapshotPart>,
) -> Result<(), Problem> {
    let fail = files::cannot("read a snapshot", path);
    let mut file = File::open(path).await.map_err(fail)?;
    let mut part = Part::Transfer(transfer);
    loop {
        let sending = sender.send(SnapshotPart { part: Some(part) });
        if sending.await.is_err() {
            // The call has ended, and its response gives the reason.
            return Ok(());
        }
        let mut data = Vec::with_capacity(ARTIFACT_CHUNK_BYTES);
        let mut next = (&mut file).take(ARTIFACT_CHUNK_BYTES as u64);
        if next.read_to_end(&mut data).await.map_err(fail)? == 0 {
            return Ok(());
        }
        part = Part::Data(data);
    }
}
