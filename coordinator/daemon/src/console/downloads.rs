//! The files that a browser can download. They are posted for, because each is audited.

use super::page::PageError;
use super::session::{Session, answer};
use axum::body::Body;
use axum::extract::{Form, Path};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use quorate_pki::KeyRequest;
use quorate_proto::v1::{Code, Problem, SignUserRequest, SupportBundleRequest};
use quorate_system::clock;
use quorate_text::kubeconfig::{self, Credentials};
use serde::Deserialize;
use tokio_stream::StreamExt;

const KUBECONFIG_SECONDS: u32 = 24 * 3600;

/// The key is generated for this download and is not stored.
pub async fn kubeconfig(
    session: Session,
    Path(cluster): Path<String>,
) -> Result<Response, PageError> {
    let key =
        KeyRequest::generate().map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
    let user = session.identity.id.clone();
    let request = SignUserRequest {
        cluster,
        csr_pem: key.csr_pem.clone(),
        user: user.clone(),
        validity_seconds: KUBECONFIG_SECONDS,
    };
    let signed = answer(session.api().sign_user(request)).await?;
    let credentials = Credentials::new(user, key, signed)?;
    let name = format!("{}.kubeconfig", credentials.cluster);
    Ok(attachment(&name, kubeconfig::text(&credentials).into()))
}

#[derive(Deserialize)]
pub struct Scope {
    #[serde(default)]
    cluster: String,
}

pub async fn support_bundle(
    session: Session,
    Form(Scope { cluster }): Form<Scope>,
) -> Result<Response, PageError> {
    let request = SupportBundleRequest {
        cluster,
        nodes: Vec::new(),
    };
    let chunks = answer(session.api().support_bundle(request)).await?;
    let name = format!("support-bundle-{}.tar.gz", clock::compact(clock::unix_ms()));
    let body = Body::from_stream(chunks.map(|it| it.map(|it| it.data)));
    Ok(attachment(&name, body))
}

pub fn attachment(name: &str, body: Body) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, &disposition),
    ];
    (headers, body).into_response()
}
