//! Tests of artifact uploads and downloads.

use crate::testing::*;
use quorate_artifacts::testing::header_of;
use quorate_proto::limits::ARTIFACT_CHUNK_BYTES;
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::*;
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
