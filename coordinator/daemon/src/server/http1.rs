//! Serves the enrollment listener's connections that do not speak HTTP/2: the registry, and the agent's package.

use super::connection::Connection;
use super::{Components, agent_package};
use crate::registry::{MAX_PUSH_TIME, Registry};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// The limit without a token. The agent's package has a few megabytes.
const ANONYMOUS_TIMEOUT: Duration = Duration::from_secs(300);
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
const BUFFER_BYTES: usize = 64 * 1024;

/// Returns the other connections.
pub fn serve(
    mut connections: mpsc::Receiver<Connection>,
    parts: Components,
    shutdown: CancellationToken,
) -> mpsc::Receiver<Connection> {
    let (others, passed_on) = mpsc::channel(1);
    let registry = Arc::new(Registry::new(Arc::clone(&parts.coordinators)));
    tokio::spawn(
        shutdown
            .child_token()
            .run_until_cancelled_owned(Arc::clone(&registry).sweep()),
    );
    tokio::spawn(async move {
        while let Some(connection) = connections.recv().await {
            if connection.stream.get_ref().1.alpn_protocol() != Some(&b"h2"[..]) {
                let served = serve_request(connection, parts.clone(), Arc::clone(&registry));
                tokio::spawn(shutdown.child_token().run_until_cancelled_owned(served));
            } else if others.send(connection).await.is_err() {
                return;
            }
        }
    });
    passed_on
}

async fn serve_request(
    Connection { stream, permit, .. }: Connection,
    parts: Components,
    registry: Arc<Registry>,
) {
    let _permit = permit;
    let has_token = AtomicBool::new(false);
    let respond = |request: http::Request<Incoming>| {
        let parts = parts.clone();
        let registry = Arc::clone(&registry);
        // What a superseded coordinator takes would reach no node.
        let token = registry
            .authenticate(request.headers())
            .filter(|_| parts.epoch.newer().is_none());
        has_token.store(token.is_some(), Ordering::Relaxed);
        async move {
            let is_registry = request.uri().path().starts_with("/v2/");
            Ok::<_, Infallible>(match is_registry {
                true => registry.respond(token, request).await,
                false => agent_package::download(&parts.artifacts, &request).await,
            })
        }
    };
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(BUFFER_BYTES)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), hyper::service::service_fn(respond));
    let mut served = std::pin::pin!(served);
    let mut outcome = timeout(ANONYMOUS_TIMEOUT, &mut served).await;
    if outcome.is_err() && has_token.load(Ordering::Relaxed) {
        outcome = timeout(MAX_PUSH_TIME, served).await;
    }
    if let Ok(Err(error)) = outcome {
        tracing::debug!(%error, "a download or a push failed");
    }
}
