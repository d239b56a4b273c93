//! Tests of invalid uploads and of download limits.

use crate::testing::*;
use quorate_artifacts::testing::{CONTENT, header, header_of};
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::*;
use tokio_stream::StreamExt;
use tonic::Code;

#[tokio::test]
async fn names_and_digests_cannot_traverse_paths() {
    let env = TestEnv::new().await;
    let names = [
        "../../etc/cron.d/x",
        "/etc/passwd",
        "a/b",
        "a\0b",
        "a\nb",
        "..",
        ".",
        ".hidden",
        "",
        &"x".repeat(256),
    ];
    for name in names {
        let mut header = header();
        header.name = name.to_owned();
        let refused = env.upload(header, CONTENT).await;
        assert_eq!(code_of(refused), "invalid-artifact", "{name:?}");
    }
    for digest in [
        "sha256:../../ca/ca.key",
        "",
        "sha256:",
        "../x",
        &format!("sha512:{}", "0".repeat(64)),
    ] {
        let mut header = header();
        header.digest = digest.to_owned();
        let refused = env.upload(header, CONTENT).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{digest:?}");
    }
    assert_eq!(env.artifact_files(), 0);
    assert!(!env.state().join("etcd").exists());
}

#[tokio::test]
async fn a_truncated_or_altered_upload_leaves_no_files() {
    let env = TestEnv::new().await;
    let mut longer = header();
    longer.size += 1;
    for (header, content) in [
        (header(), &CONTENT[..0]),
        (header(), &CONTENT[..9]),
        (header(), &b"\x7fELF same program"[..]),
        (longer, CONTENT),
        (header(), &b"\x7fELF some program and more"[..]),
    ] {
        let refused = env.upload(header, content).await.unwrap_err();
        assert_eq!(problem(&refused).code, "invalid-content");
    }
    // The sender disconnects during the upload.
    let (sender, parts) = tokio::sync::mpsc::channel(4);
    for part in [Part::Header(header()), Part::Data(CONTENT[..4].to_vec())] {
        sender.send(upload_part(part)).await.unwrap();
    }
    let mut admin = env.as_admin().await;
    let upload = tokio::spawn(async move {
        let parts = tokio_stream::wrappers::ReceiverStream::new(parts);
        admin.add_artifact(parts).await.map(|_| ())
    });
    until(|| async { env.artifact_files() > 0 }).await;
    upload.abort();
    drop(sender);
    until(|| async { env.artifact_files() == 0 }).await;

    assert!(env.artifacts().await.is_empty());
    env.upload(header(), CONTENT).await.unwrap();
}

#[tokio::test]
async fn downloads_are_limited_per_node() {
    let env = TestEnv::new().await;
    // Larger than the stream window, so that an unread download stalls.
    let content = vec![7; 8 * 1024 * 1024];
    let header = header_of(&content);
    env.upload(header.clone(), &content).await.unwrap();

    let greedy = env.node("n1").await;
    let other = env.node("n2").await;
    let fetch = async |node: &TestNode| {
        let request = FetchArtifactRequest {
            digest: header.digest.clone(),
            offset: 0,
        };
        let mut client = node.client().await.unwrap();
        let answer = client.fetch_artifact(request).await;
        answer.map(|stream| (client, stream.into_inner()))
    };
    let mut open = Vec::new();
    let refused = loop {
        // The limit is per node, so it also applies across connections.
        match fetch(&greedy).await {
            Ok(download) => open.push(download),
            Err(status) => break status,
        }
        assert!(open.len() < 64, "there is no bound");
    };
    assert_eq!(problem(&refused).code, "exhausted-downloads");
    let (_client, mut stream) = fetch(&other).await.unwrap();
    let mut got = 0;
    while let Some(chunk) = stream.next().await {
        got += chunk.unwrap().data.len();
    }
    assert_eq!(got, content.len());
    // Closed downloads release their permits.
    open.clear();
    until(|| async { fetch(&greedy).await.is_ok() }).await;
}
