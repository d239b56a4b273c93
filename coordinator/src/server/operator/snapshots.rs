//! Relays an etcd snapshot from a node to an admin.

use crate::server::Components;
use crate::server::status::to_status;
use quorate_proto::v1::{ExportSnapshotRequest, FileChunk, Problem};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

pub type Chunks = ReceiverStream<Result<FileChunk, Status>>;

pub async fn export(
    parts: &Components,
    who: &str,
    request: ExportSnapshotRequest,
) -> Result<Chunks, Problem> {
    let (transfer, sender, receiver) = parts.transfers.open(&request.node)?;
    let engine = parts.engine.clone();
    let who = who.to_owned();
    tokio::spawn(async move {
        let sending = engine.send_snapshot(&who, request, &transfer.id);
        let result = tokio::select! {
            result = sending => result,
            // The operator has disconnected.
            () = sender.closed() => return,
        };
        if let Err(problem) = result {
            let _ = sender.send(Err(to_status(problem))).await;
        }
    });
    Ok(ReceiverStream::new(receiver))
}
