//! Receives the upload of an artifact.

use crate::server::Components;
use crate::server::status::problem;
use bytes::Bytes;
use quorate_artifacts::{Chunks, Upload};
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::*;
use tokio_stream::StreamExt;
use tonic::Streaming;

pub async fn add(
    parts: &Components,
    who: &str,
    mut incoming: Streaming<AddArtifactRequest>,
) -> Result<AddArtifactResponse, Problem> {
    let first = incoming
        .message()
        .await
        .map_err(|status| problem(&status))?;
    let Some(Part::Header(header)) = first.and_then(|first| first.part) else {
        return Err(invalid_upload());
    };
    let digest = header.digest.clone();
    let chunks: Chunks<'_> = Box::pin(incoming.map(|part| match part.map(|part| part.part) {
        Ok(Some(Part::Data(data))) => Ok(Bytes::from(data)),
        Ok(Some(Part::Header(_)) | None) => Err(invalid_upload()),
        Err(status) => Err(problem(&status)),
    }));
    let upload = parts.artifacts.receive(who, header, chunks).await?;
    // A standby that takes longer goes on copying, and the next apply waits for it.
    let _ = parts.coordinators.artifacts_copied().await;
    Ok(AddArtifactResponse {
        digest,
        already_there: upload == Upload::AlreadyThere,
    })
}

pub fn invalid_upload() -> Problem {
    Problem::new(
        Code::InvalidUpload,
        "an upload must be one header followed by data",
    )
}
