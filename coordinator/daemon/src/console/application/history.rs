//! All of the application's recorded changes.

use crate::console::page::{Page, Shown};
use crate::console::session::Session;
use crate::console::view::*;
use askama::Template;
use quorate_proto::v1::ApplicationStatus;

#[derive(Template)]
#[template(path = "application/changes.html")]
struct Changes {
    app: ApplicationStatus,
    shown_changes: usize,
}

pub async fn show(session: Session) -> Shown {
    let app = session.application().await?;
    let shown_changes = app.history.len();
    Page::new("History", &Changes { app, shown_changes })
}
