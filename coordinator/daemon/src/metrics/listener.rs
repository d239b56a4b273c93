//! A minimal HTTP/1.1 server: few connections, small requests, one response per connection, and timeouts.

use super::collect::collect;
use super::health::Health;
use crate::server::Components;
use axum::response::{IntoResponse, Response};
use http::header::{ALLOW, CONTENT_TYPE as TYPE};
use http::{Method, Request, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use prometheus_client::encoding::prometheus_text::{CONTENT_TYPE, encode};
use quorate_access::sessions::SUPERSEDED;
use quorate_proto::v1::{Code, Problem};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Enough for several Prometheus servers and load balancer probes. Further connections wait in the listen backlog.
const CONNECTIONS: usize = 16;
/// The smallest buffer that hyper accepts. A scrape request is smaller than 1 KiB.
const REQUEST_BYTES: usize = 8 * 1024;
const HEADERS: usize = 32;
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The lifetime of a connection. Prometheus gives up after 10 s.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The backoff after a persistent accept error, such as too many open files.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// `None` on a standby.
type Served = Option<(Components, Health)>;

/// A standby has no `parts`.
pub async fn serve(parts: Option<Components>, listener: TcpListener, shutdown: CancellationToken) {
    let served = Arc::new(parts.map(|it| (it.clone(), Health::new(it.store, shutdown.clone()))));
    let permits = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        // The semaphore is never closed.
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else {
            return;
        };
        let accepted = tokio::select! {
            () = shutdown.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection for metrics");
                sleep(ACCEPT_BACKOFF).await;
                continue;
            }
        };
        let served = Arc::clone(&served);
        let shutdown = shutdown.clone();
        tokio::spawn(async move {
            let work = timeout(TIMEOUT, connection(stream, served));
            // Errors are left for the client to report.
            let _ = shutdown.run_until_cancelled(work).await;
            drop(permit);
        });
    }
}

async fn connection(stream: TcpStream, served: Arc<Served>) -> Result<(), hyper::Error> {
    let service = service_fn(move |request| {
        let served = Arc::clone(&served);
        async move { Ok::<_, Infallible>(answer(&served, &request).await) }
    });
    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(REQUEST_BYTES)
        .max_headers(HEADERS)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), service)
        .await
}

/// Ignores the request body.
async fn answer<B>(served: &Served, request: &Request<B>) -> Response {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        let text = "only GET and HEAD are allowed\n";
        let refused = plain(StatusCode::METHOD_NOT_ALLOWED, text);
        return ([(ALLOW, "GET, HEAD")], refused).into_response();
    }
    match request.uri().path() {
        "/metrics" => match text(served.as_ref().map(|it| &it.0)) {
            Ok(text) => plain(StatusCode::OK, text),
            Err(problem) => {
                tracing::error!(%problem, "cannot collect metrics");
                plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{problem}\n"))
            }
        },
        // Liveness ignores the store, so that a full disk does not cause restarts.
        "/livez" => plain(StatusCode::OK, "ok\n"),
        "/healthz" => match served {
            None => plain(
                StatusCode::SERVICE_UNAVAILABLE,
                "this coordinator is a standby\n",
            ),
            Some((parts, _)) if parts.epoch.newer().is_some() => {
                plain(StatusCode::SERVICE_UNAVAILABLE, format!("{SUPERSEDED}\n"))
            }
            Some((_, health)) => match health.check().await {
                Ok(()) => plain(StatusCode::OK, "ok\n"),
                Err(why) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
            },
        },
        _ => plain(
            StatusCode::NOT_FOUND,
            "the available paths are /metrics, /healthz and /livez\n",
        ),
    }
}

fn text(parts: Option<&Components>) -> Result<String, Problem> {
    let mut text = String::new();
    let encoded = encode(&mut text, &collect(parts)?);
    encoded.map_err(|_| Problem::new(Code::Metrics, "cannot encode the metrics"))?;
    Ok(text)
}

fn plain(status: StatusCode, body: impl Into<String>) -> Response {
    (status, [(TYPE, CONTENT_TYPE)], body.into()).into_response()
}
