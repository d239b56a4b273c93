//! Sets up the application's backups, and shows them.
//!
//! The first setup posts its form twice: for the key, and then with the public key to turn the backups on. Nothing is kept in between.

use crate::console::downloads::attachment;
use crate::console::page::{Page, PageError, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::Form;
use axum::response::{IntoResponse, Redirect, Response};
use quorate_proto::v1::*;
use quorate_setup::backup::key;
use quorate_spec::volumes::DEFAULT_INTERVAL;
use quorate_text::units::duration;
use std::time::Duration;

const PAGE: &str = "/application/backups";
/// The script reads the public key from it, so that it never posts a part of the private key's file.
const RECIPIENT_HEADER: &str = "x-recipient";
/// A refusal comes sooner. The backup continues without the browser, and the page shows its progress and its result.
const AWAITED_FOR: Duration = Duration::from_secs(1);
const HOUR: u32 = 3_600;
const INTERVALS: [u32; 4] = [HOUR, 6 * HOUR, 24 * HOUR, 7 * 24 * HOUR];

#[derive(Template)]
#[template(path = "application/backups.html")]
struct Backups {
    app: ApplicationStatus,
    /// Empty until they are turned on.
    saved: ApplicationBackups,
    session: Session,
}

impl Backups {
    /// The value and the label of each choice, and whether it is the present one.
    fn intervals(&self) -> Vec<(String, String, bool)> {
        let saved = Some(self.saved.every_seconds).filter(|seconds| *seconds > 0);
        let chosen = saved.filter(|_| !self.saved.is_thinned);
        let default = (
            DEFAULT_INTERVAL.to_owned(),
            "hour, and thin out older points".to_owned(),
            chosen.is_none(),
        );
        let choice = |seconds: u32| {
            let interval = duration(Duration::from_secs(seconds.into()));
            let label = format!("{interval}, and keep every point");
            (format!("{seconds}s"), label, chosen == Some(seconds))
        };
        let all = std::collections::BTreeSet::from_iter(INTERVALS.into_iter().chain(chosen));
        let others = all.into_iter().map(choice);
        std::iter::once(default).chain(others).collect()
    }
}

pub async fn show(session: Session) -> Shown {
    let app = session.application().await?;
    let page = Backups {
        saved: app.backups.clone().unwrap_or_default(),
        app,
        session,
    };
    Page::new("Backups", &page)
}

#[derive(Template)]
#[template(path = "application/backed_up.html")]
struct BackedUp {
    app: ApplicationStatus,
}

/// The part of the page that the script keeps up to date.
pub async fn state(session: Session) -> Shown {
    let app = session.application().await?;
    Page::new("Backups", &BackedUp { app })
}

/// Tests the location first. The key is generated for this download and is not stored.
pub async fn key(
    session: Session,
    Form(mut request): Form<SetApplicationBackupsRequest>,
) -> Result<Response, PageError> {
    let name = session.application().await?.name;
    let key = key::generate(&name);
    (request.recipient, request.dry_run) = (key.recipient.clone(), true);
    session.api().set_application_backups(request).await?;
    let file = attachment(
        &format!("{name}-backup-key.txt"),
        key.file.to_string().into(),
    );
    Ok(([(RECIPIENT_HEADER, key.recipient)], file).into_response())
}

pub async fn save(
    session: Session,
    Form(request): Form<SetApplicationBackupsRequest>,
) -> Result<Redirect, PageError> {
    session.api().set_application_backups(request).await?;
    Ok(Redirect::to(PAGE))
}

pub async fn now(session: Session) -> Result<Redirect, PageError> {
    let cluster = session.application().await?.name;
    let mut api = session.api();
    let request = BackUpVolumesRequest {
        check: false,
        cluster,
        claims: Vec::new(),
    };
    let backup = tokio::time::timeout(AWAITED_FOR, answer(api.back_up_volumes(request)));
    backup.await.ok().transpose()?;
    Ok(Redirect::to(PAGE))
}
