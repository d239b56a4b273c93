//! Streams artifacts to nodes.

use crate::server::limits::{Bound, Limiter, Permit};
use crate::server::status::to_status;
use quorate_artifacts::Artifacts;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::{ArtifactChunk, Code, Problem};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc::{self, Sender};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// The limit on open downloads, including queued ones. An agent requests four at a time, so a node may have twice what it needs after a
/// restart. One node can never hold more than half of the send permits, even if it reads nothing.
const OPEN: Bound = Bound::new(8192, 16);
/// The number of files sent concurrently. Each buffers a few chunks, about 100 MiB in total.
const MAX_SENDING: usize = 128;
/// Chunks read ahead of the network.
const AHEAD: usize = 1;
/// A receiver that reads no chunk for this long loses its permit. It can resume from its offset.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// A queued download gets an empty chunk this often, because agents treat 30 s of silence as a broken stream.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

pub type Chunks = ReceiverStream<Result<ArtifactChunk, Status>>;

pub struct Fetches {
    artifacts: Arc<Artifacts>,
    permits: Arc<Semaphore>,
    open: Limiter<String>,
}

impl Fetches {
    pub fn new(artifacts: Arc<Artifacts>) -> Self {
        Fetches {
            artifacts,
            permits: Arc::new(Semaphore::new(MAX_SENDING)),
            open: Limiter::new(OPEN),
        }
    }

    /// Fails at once if the artifact does not exist. The content follows when a send permit is free.
    pub async fn start(&self, node: &str, digest: &str, offset: u64) -> Result<Chunks, Problem> {
        let open = self.open.try_acquire(node.to_owned()).ok_or_else(|| {
            Problem::new(Code::ExhaustedDownloads, "too many concurrent downloads")
                .next("wait for running downloads to finish; the agent retries automatically")
        })?;
        let (file, left) = self.artifacts.read(digest, offset).await?;
        let (sender, chunks) = mpsc::channel(AHEAD);
        let permits = Arc::clone(&self.permits);
        tokio::spawn(async move {
            if let Some(send_permit) = send_permit(permits, &sender).await {
                send(file, left, sender, (send_permit, open)).await;
            }
        });
        Ok(ReceiverStream::new(chunks))
    }
}

/// Waits for a send permit. Returns `None` if the receiver disconnects.
async fn send_permit(
    permits: Arc<Semaphore>,
    to: &Sender<Result<ArtifactChunk, Status>>,
) -> Option<OwnedSemaphorePermit> {
    let mut send_permit = pin!(permits.acquire_owned());
    loop {
        tokio::select! {
            send_permit = &mut send_permit => return send_permit.ok(),
            () = to.closed() => return None,
            () = sleep(KEEP_ALIVE_INTERVAL) => drop(to.try_send(Ok(ArtifactChunk::default()))),
        }
    }
}

async fn send(
    mut file: File,
    mut left: u64,
    to: Sender<Result<ArtifactChunk, Status>>,
    _held: (OwnedSemaphorePermit, Permit<String>),
) {
    while left > 0 {
        let chunk = next(&mut file, left).await;
        let failed = chunk.is_err();
        left -= chunk.as_ref().map_or(0, |data| data.len() as u64);
        let chunk = chunk.map(|data| ArtifactChunk { data }).map_err(to_status);
        let sent = timeout(STALL_TIMEOUT, to.send(chunk)).await;
        if failed || !matches!(sent, Ok(Ok(()))) {
            return;
        }
    }
}

/// Reads one chunk, which is full unless it is the last.
async fn next(file: &mut File, left: u64) -> Result<Vec<u8>, Problem> {
    let size =
        usize::try_from(left).map_or(ARTIFACT_CHUNK_BYTES, |left| left.min(ARTIFACT_CHUNK_BYTES));
    let mut data = vec![0; size];
    let read = file.read_exact(&mut data).await;
    read.map_err(|error| Problem::new(Code::File, format!("cannot read an artifact: {error}")))?;
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_queued_download_gets_keep_alives() {
        let permits = Arc::new(Semaphore::new(0));
        let (sender, mut chunks) = mpsc::channel::<Result<ArtifactChunk, Status>>(AHEAD);
        let receiver = async {
            for _ in 0..3 {
                let chunk = timeout(2 * KEEP_ALIVE_INTERVAL, chunks.recv()).await;
                assert!(chunk.unwrap().unwrap().unwrap().data.is_empty());
            }
            permits.add_permits(1);
        };
        let (got, ()) = tokio::join!(send_permit(Arc::clone(&permits), &sender), receiver);
        assert!(got.is_some());
    }
}
