//! Relays an etcd snapshot from a node to an admin, or the other way.

use crate::server::Components;
use crate::server::status::{problem, to_status};
use prost::Message;
use quorate_proto::v1::import_snapshot_request::Part;
use quorate_proto::v1::{ExportSnapshotRequest, FileChunk, ImportSnapshotRequest, Problem};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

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

pub async fn import(
    parts: &Components,
    who: &str,
    mut incoming: Streaming<ImportSnapshotRequest>,
) -> Result<(), Problem> {
    let first = incoming
        .message()
        .await
        .map_err(|status| problem(&status))?;
    let Some(Part::Header(mut header)) = first.and_then(|it| it.part) else {
        return Err(super::artifacts::invalid_upload());
    };
    let (transfer, to) = parts.transfers.offer(&header.node)?;
    let mut data = header.keys.take().unwrap_or_default().encode_to_vec();
    // The node notices a stream that ends early, and its result says so.
    let relay = async move {
        while to.send(Ok(FileChunk { data })).await.is_ok() {
            match incoming
                .message()
                .await
                .ok()
                .flatten()
                .and_then(|it| it.part)
            {
                Some(Part::Data(next)) => data = next,
                Some(Part::Header(_)) | None => break,
            }
        }
        drop(to);
        std::future::pending().await
    };
    tokio::select! {
        stored = parts.engine.import_snapshot(who, header, &transfer.id) => stored,
        never = relay => never,
    }
}
