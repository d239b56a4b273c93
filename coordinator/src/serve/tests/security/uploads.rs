//! Tests of invalid uploads and of download limits.

use super::super::bench::*;
use crate::artifacts::tests::{CONTENT, header, header_of};
use crate::server::problem;
use quorate_proto::v1::add_artifact_request::Part;
use quorate_proto::v1::*;
use std::time::Duration;
use tokio_stream::StreamExt;
use tonic::Code;

fn kept(bench: &Bench) -> Vec<String> {
    let entries = std::fs::read_dir(bench.state().join("artifacts")).unwrap();
    entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect()
}

#[tokio::test]
async fn names_and_digests_lead_nowhere_else() {
    let bench = Bench::new().await;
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
    ];
    let names = names
        .map(str::to_owned)
        .into_iter()
        .chain(["x".repeat(256)]);
    for name in names {
        let mut header = header();
        header.name.clone_from(&name);
        let refused = bench.upload(header, CONTENT).await;
        assert_eq!(
            problem(&refused.unwrap_err()).code,
            "invalid-artifact",
            "{name:?}"
        );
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
        let refused = bench.upload(header, CONTENT).await;
        assert_eq!(
            refused.unwrap_err().code(),
            Code::InvalidArgument,
            "{digest:?}"
        );
    }
    assert!(kept(&bench).is_empty());
    assert!(!bench.state().join("etcd").exists());
}

#[tokio::test]
async fn an_upload_that_is_cut_or_changed_leaves_nothing() {
    let bench = Bench::new().await;
    let other = b"\x7fELF some program!".len() as u64;
    for (header, content) in [
        (header(), &CONTENT[..9]),
        (header(), &b"\x7fELF same program"[..]),
        (
            ArtifactRef {
                size: other,
                ..header()
            },
            CONTENT,
        ),
        (header(), &b"\x7fELF some program and more"[..]),
    ] {
        let refused = bench.upload(header, content).await.unwrap_err();
        assert_eq!(problem(&refused).code, "invalid-content");
    }
    // The sender disconnects during the upload.
    let (sender, parts) = tokio::sync::mpsc::channel(4);
    sender
        .send(upload_part(Part::Header(header())))
        .await
        .unwrap();
    sender
        .send(upload_part(Part::Data(CONTENT[..4].to_vec())))
        .await
        .unwrap();
    let mut admin = bench.operator(&bench.admin).await;
    let upload = tokio::spawn(async move {
        let parts = tokio_stream::wrappers::ReceiverStream::new(parts);
        admin.add_artifact(parts).await.map(|_| ())
    });
    until(|| async { !kept(&bench).is_empty() }).await;
    upload.abort();
    drop(sender);
    until(|| async { kept(&bench).is_empty() }).await;
    let mut admin = bench.operator(&bench.admin).await;
    let listed = admin
        .list_artifacts(ListArtifactsRequest {})
        .await
        .unwrap()
        .into_inner();
    assert!(listed.artifacts.is_empty());
    bench.upload(header(), CONTENT).await.unwrap();
}

#[tokio::test]
async fn one_node_cannot_take_the_downloads_of_all() {
    let bench = Bench::new().await;
    // Larger than the stream window, so that an unread download stalls.
    let content = vec![7; 8 * 1024 * 1024];
    let header = header_of(&content);
    bench.upload(header.clone(), &content).await.unwrap();

    let (greedy, other) = (bench.node("n1").await, bench.node("n2").await);
    let request = || FetchArtifactRequest {
        digest: header.digest.clone(),
        offset: 0,
    };
    let mut open = Vec::new();
    let refused = loop {
        // The limit is per node, so it also applies across connections.
        let mut client = greedy.client().await.unwrap();
        match client.fetch_artifact(request()).await {
            Ok(stream) => open.push((client, stream)),
            Err(status) => break status,
        }
        assert!(open.len() < 64, "there is no bound");
    };
    assert_eq!(problem(&refused).code, "exhausted-downloads");
    let mut stream = other
        .client()
        .await
        .unwrap()
        .fetch_artifact(request())
        .await
        .unwrap()
        .into_inner();
    let mut got = 0;
    while let Some(chunk) = stream.next().await {
        got += chunk.unwrap().data.len();
    }
    assert_eq!(got, content.len());
    // Closed downloads release their permits.
    open.clear();
    until(|| async {
        let mut client = greedy.client().await.unwrap();
        client.fetch_artifact(request()).await.is_ok()
    })
    .await;
}
