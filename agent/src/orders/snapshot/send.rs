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
    let path = Path::new(&info.location);
    upload(paths, &order.transfer, async |chunks| {
        feed(path, chunks).await
    })
    .await
}

/// The data of an upload, which ends when this is dropped.
pub struct Chunks(mpsc::Sender<SnapshotPart>);

impl Chunks {
    /// False if the call has ended, in which case its response gives the reason.
    pub async fn send(&self, data: Vec<u8>) -> bool {
        self.send_part(Part::Data(data)).await
    }

    async fn send_part(&self, part: Part) -> bool {
        self.0.send(SnapshotPart { part: Some(part) }).await.is_ok()
    }
}

/// Streams what `feed` sends, and fails with the first problem of either side.
pub async fn upload(
    paths: &Paths,
    transfer: &str,
    feed: impl AsyncFnOnce(Chunks) -> Result<(), Problem>,
) -> Result<(), Problem> {
    let identity = AgentIdentity::load(paths)?.ok_or_else(not_enrolled)?;
    let (endpoint, channel) = dial::side_channel(&identity)
        .await
        .map_err(|failure| failure.problem)?;
    let (sender, parts) = mpsc::channel(READ_AHEAD);
    let chunks = Chunks(sender);
    chunks.send_part(Part::Transfer(transfer.to_owned())).await;
    let call = async {
        AgentClient::new(channel)
            .send_snapshot(ReceiverStream::new(parts))
            .await
            .map_err(|status| LinkFailure::from_status(&endpoint, &status).problem)
    };
    tokio::try_join!(feed(chunks), call).map(|_| ())
}

/// A read error truncates the stream. The receiver detects that by comparing the digest.
async fn feed(path: &Path, chunks: Chunks) -> Result<(), Problem> {
    let fail = files::cannot("read a snapshot", path);
    let mut file = File::open(path).await.map_err(fail)?;
    loop {
        let mut data = Vec::with_capacity(ARTIFACT_CHUNK_BYTES);
        let mut next = (&mut file).take(ARTIFACT_CHUNK_BYTES as u64);
        if next.read_to_end(&mut data).await.map_err(fail)? == 0 || !chunks.send(data).await {
            return Ok(());
        }
    }
}
