//! The registry that takes pushes, by the OCI distribution specification. It has no store of its own: each pushed manifest becomes one
//! artifact, an archive with all that the manifest names, and pulls are read from those archives.

mod api;
mod refusal;
mod repository;
mod staging;

use crate::coordinators::Coordinators;
use axum::body::Body;
use axum::response::IntoResponse;
use data_encoding::BASE64;
use http::{HeaderMap, HeaderValue, Request, Response, header};
use hyper::body::Incoming;
use quorate_access::auth::TokenRecord;
use refusal::Refusal;
use staging::{Received, Staging};
use std::sync::Arc;
use tokio::sync::Semaphore;

pub use staging::MAX_PUSH_TIME;

/// Each request has a thread, because it reads and writes files. Further ones wait.
const MAX_REQUESTS: usize = 32;

pub struct Registry {
    coordinators: Arc<Coordinators>,
    staging: Staging,
    requests: Arc<Semaphore>,
}

impl Registry {
    pub fn new(coordinators: Arc<Coordinators>) -> Self {
        Registry {
            staging: Staging::new(Arc::clone(&coordinators.artifacts)),
            requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
            coordinators,
        }
    }

    /// Deletes what unfinished pushes have left.
    pub async fn sweep(self: Arc<Self>) {
        loop {
            tokio::time::sleep(staging::MAX_IDLE / 10).await;
            self.staging.expire(std::time::Instant::now());
        }
    }

    /// The live push token that is the request's password.
    pub fn authenticate(&self, headers: &HeaderMap) -> Option<TokenRecord> {
        let login = headers
            .get(header::AUTHORIZATION)?
            .as_bytes()
            .strip_prefix(b"Basic ")?;
        let login = zeroize::Zeroizing::new(BASE64.decode(login).ok()?);
        self.coordinators
            .auth
            .push_token(std::str::from_utf8(&login).ok()?.split_once(':')?.1)
    }

    pub async fn respond(
        self: Arc<Self>,
        token: Option<TokenRecord>,
        request: Request<Incoming>,
    ) -> Response<Body> {
        let answer = async {
            let token = token.ok_or(Refusal::Unauthorized)?;
            let permit = Arc::clone(&self.requests).acquire_owned().await;
            let answered = tokio::task::spawn_blocking(move || {
                let (_permit, (head, body)) = (permit, request.into_parts());
                let mut body = Received(Some(body));
                let answer =
                    api::answer(&self.coordinators, &self.staging, &token, &head, &mut body);
                // A client that is still sending would see a broken connection instead of the answer.
                body.for_each(drop);
                answer
            });
            answered.await.map_err(std::io::Error::other)?
        };
        let mut response: Response<Body> = answer.await.unwrap_or_else(Refusal::into_response);
        response.headers_mut().insert(
            "docker-distribution-api-version",
            HeaderValue::from_static("registry/2.0"),
        );
        response
    }
}
