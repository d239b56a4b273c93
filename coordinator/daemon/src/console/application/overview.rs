//! The application's state and versions, and the progress of a change.

use crate::console::page::{Page, PageError};
use crate::console::pages::cluster;
use crate::console::session::Session;
use crate::console::view::*;
use askama::Template;
use axum::response::{IntoResponse, Redirect, Response};
use quorate_proto::v1::*;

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
    may_change: bool,
    session: Session,
}

pub async fn show(session: Session) -> Result<Response, PageError> {
    let (app, may_change) = (
        session.application().await?,
        session.may("DeployApplication"),
    );
    if may_change && !app.is_installed() && app.steps.is_empty() {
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
        app,
        may_change,
        session,
    };
    Ok(Page::live("Overview", &page).into_response())
}
