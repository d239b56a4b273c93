//! Serves HTTP/2 on established connections with hyper directly. tonic's server needs an 8 KiB task per connection, and closes old
//! connections without notifying the client.

use super::connection::{Connection, Peer};
use super::gate::Authorized;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use quorate_planner::model::VOLUME_SECONDS;
use quorate_proto::limits::{KEEPALIVE_INTERVAL_SECONDS, KEEPALIVE_TIMEOUT_SECONDS};
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::service::Routes;
use tower::Service;

/// Concurrent calls per connection: a session, some downloads and a renewal.
const MAX_STREAMS: u32 = 64;
const MAX_HEADER_BYTES: u32 = 16 * 1024;
/// These calls take as long as a volume needs to be sent. A connection stays open for them.
const LENGTHY: [&str; 5] = [
    "/quorate.v1.Agent/SendBackup",
    "/quorate.v1.Agent/SendSnapshot",
    "/quorate.v1.Agent/ReceiveVolume",
    "/quorate.v1.Operator/BackUpVolumes",
    "/quorate.v1.Operator/ImportVolume",
];
const MAX_OVERTIME: Duration = Duration::from_secs(VOLUME_SECONDS as u64);

#[derive(Clone, Copy)]
pub struct ConnectionSettings {
    /// After this time the client is sent a GOAWAY.
    pub age: Duration,
    /// The time that running calls get after the GOAWAY, or after the last lengthy call.
    pub grace: Duration,
    /// The receive window of a stream. A connection's window is twice as large.
    pub window: u32,
}

/// Serves until `shutdown`, then until the running calls finish or their grace period ends.
pub async fn serve(
    mut connections: mpsc::Receiver<Connection>,
    services: Authorized<Routes>,
    settings: ConnectionSettings,
    shutdown: CancellationToken,
) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .keep_alive_interval(Duration::from_secs(KEEPALIVE_INTERVAL_SECONDS))
        .keep_alive_timeout(Duration::from_secs(KEEPALIVE_TIMEOUT_SECONDS))
        .initial_stream_window_size(settings.window)
        .initial_connection_window_size(2 * settings.window)
        .auto_date_header(false)
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(MAX_HEADER_BYTES);
    let tasks = TaskTracker::new();
    while let Some(Some(connection)) = shutdown.run_until_cancelled(connections.recv()).await {
        // Use a child token, because every poll of a token takes its lock.
        let shutdown = shutdown.child_token();
        let runtime = connection.runtime.clone();
        let served = serve_connection(&builder, connection, services.clone(), settings, shutdown);
        tasks.spawn_on(served, &runtime);
    }
    tasks.close();
    tasks.wait().await;
}

fn serve_connection(
    builder: &Builder<TokioExecutor>,
    Connection {
        stream,
        peer,
        permit,
        ..
    }: Connection,
    services: Authorized<Routes>,
    settings: ConnectionSettings,
    shutdown: CancellationToken,
) -> impl Future<Output = ()> + use<> {
    let lengthy = TaskTracker::new();
    let calls = Calls {
        services,
        peer,
        lengthy: lengthy.clone(),
    };
    let mut served = Box::pin(builder.serve_connection(TokioIo::new(stream), calls));
    async move {
        let _permit = permit;
        match timeout(settings.age, shutdown.run_until_cancelled(&mut served)).await {
            Ok(Some(Ok(()))) => return,
            Ok(Some(Err(error))) => return tracing::debug!(%error, "a connection failed"),
            Ok(None) | Err(_) => served.as_mut().graceful_shutdown(),
        }
        lengthy.close();
        // Boxed, because few connections get this far at once.
        let time_is_up = Box::pin(async {
            let _ = timeout(MAX_OVERTIME, shutdown.run_until_cancelled(lengthy.wait())).await;
            sleep(settings.grace).await;
        });
        tokio::select! {
            _ = served => {}
            () = time_is_up => tracing::debug!("closed a connection whose calls did not finish in time"),
        }
    }
}

/// The service of one connection.
struct Calls {
    services: Authorized<Routes>,
    peer: Peer,
    lengthy: TaskTracker,
}

impl hyper::service::Service<http::Request<Incoming>> for Calls {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = tonic::codegen::BoxFuture<Self::Response, Infallible>;

    fn call(&self, mut request: http::Request<Incoming>) -> Self::Future {
        request.extensions_mut().insert(self.peer.clone());
        let is_lengthy = LENGTHY.contains(&request.uri().path());
        // Routes are always ready.
        let call = self.services.clone().call(request.map(Body::new));
        if !is_lengthy {
            return call;
        }
        // The call runs until its response has been sent.
        let running = self.lengthy.token();
        Box::pin(async move {
            let keep_running = move |frame| {
                let _running = &running;
                frame
            };
            Ok(call
                .await?
                .map(|body| Body::new(body.map_frame(keep_running))))
        })
    }
}
