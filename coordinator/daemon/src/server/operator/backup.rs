//! Streams a backup to an admin while it is written, so that it is never fully in memory.

use crate::server::Components;
use crate::server::status::to_status;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::{Code, FileChunk, Problem};
use quorate_setup::backup;
use quorate_store::Transaction;
use std::io::{BufWriter, Write};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Each running backup holds a thread and a copy of the records.
static PERMITS: Semaphore = Semaphore::const_new(2);
/// Chunks written ahead of the network.
const AHEAD: usize = 2;

pub type Chunks = ReceiverStream<Result<FileChunk, Status>>;

pub async fn start(parts: &Components, who: &str) -> Result<Chunks, Problem> {
    let permit = PERMITS.try_acquire().map_err(|_| {
        Problem::new(Code::ExhaustedBackups, "two backups are already running")
            .next("try again when they are done")
    })?;
    // Commit the audit entry first, so that the backup contains it.
    let audit = Transaction::new().audit(who, "backup", "including the CA key");
    parts.store.commit(audit).await?;
    let copy = parts.store.copy();
    let installation = parts.installation();
    let (sender, chunks) = mpsc::channel(AHEAD);
    tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let to = BufWriter::with_capacity(ARTIFACT_CHUNK_BYTES, Sending(sender.clone()));
        if let Err(problem) = backup::write(installation, &copy, to) {
            // The client may have disconnected.
            let _ = sender.blocking_send(Err(to_status(problem)));
        }
    });
    Ok(ReceiverStream::new(chunks))
}

struct Sending(mpsc::Sender<Result<FileChunk, Status>>);

impl Write for Sending {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let part = &bytes[..bytes.len().min(ARTIFACT_CHUNK_BYTES)];
        let data = part.to_vec();
        self.0
            .blocking_send(Ok(FileChunk { data }))
            .map_err(|_| std::io::ErrorKind::BrokenPipe)?;
        Ok(part.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
