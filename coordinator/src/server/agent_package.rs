//! Gets the agent's package to a machine that has nothing but apt: the command that downloads it, and the server that it downloads from.
//!
//! Such a machine does not know the coordinator's CA, so it verifies the package by the digest in the command instead of verifying the
//! connection. The package is no secret. The token is sent only by the installed agent, which does verify the coordinator.

use super::connection::Connection;
use crate::artifacts::{Artifacts, closure};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{Either, Empty, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioIo, TokioTimer};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::token::Address;
use quorate_proto::v1::ArtifactRef;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_util::io::ReaderStream;
use tokio_util::sync::CancellationToken;

const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];
/// The package has a few megabytes.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(300);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const CHUNK_BYTES: usize = 32 * 1024;
/// The shell expands these, because sudo drops the environment. Without the variables, the line also suits an older agent.
const LOCATION: &str = r#"${QUORATE_ZONE:+"--zone=$QUORATE_ZONE"} ${QUORATE_PROVIDER_ID:+"--provider-id=$QUORATE_PROVIDER_ID"}"#;

/// One line for any POSIX shell, or `None` if the artifacts have no agent package. Every part of it is validated or generated.
pub fn install_command(
    artifacts: &[ArtifactRef],
    addresses: &[Address],
    token: &str,
) -> Option<String> {
    let case = |architecture: &&str| {
        let mut debs = closure(&[AGENT_PACKAGE.to_owned()], artifacts, architecture)
            .debs
            .into_iter();
        let digest = debs.find(|it| it.package == AGENT_PACKAGE)?.digest;
        Some(format!(
            "{architecture}) h={};; ",
            digest.strip_prefix("sha256:")?
        ))
    };
    let cases = Some(String::from_iter(ARCHITECTURES.iter().filter_map(case)))
        .filter(|it| !it.is_empty())?;
    let addresses = Vec::from_iter(addresses.iter().map(|it| format!("'{}'", it.enroll))).join(" ");
    let unverified = "-o Acquire::https::Verify-Peer=false -o Acquire::https::Verify-Host=false -o Acquire::https::Proxy=DIRECT";
    let steps = [
        "set -e",
        &format!(
            "case $(dpkg --print-architecture) in {cases}*) echo 'the artifacts have no quorate-agent for this architecture' >&2; exit 1;; esac"
        ),
        "s=; [ $(id -u) = 0 ] || s=sudo",
        r#"d=$(mktemp -d); trap 'rm -r "$d"' EXIT; f=$d/agent.deb; o='-qq -o APT::Sandbox::User=root'"#,
        &format!(
            r#"for a in {addresses}; do /usr/lib/apt/apt-helper $o {unverified} download-file "https://$a/agent/$h.deb" "$f" && break; done"#
        ),
        r#"echo "$h  $f" | sha256sum --check --quiet"#,
        r#"$s apt-get $o -o DPkg::Lock::Timeout=300 install --no-install-recommends "$f" </dev/null"#,
        &format!("$s quorate-agent enroll {token} {LOCATION}"),
    ];
    Some(format!("({})", steps.join("; ")))
}

pub fn cloud_init(command: &str) -> String {
    format!(
        "#cloud-config\nruncmd:\n  - {}\n",
        serde_json::json!(["sh", "-c", command])
    )
}

/// Serves the connections that do not speak HTTP/2, and passes the others on.
pub fn serve_downloads(
    mut connections: mpsc::Receiver<Connection>,
    artifacts: Arc<Artifacts>,
    shutdown: CancellationToken,
) -> mpsc::Receiver<Connection> {
    let (others, passed_on) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(connection) = connections.recv().await {
            if connection.stream.get_ref().1.alpn_protocol().is_none() {
                let served = tokio::time::timeout(
                    DOWNLOAD_TIMEOUT,
                    serve(connection, Arc::clone(&artifacts)),
                );
                tokio::spawn(shutdown.child_token().run_until_cancelled_owned(served));
            } else if others.send(connection).await.is_err() {
                return;
            }
        }
    });
    passed_on
}

async fn serve(Connection { stream, permit, .. }: Connection, artifacts: Arc<Artifacts>) {
    let _permit = permit;
    let respond = async |request: Request<Incoming>| {
        let response = Response::builder();
        match open(&artifacts, &request).await {
            Some((file, size)) => {
                let frames =
                    ReaderStream::with_capacity(file, CHUNK_BYTES).map(|it| it.map(Frame::data));
                response
                    .header(header::CONTENT_LENGTH, size)
                    .body(Either::Left(StreamBody::new(frames)))
            }
            None => response
                .status(StatusCode::NOT_FOUND)
                .body(Either::Right(Empty::new())),
        }
    };
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIMEOUT)
        .max_buf_size(2 * CHUNK_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), hyper::service::service_fn(respond));
    if let Err(error) = served.await {
        tracing::debug!(%error, "a download of the agent's package failed");
    }
}

/// No other artifact is served without a certificate.
async fn open(
    artifacts: &Artifacts,
    request: &Request<Incoming>,
) -> Option<(tokio::fs::File, u64)> {
    let hex = request
        .uri()
        .path()
        .strip_prefix("/agent/")?
        .strip_suffix(".deb")?;
    let artifact = artifacts.get(&format!("sha256:{hex}")).ok()??;
    let is_allowed = request.method() == Method::GET && artifact.package == AGENT_PACKAGE;
    artifacts
        .read(&is_allowed.then_some(artifact)?.digest, 0)
        .await
        .ok()
}
