//! Tests of uploads and downloads.

use crate::server::MAX_AGE;
use crate::testing::*;
use quorate_artifacts::testing::header_of;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::*;
use std::time::Duration;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

fn content() -> Vec<u8> {
    (0..3 * ARTIFACT_CHUNK_BYTES + 17)
        .map(|at| (at % 251) as u8)
        .collect()
}

fn header(content: &[u8]) -> ArtifactRef {
    ArtifactRef {
        name: "images.tar".to_owned(),
        kind: ArtifactKind::Image as i32,
        images: vec!["registry.k8s.io/pause:3.10".to_owned()],
        ..header_of(content)
    }
}

#[tokio::test]
async fn only_an_upload_can_be_downloaded_from_any_offset() {
    let env = TestEnv::new().await;
    let content = content();
    let mut header = header(&content);
    let digest = header.digest.clone();
    for already_there in [false, true] {
        let added = env.upload(header.clone(), &content).await.unwrap();
        assert_eq!(added.already_there, already_there);
    }

    // Adding an image archive again makes it the newest.
    header.sequence = 2;
    assert_eq!(env.artifacts().await, [header]);

    let node = env.node("n1").await;
    let mut client = node.client().await.unwrap();
    for offset in [0, 5, ARTIFACT_CHUNK_BYTES, content.len()] {
        let request = FetchArtifactRequest {
            digest: digest.clone(),
            offset: offset as u64,
        };
        let mut chunks = client.fetch_artifact(request).await.unwrap().into_inner();
        let mut got = Vec::new();
        while let Some(chunk) = chunks.message().await.unwrap() {
            got.extend(chunk.data);
        }
        assert!(got == content[offset..], "offset {offset}");
    }
    for digest in ["sha256:../../ca/ca.key", "", &header_of(b"x").digest] {
        let digest = digest.to_owned();
        let refused = client.fetch_artifact(FetchArtifactRequest { digest, offset: 0 });
        assert_eq!(refused.await.unwrap_err().code(), Code::NotFound);
    }
}

#[tokio::test]
async fn an_upload_without_a_header_is_refused() {
    let env = TestEnv::new().await;
    let mut operator = env.as_admin().await;
    let headless = upload_part(Part::Data(content()));
    let refused = operator.add_artifact(tokio_stream::iter([headless])).await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);
}

#[tokio::test]
async fn an_old_connection_stays_open_only_for_a_volume() {
    let env = TestEnv::new().await;
    let mut first = env.as_admin().await;
    let mut second = env.as_admin().await;
    let (volume, parts) = tokio::sync::mpsc::channel(1);
    let lengthy =
        tokio::spawn(async move { first.import_volume(ReceiverStream::new(parts)).await });
    let other = tokio::spawn(async move { second.add_artifact(tokio_stream::pending()).await });
    for _ in 0..2 {
        // The connections answer their pings meanwhile.
        tokio::time::sleep(Duration::from_millis(500)).await;
        tokio::time::pause();
        tokio::time::advance(MAX_AGE).await;
        tokio::time::resume();
    }
    other.await.unwrap().unwrap_err();
    tokio::time::sleep(Duration::from_millis(200)).await;
    drop(volume);
    let answer = lengthy.await.unwrap().unwrap_err();
    assert!(answer.message().contains("its header"), "{answer}");
}
