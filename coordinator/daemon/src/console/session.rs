//! Signs browsers in and out, and guards the routes against requests without a session and requests from other sites.

use super::advice::Site;
use super::credential::{self, Credential};
use super::page::{self, Page, PageError, Shown, User};
use super::restore_jobs::Jobs;
use crate::coordinators::Coordinators;
use crate::server::authorize::may_call;
use crate::server::console_access::ConsoleAccess;
use crate::server::gate::Authorized;
use crate::server::{MAX_AGE, MAX_ANSWER_BYTES, Peer};
use askama::Template;
use axum::Extension;
use axum::body::{Body, to_bytes};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use quorate_engine::Engine;
use quorate_pki::Identity;
use quorate_proto::v1::operator_client::OperatorClient;
use quorate_proto::v1::{
    ApplicationStatus, ClusterStatus, Code, CoordinatorInfo, ListCoordinatorsRequest, Problem,
    ShowApplicationRequest, StatusRequest, StatusResponse,
};
use quorate_store::{Key, Store};
use serde::Deserialize;
use sha2::{Digest, Sha256};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::service::interceptor::InterceptedService;

/// The script asks for a page with its header, which it does not need for a refresh.
const WHOLE: &str = "x-quorate-whole";
const MAX_LINK_BYTES: usize = 16 * 1024;
/// An application's settings can hold certificates.
const MAX_FORM_BYTES: usize = 1024 * 1024;
/// The body of a post to this path is a file of any size, so its CSRF token is in a header.
pub const UPLOAD: &str = "/application/update";
/// The slowest call is the snapshot of a large database.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(480);

pub type Client = OperatorClient<InterceptedService<Authorized<Routes>, Peer>>;

#[derive(Clone)]
pub struct Gate {
    pub access: Arc<ConsoleAccess>,
    pub coordinators: Arc<Coordinators>,
    pub api: Authorized<Routes>,
    /// A restore reads the location's credentials and its restore points from it, because the API does not give them out.
    pub engine: Arc<Engine>,
    pub restores: Arc<Jobs>,
    pub store: Arc<Store>,
    pub shutdown: CancellationToken,
}

#[derive(Clone)]
pub struct Session {
    client: Client,
    pub identity: Identity,
    /// Every form carries it. Another site can make a client send its cookie, but cannot read this.
    pub csrf: String,
}

impl Session {
    /// A client that calls as this user.
    pub fn api(&self) -> Client {
        self.client.clone()
    }

    /// The status of this cluster, or of all if the name is empty.
    pub async fn status(&self, cluster: &str) -> Result<StatusResponse, PageError> {
        let request = StatusRequest {
            cluster: cluster.to_owned(),
            ..StatusRequest::default()
        };
        answer(self.api().status(request)).await
    }

    pub async fn coordinators(&self) -> Result<Vec<CoordinatorInfo>, PageError> {
        let listed = answer(self.api().list_coordinators(ListCoordinatorsRequest {})).await?;
        Ok(listed.coordinators)
    }

    /// The status of a cluster, and the coordinator's notices.
    pub async fn cluster(&self, name: &str) -> Result<(ClusterStatus, Vec<String>), PageError> {
        let mut status = self.status(name).await?;
        let cluster = status.clusters.pop().filter(|it| it.name == name);
        let missing = || Problem::new(Code::MissingCluster, "there is no such cluster").at(name);
        Ok((cluster.ok_or_else(missing)?, status.notices))
    }

    pub async fn application(&self) -> Result<ApplicationStatus, PageError> {
        let status = answer(self.api().show_application(ShowApplicationRequest {})).await?;
        if status.name.is_empty() {
            return Err(
                Problem::new(Code::MissingPage, "this coordinator has no application").into(),
            );
        }
        Ok(status)
    }

    /// Only decides what pages offer. The call itself is checked like any other.
    pub fn may(&self, method: &str) -> bool {
        may_call(self.identity.role, method)
    }
}

/// Waits for a call of the API, and returns its message.
pub async fn answer<T>(
    call: impl Future<Output = tonic::Result<tonic::Response<T>>>,
) -> Result<T, PageError> {
    Ok(call.await?.into_inner())
}

