//! Gets the agent's package to a machine that has nothing but apt: the command that downloads it, and the server that it downloads from.
//!
//! Such a machine does not know the coordinator's CA, so it verifies the package by the digest in the command instead of verifying the
//! connection. The package is no secret. The token is sent only by the installed agent, which does verify the coordinator.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::{Method, Request, StatusCode, header};
use hyper::body::Incoming;
use quorate_artifacts::{Artifacts, closure};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::token::Address;
use quorate_proto::v1::ArtifactRef;
use tokio_util::io::ReaderStream;

const ARCHITECTURES: [&str; 2] = ["amd64", "arm64"];
const CHUNK_BYTES: usize = 32 * 1024;
/// The shell expands these, because sudo drops the environment.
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
        "umask 022",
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

pub async fn download(artifacts: &Artifacts, request: &Request<Incoming>) -> Response {
    let Some((file, size)) = open(artifacts, request).await else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let content = Body::from_stream(ReaderStream::with_capacity(file, CHUNK_BYTES));
    ([(header::CONTENT_LENGTH, size)], content).into_response()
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
