//! The application's host name and certificate.

use crate::console::downloads::attachment;
use crate::console::page::{Page, PageError, Shown};
use crate::console::session::Session;
use crate::console::view::*;
use askama::Template;
use axum::extract::Form;
use axum::response::{Redirect, Response};
use data_encoding::BASE64;
use quorate_proto::v1::{
    ApplicationStatus, CertificateFile, Code, ConfigureApplicationRequest, HttpsAnswer,
    HttpsStatus, Problem,
};
use serde::Deserialize;

#[derive(Template)]
#[template(path = "application/https.html")]
struct Https {
    app: ApplicationStatus,
    /// The draft's, or else the one in use.
    present: HttpsStatus,
    is_own: bool,
    redirects: bool,
    session: Session,
}

pub async fn show(session: Session) -> Shown {
    let app = session.application().await?;
    let present = app.drafted_https.clone().or(app.https.clone());
    let redirects = present.as_ref().is_none_or(|it| it.redirects);
    let present = present.unwrap_or_default();
    let is_own = !present.issuer.is_empty() && present.ca_pem.is_empty();
    Page::new(
        "Host name",
        &Https {
            app,
            present,
            is_own,
            redirects,
            session,
        },
    )
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Source {
    Quorate,
    Own,
}

#[derive(Deserialize)]
pub struct Posted {
    hostname: String,
    source: Source,
    /// The script writes a line for each file: its content in base64, a space, and its name.
    files: String,
    password: String,
    /// The page asks only if there is a Traefik.
    redirect: Option<bool>,
}

pub async fn save(session: Session, Form(posted): Form<Posted>) -> Result<Redirect, PageError> {
    let file = |line: &str| {
        let (content, name) = line.split_once(' ')?;
        Some(CertificateFile {
            name: name.to_owned(),
            content: BASE64.decode(content.as_bytes()).ok()?,
        })
    };
    let issue = posted.source == Source::Quorate;
    let files: Option<Vec<_>> = posted.files.lines().filter(|_| !issue).map(file).collect();
    let files = files.ok_or_else(|| {
        Problem::new(Code::InvalidForm, "the files cannot be read").next("choose them again")
    })?;
    let app = session.application().await?;
    let present = app.drafted_https.or(app.https).unwrap_or_default();
    if !issue && files.is_empty() && (present.issuer.is_empty() || !present.ca_pem.is_empty()) {
        let problem = Problem::new(Code::InvalidForm, "no file is chosen");
        return Err(problem.next("choose the certificate and its key").into());
    }
    let answer = HttpsAnswer {
        hostname: posted.hostname,
        files,
        password: posted.password,
        issue,
        redirect: posted.redirect,
    };
    let request = ConfigureApplicationRequest {
        https: Some(answer),
        ..Default::default()
    };
    session.api().configure_application(request).await?;
    Ok(Redirect::to("/application/review"))
}

pub async fn download_ca(session: Session) -> Result<Response, PageError> {
    let https = session.application().await?.https;
    let https = https.filter(|https| !https.ca_pem.is_empty());
    let none = || Problem::new(Code::MissingPage, "quorate has not issued the certificate");
    let https = https.ok_or_else(none)?;
    let name = format!("{}-ca.crt", https.hostname.replace(':', "-"));
    Ok(attachment(&name, https.ca_pem.into()))
}
