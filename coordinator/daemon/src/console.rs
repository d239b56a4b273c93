//! The web console. It is a client of the operator API inside the coordinator's process, so it has the same roles, refusals and audit
//! entries as the command line.
//!
//! `session` guards every route, `pages` show state, and `actions` change it. `view` has what their templates share. Pages are rendered
//! here; `assets/console.js` only fetches them and sends forms. `application` has the pages of a vendor's application.
//! `restore` gives claims the data of a restore point. `advice` names the buttons that take the place of commands.

mod actions;
mod add_node;
mod advice;
mod application;
mod credential;
mod downloads;
mod drawing;
mod notifications;
mod page;
mod pages;
mod restore;
mod restore_jobs;
mod session;
mod timeline;
mod view;

use crate::server::console_access::Opened;
use crate::server::limits::Limits;
use crate::server::{self, Components, Connection, listener};
use application::{backups, data, draft, https, machines, outbound, overview, review, workloads};
use axum::http::{HeaderValue, Request, header};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Router, middleware};
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use pages::{audit, cluster, nodes, operations, restore_points, volumes};
use session::Gate;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

/// Also ends a connection that is idle.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);

const CSS: &str = include_str!("console/assets/console.css");
const JS: &str = include_str!("console/assets/console.js");
const ICON: &str = include_str!("console/assets/icon.svg");
const HEADERS: [(header::HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
];

/// Serves the console whenever it is on, until `shutdown`.
pub async fn serve(
    parts: Components,
    mut opened: mpsc::Receiver<Opened>,
    shutdown: CancellationToken,
) {
    let access = Arc::clone(&parts.console);
    let router = router(Gate {
        access: Arc::clone(&access),
        coordinators: Arc::clone(&parts.coordinators),
        engine: Arc::clone(&parts.engine),
        restores: Arc::default(),
        store: Arc::clone(&parts.store),
        shutdown: shutdown.clone(),
        api: server::api(parts, &shutdown),
    });
    while let Some(Some(Opened { listener, tls, off })) =
        shutdown.run_until_cancelled(opened.recv()).await
    {
        let _ends = off.clone().drop_guard();
        let access = Arc::clone(&access);
        // A certificate and its key do not match while they are being replaced.
        let config = move || access.tls().unwrap_or_else(|_| Arc::clone(&tls));
        let mut connections = listener::accept(
            listener,
            config,
            Limits::CONSOLE,
            Handle::current(),
            off.clone(),
        );
        let accept = async {
            while let Some(connection) = connections.recv().await {
                let served = tokio::time::timeout(
                    server::MAX_AGE,
                    serve_connection(connection, router.clone()),
                );
                tokio::spawn(off.clone().run_until_cancelled_owned(served));
            }
        };
        shutdown
            .run_until_cancelled(off.run_until_cancelled(accept))
            .await;
    }
}

fn router(gate: Gate) -> Router {
    let asset = |kind: &'static str, text: &'static str| {
        get(move || async move { ([(header::CONTENT_TYPE, kind)], text) })
    };
    Router::new()
        .route("/", get(overview::start))
        .route("/application", get(overview::show))
        .route(
            "/application/licence",
            get(draft::licence).post(draft::save_licence),
        )
        .route(
            "/application/settings",
            get(draft::settings).post(draft::save_settings),
        )
        .route(session::UPLOAD, get(draft::update).post(draft::upload))
        .route("/application/workloads", get(workloads::summary))
        .route("/application/workload", get(workloads::show))
        .route("/application/workload/pods", get(workloads::pods))
        .route("/application/logs", get(workloads::log))
        .route("/application/logs/lines", get(workloads::lines))
        .route("/application/discard", post(draft::discard))
        .route("/application/continue", post(draft::continue_draft))
        .route("/application/history", get(application::history::show))
        .route(
            "/application/passwords",
            get(application::passwords::offer).post(application::passwords::show),
        )
        .route("/application/stop", post(overview::stop))
        .route("/application/interrupt", post(overview::interrupt))
        .route("/application/data-directory", post(data::choose_directory))
        .route(
            "/application/revert-data",
            get(data::plan).post(data::revert),
        )
        .route(
            "/application/backups",
            get(backups::show).post(backups::save),
        )
        .route("/application/backups/state", get(backups::state))
        .route("/application/backups/key", post(backups::key))
        .route("/application/backups/now", post(backups::now))
        .route("/application/https", get(https::show).post(https::save))
        .route("/application/https/ca", post(https::download_ca))
        .route(
            "/application/outbound",
            get(outbound::show).post(outbound::save),
        )
        .route(
            "/application/commands/{name}",
            get(application::commands::show).post(application::commands::run),
        )
        .route("/application/review", get(review::plan).post(review::run))
        .route(
            "/application/machines",
            get(machines::add).post(machines::add),
        )
        .route("/application/machines/connected", get(machines::connected))
        .route("/application/consoles", post(machines::sign_in))
        .route("/clusters", get(cluster::all))
        .route("/clusters/{name}", get(cluster::one))
        .route("/clusters/{name}/checks", get(cluster::checks))
        .route(
            "/clusters/{name}/restore-points",
            get(restore_points::of_cluster),
        )
        .route(
            "/clusters/{name}/restore",
            get(restore::plan).post(restore::start),
        )
        .route("/clusters/{name}/restore/progress", get(restore::progress))
        .route("/clusters/{name}/volumes", get(volumes::of_cluster))
        .route(
            "/clusters/{name}/volumes/grow",
            get(volumes::grow_form).post(volumes::grow),
        )
        .route(
            "/clusters/{name}/add-node",
            get(add_node::form).post(add_node::create),
        )
        .route("/clusters/{name}/kubeconfig", post(downloads::kubeconfig))
        .route("/joins/{token}", get(add_node::progress))
        .route("/nodes", get(nodes::all))
        .route("/nodes/{name}", get(nodes::one))
        .route("/nodes/{name}/logs", get(nodes::logs))
        .route("/operations", get(operations::all))
        .route("/operations/{id}", get(operations::one))
        .route(
            "/notifications",
            get(notifications::show).post(notifications::save),
        )
        .route("/notifications/state", get(notifications::state))
        .route("/notifications/test", post(notifications::test))
        .route("/audit", get(audit::all))
        .route("/actions/{action}", get(actions::plan).post(actions::run))
        .route("/support-bundle", post(downloads::support_bundle))
        .route("/sign-out", post(session::sign_out))
        .fallback(page::not_found)
        .layer(middleware::from_fn_with_state(
            gate.clone(),
            session::require,
        ))
        // Only the routes from here on work without a session.
        .route(
            "/sign-in",
            get(session::sign_in_page).post(session::sign_in),
        )
        .route("/console.css", asset("text/css; charset=utf-8", CSS))
        .route("/console.js", asset("text/javascript; charset=utf-8", JS))
        .route("/icon.svg", asset("image/svg+xml", ICON))
        .layer(middleware::from_fn_with_state(
            gate.clone(),
            session::retire_cookie,
        ))
        .layer(middleware::from_fn(session::same_origin))
        .layer(middleware::map_response(finish))
        .with_state(gate)
}

async fn finish(response: Response) -> Response {
    let mut response = page::lay_out(response, None);
    response
        .headers_mut()
        .extend(HEADERS.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

async fn serve_connection(
    Connection {
        stream,
        permit,
        peer,
        ..
    }: Connection,
    router: Router,
) {
    let _permit = permit;
    let respond = move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(peer.address);
        router.clone().oneshot(request)
    };
    let served = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .serve_connection(TokioIo::new(stream), hyper::service::service_fn(respond));
    if let Err(error) = served.await {
        tracing::debug!(%error, "a connection to the console ended");
    }
}
