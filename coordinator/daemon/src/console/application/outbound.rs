//! The company's CAs and proxy.

use super::https::chosen_files;
use crate::console::page::{Page, PageError, Shown};
use crate::console::session::Session;
use crate::console::view::*;
use askama::Template;
use axum::extract::Form;
use axum::response::Redirect;
use quorate_proto::v1::{
    ApplicationStatus, Code, ConfigureApplicationRequest, OutboundAnswer, OutboundStatus, Problem,
};
use serde::Deserialize;

#[derive(Template)]
#[template(path = "application/outbound.html")]
struct Outbound {
    app: ApplicationStatus,
    /// The draft's, or else those in use.
    present: OutboundStatus,
    session: Session,
}

pub async fn show(session: Session) -> Shown {
    let app = session.application().await?;
    let present = app.drafted_outbound.clone().or(app.outbound.clone());
    let page = Outbound {
        app,
        present: present.unwrap_or_default(),
        session,
    };
    Page::new("CA and proxy", &page)
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Trust {
    Public,
    Own,
}

/// The page leaves out the fields of what the application does not take.
#[derive(Deserialize)]
pub struct Posted {
    trust: Option<Trust>,
    #[serde(default)]
    files: String,
    proxy: Option<String>,
    #[serde(default)]
    password: String,
    no_proxy: Option<String>,
}

pub async fn save(session: Session, Form(posted): Form<Posted>) -> Result<Redirect, PageError> {
    let trusts_own = posted.trust == Some(Trust::Own);
    let ca_files = chosen_files(if trusts_own { &posted.files } else { "" })?;
    let app = session.application().await?;
    let present = app.drafted_outbound.or(app.outbound).unwrap_or_default();
    if trusts_own && ca_files.is_empty() && present.cas.is_empty() {
        let problem = Problem::new(Code::InvalidForm, "no file is chosen");
        return Err(problem.next("choose your CA's certificate").into());
    }
    let answer = OutboundAnswer {
        ca_files,
        removes_cas: posted.trust == Some(Trust::Public),
        proxy: posted.proxy,
        proxy_password: posted.password,
        no_proxy: posted.no_proxy,
    };
    let request = ConfigureApplicationRequest {
        outbound: Some(answer),
        ..Default::default()
    };
    session.api().configure_application(request).await?;
    Ok(Redirect::to("/application/review"))
}
