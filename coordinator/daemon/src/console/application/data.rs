//! Chooses where the data goes, and returns it to the copy from before a failed update.

use crate::console::page::{Page, PageError, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::Form;
use axum::response::Redirect;
use quorate_proto::v1::switch_volumes_request::To;
use quorate_proto::v1::*;
use serde::Deserialize;

#[derive(Deserialize)]
pub struct Directory {
    directory: String,
}

pub async fn choose_directory(
    session: Session,
    Form(Directory { directory }): Form<Directory>,
) -> Result<Redirect, PageError> {
    let request = ConfigureApplicationRequest {
        data_directory: directory.trim().to_owned(),
        ..Default::default()
    };
    session.api().configure_application(request).await?;
    Ok(Redirect::to("/application/review"))
}

#[derive(Template)]
#[template(path = "application/revert.html")]
struct Revert {
    app: ApplicationStatus,
    copy: String,
    notes: Vec<String>,
    plan: PlanSwitchResponse,
    session: Session,
}

/// The ID of the copy that is on offer, and the request that returns to it.
fn offer(app: &ApplicationStatus) -> Result<(String, SwitchVolumesRequest), Problem> {
    let copy = app.kept_data.as_ref().and_then(|kept| kept.copy.as_ref());
    let copy = copy.ok_or_else(|| {
        let what = "the running version has no copy of its data from before a failed update";
        Problem::new(Code::MissingVolume, what).next("quorate volume list -o wide")
    })?;
    let request = SwitchVolumesRequest {
        cluster: app.name.clone(),
        to: Some(To::Copy(copy.id.clone())),
        ..Default::default()
    };
    Ok((copy.id.clone(), request))
}

pub async fn plan(session: Session) -> Shown {
    let app = session.application().await?;
    let (copy, request) = offer(&app)?;
    let page = Revert {
        plan: answer(session.api().plan_switch(request)).await?,
        notes: app.kept_data.clone().unwrap_or_default().notes,
        copy,
        app,
        session,
    };
    Page::new("Return to the earlier data", &page)
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Confirmation {
    /// The ID of the copy in the plan that was shown.
    copy: String,
    typed: String,
}

pub async fn revert(
    session: Session,
    Form(confirmed): Form<Confirmation>,
) -> Result<Redirect, PageError> {
    let app = session.application().await?;
    let (copy, request) = offer(&app)?;
    let unconfirmed = |what: &str| Problem::new(Code::InvalidConfirmation, what).into();
    if confirmed.typed.trim() != app.name {
        return Err(unconfirmed(
            "the typed name is not the application's; nothing was changed",
        ));
    }
    if confirmed.copy != copy {
        return Err(unconfirmed(
            "the copy is no longer the one that you saw; nothing was changed",
        ));
    }
    answer(session.api().switch_volumes(request)).await?;
    Ok(Redirect::to("/application"))
}
