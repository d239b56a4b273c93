//! Pushes to the registry.

use super::harness::TestEnv;
use crate::spec::addons::{Location, Source};
use quorate_proto::v1::{ArtifactKind, CreateTokenRequest};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

struct Pusher {
    env: TestEnv,
    password: String,
}

fn digest(content: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(content)))
}

impl Pusher {
    async fn new() -> Self {
        let env = TestEnv::new().await;
        let request = CreateTokenRequest {
            push: "r.test/shop".into(),
            ..Default::default()
        };
        let made = env.as_admin().await.create_token(request).await;
        Pusher {
            password: made.unwrap().into_inner().token,
            env,
        }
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

    async fn blob(&self, name: &str, kind: &str, content: &[u8]) -> Value {
        let opened = self
            .ask(202, &format!("POST {name}/blobs/uploads/"), b"")
            .await;
        let upload = opened
            .lines()
            .find_map(|line| line.strip_prefix("location: /v2/r.test/"))
            .unwrap();
        self.ask(202, &format!("PATCH {upload}"), &content[..1])
            .await;
        self.ask(
            201,
            &format!("PUT {upload}?digest={}", digest(content)),
            &content[1..],
        )
        .await;
        json!({"mediaType": kind, "digest": digest(content), "size": content.len()})
    }

    /// Returns the manifest's digest.
    async fn push(&self, status: u16, name: &str, kind: &str, layer: &[u8]) -> String {
        let config = self
            .blob(
                name,
                "config",
                br#"{"os":"linux","architecture":"arm64","rootfs":{}}"#,
            )
            .await;
        let layer = self.blob(name, kind, layer).await;
        let manifest = json!({"schemaVersion": 2, "config": config, "layers": [layer]}).to_string();
        self.ask(
            status,
            &format!("PUT {name}/manifests/1"),
            manifest.as_bytes(),
        )
        .await;
        digest(manifest.as_bytes())
    }

    fn files(&self) -> usize {
        self.env
            .state()
            .join("artifacts")
            .read_dir()
            .unwrap()
            .count()
    }
}

#[tokio::test]
async fn a_pushed_image_becomes_an_artifact_and_can_be_pulled() {
    let mut pusher = Pusher::new().await;
    let old = pusher.push(201, "shop/web", "layer", b"old").await;
    let artifact = pusher.env.artifacts().await.remove(0);
    assert_eq!(
        (
            artifact.kind(),
            artifact.architecture.as_str(),
            pusher.files()
        ),
        (ArtifactKind::Image, "arm64", 1)
    );
    assert_eq!(artifact.images[0], "r.test/shop/web:1");
    assert!(artifact.images.contains(&format!("r.test/shop/web@{old}")));
    assert!(!artifact.operator.is_empty(), "no admin has vouched for it");

    let new = pusher.push(201, "shop/web", "layer", b"new").await;
    pusher.env = pusher.env.restart().await;
    assert!(
        pusher
            .ask(200, "GET shop/web/manifests/1", b"")
            .await
            .contains(&new)
    );
    let layer = format!("blobs/{}", digest(b"old"));
    assert!(
        pusher
            .ask(200, &format!("GET shop/web/{layer}"), b"")
            .await
            .ends_with("\r\nold")
    );
    pusher
        .ask(404, &format!("GET shop/other/{layer}"), b"")
        .await;
    pusher.ask(202, "DELETE shop/web/manifests/1", b"").await;
    assert_eq!(pusher.files(), 0);
}

#[tokio::test]
async fn a_wrong_or_broken_upload_leaves_nothing() {
    let pusher = Pusher::new().await;
    let request = format!("POST shop/web/blobs/uploads/?digest={}", digest(b"right"));
    assert!(
        pusher
            .ask(400, &request, b"wrong")
            .await
            .contains(&digest(b"wrong"))
    );
    pusher.send(400, &request, b"rig", 5).await;
    let manifest =
        json!({"schemaVersion": 2, "config": {"digest": digest(b"right"), "size": 5}}).to_string();
    pusher
        .ask(400, "PUT shop/web/manifests/1", manifest.as_bytes())
        .await;
    assert_eq!(pusher.files(), 0);
}

#[tokio::test]
async fn a_token_covers_its_prefix_and_nothing_else() {
    let mut pusher = Pusher::new().await;
    pusher.ask(403, "POST shopping/blobs/uploads/", b"").await;
    pusher
        .ask(400, "POST shop/../other/blobs/uploads/", b"")
        .await;
    pusher.push(403, "shop/pause", "layer", b"layer").await;

    let chart =
        crate::spec::charts::testing::archive(&[("Chart.yaml", &b"name: cni\nversion: '1'"[..])]);
    pusher
        .push(
            201,
            "shop/cni",
            "application/vnd.cncf.helm.chart.content.v1.tar+gzip",
            &chart,
        )
        .await;
    let pulled = pusher.ask(200, "GET shop/cni/manifests/1", b"").await;
    let manifest = pulled.lines().last().unwrap().as_bytes();
    for reference in [digest(manifest), "1".into()] {
        pusher
            .ask(
                201,
                &format!("PUT shop/cni/manifests/{reference}"),
                manifest,
            )
            .await;
    }
    let listed_once = async { while pusher.env.artifacts().await.len() != 1 {} };
    tokio::time::timeout(std::time::Duration::from_secs(10), listed_once)
        .await
        .unwrap();
    let parts = pusher.env.daemon.parts.clone();
    for (repository, expected) in [
        ("r.test/shop/cni", Some(chart)),
        ("r.test/vendor/cni", None),
    ] {
        let location = Location::Registry {
            repository: repository.into(),
            version: "1".into(),
        };
        assert_eq!(
            parts.artifacts.read_addon(&Source {
                location,
                is_chart: true
            }),
            expected
        );
    }

    let mut join = pusher.env.token("").await;
    let password = std::mem::replace(
        &mut pusher.password,
        format!("{}.{}", join.id, *join.secret),
    );
    pusher.ask(401, "GET shop/cni/tags/list", b"").await;
    let (id, secret) = password.split_once('.').unwrap();
    (join.id, join.secret) = (id.to_owned(), secret.to_owned().into());
    assert!(pusher.env.enroll_as(&join, "n1").await.is_err());
    parts.auth.revoke_token("admin/root", id).await.unwrap();
    pusher.password = password;
    pusher.ask(401, "GET shop/cni/tags/list", b"").await;
}
