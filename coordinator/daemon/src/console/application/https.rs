//! The application's host name and certificate, and the settings of its Traefik.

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
    HttpsStatus, IngressAnswer, Problem,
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
    let redirects_new_name = app.ingress.as_ref().is_none_or(|it| it.redirects_new_name);
    let redirects = present
        .as_ref()
        .map_or(redirects_new_name, |it| it.redirects);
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
    /// The page asks for this and the following only if there is a Traefik.
    redirect: Option<bool>,
    trusted_proxies: Option<String>,
    access_log: Option<bool>,
}

/// Reads the lines that the script writes for the files of an input.
pub(super) fn chosen_files(lines: &str) -> Result<Vec<CertificateFile>, Problem> {
    let file = |line: &str| {
        let (content, name) = line.split_once(' ')?;
        Some(CertificateFile {
            name: name.to_owned(),
            content: BASE64.decode(content.as_bytes()).ok()?,
        })
    };
    let files: Option<Vec<_>> = lines.lines().map(file).collect();
    files.ok_or_else(|| {
        Problem::new(Code::InvalidForm, "the files cannot be read").next("choose them again")
    })
}

pub async fn save(session: Session, Form(posted): Form<Posted>) -> Result<Redirect, PageError> {
    let issue = posted.source == Source::Quorate;
    let files = chosen_files(if issue { "" } else { &posted.files })?;
    let app = session.application().await?;
    let present = app.drafted_https.or(app.https).unwrap_or_default();
    if !issue && files.is_empty() && (present.issuer.is_empty() || !present.ca_pem.is_empty()) {
        let problem = Problem::new(Code::InvalidForm, "no file is chosen");
        return Err(problem.next("choose the certificate and its key").into());
    }
    // Traefik's settings need no host name.
    let ingress = posted.access_log.map(|access_log| IngressAnswer {
        trusted_proxies: Some(posted.trusted_proxies.unwrap_or_default()),
        access_log: Some(access_log),
    });
    let is_unnamed = issue && posted.hostname.trim().is_empty() && ingress.is_some();
    let answer = HttpsAnswer {
        hostname: posted.hostname,
        files,
        password: posted.password,
        issue,
        redirect: posted.redirect,
    };
    let request = ConfigureApplicationRequest {
        https: (!is_unnamed).then_some(answer),
        ingress,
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
