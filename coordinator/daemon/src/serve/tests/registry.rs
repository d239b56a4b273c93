//! Pushes to the registry.

use crate::testing::{TestEnv, until};
use quorate_artifacts::digest_of as digest;
use quorate_proto::v1::{ArtifactKind, CreateTokenRequest};
use quorate_spec::addons::{Location, Source};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const CONFIG: &[u8] = br#"{"os":"linux","architecture":"arm64","rootfs":{}}"#;
const CHART: &str = "application/vnd.cncf.helm.chart.content.v1.tar+gzip";

struct Pusher {
    env: TestEnv,
    password: String,
}

impl Pusher {
    async fn new() -> Self {
        let env = TestEnv::new().await;
        let request = CreateTokenRequest {
            push: "r.test/shop".into(),
            ..Default::default()
        };
        let password = env.create_token(request).await;
        Pusher { env, password }
    }

    /// Returns the whole response, which must have this status. A `length` beyond the body breaks the request off.
    async fn send(&self, status: u16, request: &str, body: &[u8], length: usize) -> String {
        let config = quorate_pki::plain_https_client_config(&self.env.admin.ca_bundle_pem, None);
        let address = self.env.daemon.enroll_address;
        let socket = tokio::net::TcpStream::connect(address).await.unwrap();
        let tls = tokio_rustls::TlsConnector::from(Arc::new(config.unwrap()));
        let mut stream = tls.connect(address.ip().into(), socket).await.unwrap();
        let login = data_encoding::BASE64.encode(format!("ci:{}", self.password).as_bytes());
        let request = request.replacen(' ', " /v2/r.test/", 1);
        let head = format!(
            "{request} HTTP/1.1\r\nauthorization: Basic {login}\r\ncontent-length: {length}\r\n\r\n"
        );
        stream
            .write_all(&[head.as_bytes(), body].concat())
            .await
            .unwrap();
        if length > body.len() {
            stream.shutdown().await.unwrap();
        }
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")),
            "{request}: {response}"
        );
        response
    }

    async fn ask(&self, status: u16, request: &str, body: &[u8]) -> String {
        self.send(status, request, body, body.len()).await
    }

    /// A request without a body.
    async fn call(&self, status: u16, request: &str) -> String {
        self.ask(status, request, b"").await
    }

    async fn put_manifest(&self, status: u16, name: &str, reference: &str, manifest: &str) {
        let request = format!("PUT {name}/manifests/{reference}");
        self.ask(status, &request, manifest.as_bytes()).await;
    }

    async fn blob(&self, name: &str, kind: &str, content: &[u8]) -> Value {
        let opened = self.call(202, &format!("POST {name}/blobs/uploads/")).await;
        let (_, location) = opened.split_once("\nlocation: /v2/r.test/").unwrap();
        let upload = location.lines().next().unwrap();
        let (first, rest) = content.split_at(1);
        self.ask(202, &format!("PATCH {upload}"), first).await;
        let finish = format!("PUT {upload}?digest={}", digest(content));
        self.ask(201, &finish, rest).await;
        json!({"mediaType": kind, "digest": digest(content), "size": content.len()})
    }

    /// Returns the manifest's digest.
    async fn push(&self, status: u16, name: &str, kind: &str, layer: &[u8]) -> String {
        let config = self.blob(name, "config", CONFIG).await;
        let layer = self.blob(name, kind, layer).await;
        let manifest = json!({"schemaVersion": 2, "config": config, "layers": [layer]}).to_string();
        self.put_manifest(status, name, "1", &manifest).await;
        digest(manifest.as_bytes())
    }
}

#[tokio::test]
async fn a_pushed_image_becomes_an_artifact_and_can_be_pulled() {
    let mut pusher = Pusher::new().await;
    let old = pusher.push(201, "shop/web", "layer", b"old").await;
    let artifact = pusher.env.artifacts().await.remove(0);
    assert_eq!(artifact.kind(), ArtifactKind::Image);
    assert_eq!(
        (&*artifact.architecture, pusher.env.artifact_files()),
        ("arm64", 1)
    );
    assert_eq!(artifact.images[0], "r.test/shop/web:1");
    assert!(artifact.images.contains(&format!("r.test/shop/web@{old}")));
    assert!(!artifact.operator.is_empty(), "no admin has vouched for it");

    let new = pusher.push(201, "shop/web", "layer", b"new").await;
    pusher.env = pusher.env.restart().await;
    let pulled = pusher.call(200, "GET shop/web/manifests/1").await;
    assert!(pulled.contains(&new));
    let layer = format!("blobs/{}", digest(b"old"));
    let pulled = pusher.call(200, &format!("GET shop/web/{layer}")).await;
    assert!(pulled.ends_with("\r\nold"));
    pusher.call(404, &format!("GET shop/other/{layer}")).await;
    pusher.call(202, "DELETE shop/web/manifests/1").await;
    assert_eq!(pusher.env.artifact_files(), 0);
}

#[tokio::test]
async fn a_wrong_or_broken_upload_leaves_nothing() {
    let pusher = Pusher::new().await;
    let request = format!("POST shop/web/blobs/uploads/?digest={}", digest(b"right"));
    let refused = pusher.ask(400, &request, b"wrong").await;
    assert!(refused.contains(&digest(b"wrong")));
    pusher.send(400, &request, b"rig", 5).await;
    let manifest =
        json!({"schemaVersion": 2, "config": {"digest": digest(b"right"), "size": 5}}).to_string();
    pusher.put_manifest(400, "shop/web", "1", &manifest).await;
    assert_eq!(pusher.env.artifact_files(), 0);
}

#[tokio::test]
async fn a_token_covers_its_prefix_and_nothing_else() {
    let mut pusher = Pusher::new().await;
    pusher.call(403, "POST shopping/blobs/uploads/").await;
    pusher.call(400, "POST shop/../other/blobs/uploads/").await;
    pusher.push(403, "shop/pause", "layer", b"layer").await;

    let chart =
        quorate_spec::charts::testing::archive(&[("Chart.yaml", &b"name: cni\nversion: '1'"[..])]);
    pusher.push(201, "shop/cni", CHART, &chart).await;
    let pulled = pusher.call(200, "GET shop/cni/manifests/1").await;
    let manifest = pulled.lines().last().unwrap();
    for reference in [&*digest(manifest.as_bytes()), "1"] {
        pusher
            .put_manifest(201, "shop/cni", reference, manifest)
            .await;
    }
    until(async || pusher.env.artifacts().await.len() == 1).await;
    let parts = pusher.env.daemon.parts.clone();
    for (repository, expected) in [
        ("r.test/shop/cni", Some(chart)),
        ("r.test/vendor/cni", None),
    ] {
        let location = Location::Registry {
            repository: repository.into(),
            version: "1".into(),
        };
        let source = Source {
            location,
            is_chart: true,
        };
        assert_eq!(parts.artifacts.read_addon(&source), expected);
    }

    let mut join = pusher.env.token("").await;
    let password = pusher.password.clone();
    pusher.password = format!("{}.{}", join.id, *join.secret);
    pusher.call(401, "GET shop/cni/tags/list").await;
    let (id, secret) = password.split_once('.').unwrap();
    (join.id, join.secret) = (id.to_owned(), secret.to_owned().into());
    assert!(pusher.env.enroll_as(&join, "n1").await.is_err());
    parts.auth.revoke_token("admin/root", id).await.unwrap();
    pusher.password = password;
    pusher.call(401, "GET shop/cni/tags/list").await;
}
