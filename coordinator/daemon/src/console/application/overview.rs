//! The application's state and versions, and the progress of a change.

use super::machines::{SharedConsole, shared_console};
use crate::console::page::{Page, PageError};
use crate::console::pages::cluster;
use crate::console::session::{Gate, Session};
use crate::console::view::*;
use askama::Template;
use axum::extract;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Redirect, Response};
use quorate_proto::v1::*;
use quorate_system::clock;

/// Before this, the page does not offer to interrupt a migration. It is the shortest timeout of a chart.
const SLOW_STEP_MS: i64 = 5 * 60_000;

/// The earlier changes are on a page of their own.
const SHOWN_CHANGES: usize = 3;

/// The start page: the application if there is one, and otherwise the clusters.
pub async fn start(session: Session) -> Response {
    match session.application().await {
        Ok(_) => Redirect::to("/application").into_response(),
        Err(_) => cluster::all(session).await.into_response(),
    }
}

#[derive(Template)]
#[template(path = "application/overview.html")]
struct Overview {
    app: ApplicationStatus,
    /// Empty before the installation.
    cluster: ClusterStatus,
    consoles: Vec<(String, String)>,
    shared: Option<SharedConsole>,
    may_change: bool,
    shown_changes: usize,
    session: Session,
}

impl Overview {
    /// Whether a migration may be what the change waits for, or has given up on.
    fn may_hang(&self) -> bool {
        let has_given_up = self
            .app
            .failure
            .iter()
            .any(|failure| failure.code == Code::JobRunning);
        let is_slow = |step: &ApplicationStep| {
            let ms = clock::unix_ms().saturating_sub(step.started_unix_ms);
            step.started_unix_ms != 0 && step.finished_unix_ms == 0 && ms > SLOW_STEP_MS
        };
        has_given_up || self.app.steps.iter().any(is_slow)
    }
}

pub async fn show(
    extract::State(gate): extract::State<Gate>,
    session: Session,
    headers: HeaderMap,
) -> Result<Response, PageError> {
    let app = session.application().await?;
    let may_change = session.may("DeployApplication");
    if may_change && !app.is_installed() && app.steps.is_empty() && app.comeback.is_none() {
        let first = match app.takes_licence() && app.licence.is_none() {
            true => "/application/licence",
            false => "/application/settings",
        };
        return Ok(Redirect::to(first).into_response());
    }
    let page = Overview {
        cluster: session.cluster(&app.name).await.unwrap_or_default().0,
        consoles: super::machines::consoles(&session)
            .await
            .unwrap_or_default(),
        shared: shared_console(&gate, &headers).await,
        app,
        may_change,
        shown_changes: SHOWN_CHANGES,
        session,
    };
    Ok(Page::live("Overview", &page).into_response())
}

pub async fn stop(session: Session) -> Result<Redirect, PageError> {
    let request = StopApplicationChangeRequest {};
    session.api().stop_application_change(request).await?;
    Ok(Redirect::to("/application"))
}

pub async fn interrupt(session: Session) -> Result<Redirect, PageError> {
    let request = InterruptMigrationsRequest {};
    session.api().interrupt_migrations(request).await?;
    Ok(Redirect::to("/application"))
}
