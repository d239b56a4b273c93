//! Downloads from a web server that misbehaves. `tests/it/` covers apt, real registries and Helm.

use super::addons;
use super::cache::Cache;
use crate::cli::streams::Streams;
use quorate_proto::v1::PlanRequest;
use sha2::{Digest, Sha256};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const CONTENT: &str = "0123456789";

/// Sends at most `limit` bytes for each request. Returns its URL and the offsets that were requested.
async fn server(limit: usize) -> (String, Arc<Mutex<Vec<usize>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://me:hunter2@{}/file", listener.local_addr().unwrap());
    let offsets = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&offsets);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 1024];
            let read = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..read]);
            let offset = request
                .split_once("bytes=")
                .map_or(0, |it| it.1.split('-').next().unwrap().parse().unwrap());
            seen.lock().unwrap().push(offset);
            let rest = &CONTENT[offset..];
            let status = if rest.is_empty() {
                416
            } else if offset > 0 {
                206
            } else {
                200
            };
            let response = format!(
                "HTTP/1.1 {status} x\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{}",
                rest.len(),
                &rest[..limit.min(rest.len())]
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    (url, offsets)
}

fn setup() -> (Streams, tempfile::TempDir) {
    let streams = Streams::of_process(true, true, false);
    (streams, tempfile::tempdir().unwrap())
}

fn digest(text: &str) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(text)))
}

#[tokio::test]
async fn a_download_resumes_and_a_damaged_file_is_replaced() {
    let (streams, folder) = setup();
    let cache = Cache::open(&streams, folder.path().to_owned()).unwrap();
    let (url, offsets) = server(2).await;

    let path = cache.url(&url, &digest(CONTENT)).await.unwrap();
    cache.url(&url, &digest(CONTENT)).await.unwrap();
    assert_eq!(*offsets.lock().unwrap(), [0, 2, 4, 6, 8]);

    std::fs::write(&path, "0123456780").unwrap();
    cache
        .url(&server(10).await.0, &digest(CONTENT))
        .await
        .unwrap();
    assert_eq!(std::fs::read_to_string(path).unwrap(), CONTENT);
}

#[tokio::test]
async fn other_content_and_a_server_that_sends_nothing_are_errors() {
    let (streams, folder) = setup();
    let cache = Cache::open(&streams, folder.path().to_owned()).unwrap();
    for limit in [3, 10] {
        let problem = cache
            .url(&server(limit).await.0, &digest("other"))
            .await
            .unwrap_err();
        assert!(!format!("{problem:?}").contains("hunter2"), "{problem:?}");
        assert!(
            limit < 10
                || problem
                    .cause
                    .starts_with(&format!("its digest is {}", digest(CONTENT))),
            "{problem:?}"
        );
    }
    let (url, offsets) = server(0).await;
    assert!(cache.url(&url, &digest(CONTENT)).await.is_err());
    assert_eq!(offsets.lock().unwrap().len(), 3);
}

#[tokio::test]
async fn an_index_may_point_to_a_registry() {
    let (streams, folder) = setup();
    let cache = Cache::open(&streams, folder.path().to_owned()).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let host = listener.local_addr().unwrap().to_string();
    let index = format!(
        "entries: {{app: [{{version: 1.0.0+a, urls: ['oci://{host}/app']}}, {{version: 2.0.0, urls: ['oci://{host}/app:1.0.0_a']}}]}}"
    );
    let layer = serde_json::json!({"mediaType": addons::CHART_LAYER, "digest": digest(CONTENT), "size": CONTENT.len()});
    let manifest = serde_json::json!({"layers": [layer]}).to_string();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 1024];
            let read = stream.read(&mut request).await.unwrap();
            let body = match String::from_utf8_lossy(&request[..read]).split(' ').nth(1) {
                Some("/index.yaml") => &index,
                Some("/v2/app/manifests/1.0.0_a") => &manifest,
                _ => CONTENT,
            };
            let response = format!("HTTP/1.1 200 x\r\nconnection: close\r\n\r\n{body}");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    for version in ["1.0.0+a", "2.0.0"] {
        let file = format!(
            "{{name: c, distribution: kubeadm, nodes: [], registries: {{'{host}': {{mirrors: ['http://{host}']}}}}, \
             kubernetes: {{addons: [{{chart: app, repo: 'http://{host}', version: {version}}}]}}}}"
        );
        let sources = crate::spec::addons::sources(&file);
        let mut request = PlanRequest {
            file,
            ..Default::default()
        };
        let registries = addons::registries(&cache, &request);
        let files = addons::attach(&registries, &mut request, &sources)
            .await
            .unwrap();
        assert_eq!(std::fs::read_to_string(&files[0]).unwrap(), CONTENT);
    }
}