impl<S: Send + Sync> FromRequestParts<S> for Session {
    type Rejection = StatusCode;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        let session = head.extensions.remove::<Session>();
        session.ok_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

/// Gives the handler its [`Session`].
pub async fn require(
    State(gate): State<Gate>,
    Extension(address): Extension<SocketAddr>,
    request: Request,
    next: Next,
) -> Result<Response, PageError> {
    let credential = Credential::of(request.headers());
    let token = credential.token();
    let Some(caller) = gate.access.caller(token) else {
        let refusal = Problem::new(Code::UnauthenticatedSession, "you are not signed in")
            .next("run this command and open the link that it prints: quorate console");
        return match credential.is_header() || !request.method().is_safe() {
            true => Err(refusal.into()),
            false => Ok(page::placeholder(refusal.into())),
        };
    };
    let session = Session {
        identity: caller.identity.clone(),
        csrf: hex::encode(Sha256::digest(format!("csrf {token}"))),
        client: OperatorClient::with_interceptor(
            gate.api,
            Peer {
                address,
                caller: Some(caller),
            },
        )
        .max_decoding_message_size(MAX_ANSWER_BYTES),
    };
    let headers = request.headers();
    let by_script = credential.is_header()
        || headers
            .get("sec-fetch-dest")
            .is_some_and(|kind| kind == "empty");
    let user = User {
        // A refresh uses only a page's content, and is frequent.
        application: match by_script && !headers.contains_key(WHOLE) {
            true => None,
            false => session.application().await.ok(),
        },
        identity: session.identity.clone(),
        csrf: session.csrf.clone(),
        path: request.uri().path().to_owned(),
        notifies: session.may("ShowNotifications"),
        audits: session.may("ListAudit"),
    };
    let application = gate.store.read(&Key::application_cluster()).ok().flatten();
    let nodes = gate.engine.node_placements();
    let site = Site::new(request.uri(), session.identity.role, application, nodes);
    let respond = async {
        let mut request = check_csrf(request, &session.csrf).await?;
        request.extensions_mut().insert(session);
        let response = site.enter(next.run(request)).await;
        Ok::<_, PageError>(page::explain_rejection(response).await)
    };
    let late = |_| Err(Problem::new(Code::TimeoutCoordinator, "the request took too long").into());
    let limit = if user.path == UPLOAD {
        MAX_AGE
    } else {
        REQUEST_TIMEOUT
    };
    let response = tokio::time::timeout(limit, respond)
        .await
        .unwrap_or_else(late);
    let mut response = page::lay_out(response.into_response(), Some(&user));
    // The script goes there itself. Following the redirect too would run a page's checks twice.
    if by_script && response.status().is_redirection() {
        *response.status_mut() = StatusCode::NO_CONTENT;
    }
    Ok(response)
}

async fn check_csrf(request: Request, expected: &str) -> Result<Request, PageError> {
    #[derive(Deserialize)]
    struct Fields {
        csrf: String,
    }
    if request.method().is_safe() {
        return Ok(request);
    }
    let (head, body) = request.into_parts();
    let (given, body) = if head.uri.path() == UPLOAD {
        (
            head.headers
                .get("x-csrf")
                .map(|token| token.as_bytes().to_vec()),
            body,
        )
    } else {
        let body = to_bytes(body, MAX_FORM_BYTES).await.map_err(|_| {
            Problem::new(
                Code::InvalidForm,
                "the form is incomplete or larger than 1 MiB",
            )
        })?;
        let fields = serde_urlencoded::from_bytes::<Fields>(&body).ok();
        (
            fields.map(|fields| fields.csrf.into_bytes()),
            Body::from(body),
        )
    };
    match given.is_some_and(|token| token.as_slice().ct_eq(expected.as_bytes()).into()) {
        true => Ok(Request::from_parts(head, body)),
        false => Err(
            Problem::new(Code::DeniedForm, "the form does not belong to this session")
                .next("reload the page and try again")
                .into(),
        ),
    }
}

/// Refuses a write that the browser attributes to another site. This also covers the sign-in, which has no session yet.
pub async fn same_origin(request: Request, next: Next) -> Result<Response, PageError> {
    let site = request.headers().get("sec-fetch-site");
    match request.method().is_safe() || site.is_none_or(|it| it == "same-origin") {
        true => Ok(next.run(request).await),
        false => Err(Problem::new(Code::DeniedOrigin, "the request came from another site").into()),
    }
}

/// Ends the session of a cookie that a browser holds, which other ports of this host may have seen, and makes the browser drop it.
pub async fn retire_cookie(
    State(gate): State<Gate>,
    request: Request,
    next: Next,
) -> Result<Response, PageError> {
    let Some(token) = credential::stray_cookie(request.headers()) else {
        return Ok(next.run(request).await);
    };
    gate.access.sign_out(token).await?;
    let mut response = next.run(request).await;
    credential::drop_cookie(&mut response);
    Ok(response)
}

#[derive(Template)]
#[template(path = "sign_in.html")]
struct SignIn;

pub async fn sign_in_page() -> Shown {
    Page::new("Sign in", &SignIn)
}

#[derive(Deserialize)]
struct Link {
    token: String,
}

pub async fn sign_in(
    State(gate): State<Gate>,
    Extension(from): Extension<SocketAddr>,
    request: Request,
) -> Result<Response, PageError> {
    let earlier = Credential::of(request.headers());
    let body = tokio::time::timeout(
        Duration::from_secs(10),
        to_bytes(request.into_body(), MAX_LINK_BYTES),
    )
    .await;
    let link = body
        .ok()
        .and_then(|it| serde_urlencoded::from_bytes::<Link>(&it.ok()?).ok());
    let token = gate
        .access
        .sign_in(&link.map(|it| it.token).unwrap_or_default(), from)
        .await?;
    gate.access.sign_out(earlier.token()).await?;
    Ok(earlier.replace(Some(&token)))
}

pub async fn sign_out(State(gate): State<Gate>, headers: HeaderMap) -> Result<Response, PageError> {
    let credential = Credential::of(&headers);
    gate.access.sign_out(credential.token()).await?;
    Ok(credential.replace(None))
}
