//! Relays the data of a volume to a node, from an admin or from the node that it replaces. The receiver notices an archive that ends early.

use super::Components;
use super::status::{problem, to_status};
use crate::transfers::Receiver;
use quorate_proto::v1::import_volume_request::Part;
use quorate_proto::v1::{
    Code, FileChunk, ImportProgress, ImportVolumeRequest, Problem, ReceiveVolumeRequest,
};
use tonic::Streaming;

/// Returns the progress if the header only asks for it.
pub async fn import(
    parts: &Components,
    who: &str,
    mut incoming: Streaming<ImportVolumeRequest>,
) -> Result<Option<ImportProgress>, Problem> {
    let first = incoming
        .message()
        .await
        .map_err(|status| problem(&status))?;
    let Some(Part::Header(header)) = first.and_then(|it| it.part) else {
        return Err(Problem::new(
            Code::MissingTransfer,
            "the upload does not begin with its header",
        ));
    };
    let (transfer, to) = parts.transfers.offer(&header.node)?;
    let relay = async move {
        while let Ok(Some(ImportVolumeRequest {
            part: Some(Part::Data(data)),
        })) = incoming.message().await
        {
            if to.send(Ok(FileChunk { data })).await.is_err() {
                break;
            }
        }
        drop(to);
        std::future::pending().await
    };
    tokio::select! {
        stored = parts.engine.import_volume(who, header, &transfer.id) => stored,
        never = relay => never,
    }
}

/// The data that is meant for this node.
pub fn receive(
    parts: &Components,
    node: &str,
    request: &ReceiveVolumeRequest,
) -> Result<Receiver, Problem> {
    let unexpected = || Problem::new(Code::MissingTransfer, "nothing is sending this volume");
    if !request.transfer.is_empty() {
        return parts
            .transfers
            .accept(&request.transfer, node)
            .ok_or_else(unexpected);
    }
    let (from, path) = parts
        .engine
        .carried_from(node, &request.order)?
        .ok_or_else(unexpected)?;
    let (transfer, sender, receiver) = parts.transfers.open(&from)?;
    let engine = parts.engine.clone();
    tokio::spawn(async move {
        let sent = tokio::select! {
            sent = engine.send_volume(&from, path, &transfer.id) => sent,
            () = sender.closed() => return,
        };
        if let Err(problem) = sent {
            let _ = sender.send(Err(to_status(problem))).await;
        }
    });
    Ok(receiver)
}
