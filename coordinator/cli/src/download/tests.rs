//! Downloads from a web server that misbehaves. `tests/it/` covers apt, real registries and Helm.

use super::addons;
use super::cache::Cache;
use super::registry::Registries;
use crate::streams::Streams;
use quorate_proto::v1::PlanRequest;
use sha2::{Digest, Sha256};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, LazyLock, Mutex};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const CONTENT: &str = "0123456789";

pub fn cache(folder: &Path) -> Cache<'static> {
    static QUIET: LazyLock<Streams> = LazyLock::new(|| Streams::of_process(true, true, false));
    Cache::open(&QUIET, folder.join("cache")).unwrap()
}

#[test]
fn scratch_files_are_private_in_a_cache_that_is_not() {
    use std::os::unix::fs::MetadataExt;
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("cache")).unwrap();
    let cache = cache(folder.path());
    let file = cache.write_scratch("values.yaml", b"").unwrap();
    let scratch = file.ancestors().nth(2).unwrap();
    assert_eq!(scratch.metadata().unwrap().mode() & 0o777, 0o700);
}

/// `respond` gets the server's address and a request, and returns a status and a body, of which at most `limit` bytes are sent.
pub async fn web_server(
    limit: usize,
    respond: impl Fn(SocketAddr, &str) -> (u16, String) + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 1024];
            let read = stream.read(&mut request).await.unwrap();
            let (status, body) = respond(address, &String::from_utf8_lossy(&request[..read]));
            let response = format!(
                "HTTP/1.1 {status} x\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{}",
                body.len(),
                &body[..limit.min(body.len())]
            );
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    address
}

/// Sends at most `limit` bytes for each request. Returns its URL and the offsets that were requested.
async fn server(limit: usize) -> (String, Arc<Mutex<Vec<usize>>>) {
    let offsets = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&offsets);
    let address = web_server(limit, move |_, request| {
        let offset: usize = request
            .split_once("bytes=")
            .map_or(0, |it| it.1.split('-').next().unwrap().parse().unwrap());
        seen.lock().unwrap().push(offset);
        let status = match offset {
            0 => 200,
            _ if offset < CONTENT.len() => 206,
            _ => 416,
        };
        (status, CONTENT[offset..].to_owned())
    });
    (format!("http://me:hunter2@{}/file", address.await), offsets)
}

fn digest(text: &str) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(text)))
}

#[tokio::test]
async fn a_download_resumes_and_a_damaged_file_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let cache = cache(folder.path());
    let (url, offsets) = server(2).await;

    let path = cache.url(&url, &digest(CONTENT)).await.unwrap();
    cache.url(&url, &digest(CONTENT)).await.unwrap();
    assert_eq!(*offsets.lock().unwrap(), [0, 2, 4, 6, 8]);

    std::fs::write(&path, "0123456780").unwrap();
    let (url, _) = server(10).await;
    cache.url(&url, &digest(CONTENT)).await.unwrap();
    assert_eq!(std::fs::read_to_string(path).unwrap(), CONTENT);
}

#[tokio::test]
async fn other_content_and_a_server_that_sends_nothing_are_errors() {
    let folder = tempfile::tempdir().unwrap();
    let cache = cache(folder.path());
    for limit in [3, 10] {
        let (url, _) = server(limit).await;
        let problem = cache.url(&url, &digest("other")).await.unwrap_err();
        assert!(!format!("{problem:?}").contains("hunter2"), "{problem:?}");
        let cause = format!("its digest is {}", digest(CONTENT));
        assert!(
            limit < 10 || problem.cause.starts_with(&cause),
            "{problem:?}"
        );
    }
    let (url, offsets) = server(0).await;
    assert!(cache.url(&url, &digest(CONTENT)).await.is_err());
    assert_eq!(offsets.lock().unwrap().len(), 3);
}

#[tokio::test]
async fn an_index_may_point_to_a_registry() {
    let folder = tempfile::tempdir().unwrap();
    let cache = cache(folder.path());
    let layer = serde_json::json!({"mediaType": addons::CHART_LAYER, "digest": digest(CONTENT), "size": CONTENT.len()});
    let manifest = serde_json::json!({"layers": [layer]}).to_string();
    let respond = move |host: SocketAddr, request: &str| {
        let body = match request.split(' ').nth(1) {
            Some("/index.yaml") => format!(
                "entries: {{app: [{{version: 1.0.0+a, urls: ['oci://{host}/app']}}, {{version: 2.0.0, urls: ['oci://{host}/app:1.0.0_a']}}]}}"
            ),
            Some("/v2/app/manifests/1.0.0_a") => manifest.clone(),
            _ => CONTENT.to_owned(),
        };
        (200, body)
    };
    let host = web_server(usize::MAX, respond).await;
    for version in ["1.0.0+a", "2.0.0"] {
        let file = format!(
            "{{name: c, distribution: kubeadm, nodes: [], registries: {{'{host}': {{mirrors: ['http://{host}']}}}}, \
             kubernetes: {{addons: [{{chart: app, repo: 'http://{host}', version: {version}}}]}}}}"
        );
        let sources = quorate_spec::addons::sources(&file);
        let mut request = PlanRequest {
            file,
            ..Default::default()
        };
        let registries = Registries::new(&cache, &request);
        let files = addons::attach(&registries, &mut request, &sources)
            .await
            .unwrap();
        assert_eq!(std::fs::read_to_string(&files[0]).unwrap(), CONTENT);
    }
}
