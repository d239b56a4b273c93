//! What a handler returns: the content of a page, or a failure. Both are put into the layout on their way out.

use super::view::*;
use crate::server::{problem, to_status};
use askama::Template;
use axum::Extension;
use axum::body::to_bytes;
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use quorate_pki::Identity;
use quorate_proto::v1::{ApplicationStatus, Code, Problem};
use tonic::Status;

/// A rejection names one field, and may quote its value.
const MAX_REJECTION_BYTES: usize = 1024;

pub type Shown = Result<Page, PageError>;

#[derive(Clone)]
pub struct Page {
    title: String,
    html: String,
    live: bool,
}

impl Page {
    pub fn new(title: &str, content: &impl Template) -> Shown {
        let html = content
            .render()
            .map_err(|error| Problem::new(Code::Internal, error.to_string()))?;
        Ok(Page {
            title: title.to_owned(),
            html,
            live: false,
        })
    }

    /// A page that the browser keeps up to date, and hides while it cannot.
    pub fn live(title: &str, content: &impl Template) -> Shown {
        Page::new(title, content).map(|page| Page { live: true, ..page })
    }
}

impl IntoResponse for Page {
    fn into_response(self) -> Response {
        Extension(self).into_response()
    }
}

pub struct PageError(pub Problem);

impl From<Problem> for PageError {
    fn from(problem: Problem) -> Self {
        PageError(problem)
    }
}

impl From<Status> for PageError {
    fn from(status: Status) -> Self {
        let mut problem = problem(&status);
        if problem.code == Code::DeniedRole {
            problem = Problem::new(Code::DeniedRole, "your role does not allow this")
                .next("ask an admin to do it, or to give you another role");
        }
        PageError(problem)
    }
}

impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        use tonic::Code;
        const STATUSES: [(Code, StatusCode, &str); 6] = [
            (Code::Unauthenticated, StatusCode::UNAUTHORIZED, "Sign in"),
            (Code::PermissionDenied, StatusCode::FORBIDDEN, "Not allowed"),
            (Code::NotFound, StatusCode::NOT_FOUND, "Not found"),
            (Code::InvalidArgument, StatusCode::BAD_REQUEST, "Not valid"),
            (Code::Internal, StatusCode::INTERNAL_SERVER_ERROR, "Failed"),
            (
                Code::DeadlineExceeded,
                StatusCode::INTERNAL_SERVER_ERROR,
                "Failed",
            ),
        ];
        let code = to_status(self.0.clone()).code();
        let found = STATUSES.iter().find(|it| it.0 == code);
        let (status, title) =
            found.map_or((StatusCode::CONFLICT, "Cannot continue"), |it| (it.1, it.2));
        let tone = if code == Code::Unauthenticated {
            "dim"
        } else {
            "bad"
        };
        let html = format!(
            r#"<div class="failure"><h1>{title}</h1>{}</div>"#,
            self.0.note(tone)
        );
        let page = Page {
            title: title.to_owned(),
            html,
            live: false,
        };
        (status, page).into_response()
    }
}

/// Turns the plain text with which axum rejects a form or an address into a page.
pub async fn explain_rejection(response: Response) -> Response {
    const REJECTIONS: [StatusCode; 3] = [
        StatusCode::BAD_REQUEST,
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        StatusCode::UNPROCESSABLE_ENTITY,
    ];
    if !REJECTIONS.contains(&response.status()) || response.extensions().get::<Page>().is_some() {
        return response;
    }
    let said = to_bytes(response.into_body(), MAX_REJECTION_BYTES).await;
    let problem = Problem::new(Code::InvalidForm, "a field is missing or has a wrong value")
        .because(String::from_utf8_lossy(&said.unwrap_or_default()))
        .next("correct it and try again; nothing was changed");
    PageError(problem).into_response()
}

pub async fn not_found() -> PageError {
    Problem::new(Code::MissingPage, "there is no such page").into()
}

pub struct User {
    pub identity: Identity,
    pub csrf: String,
    pub path: String,
    pub audits: bool,
    pub notifies: bool,
    pub application: Option<ApplicationStatus>,
}

impl User {
    /// The address, the label, and whether the page is in it.
    fn sections(&self) -> Vec<(&str, &str, bool)> {
        let all = [
            ("/application", "Application", self.application.is_some()),
            ("/clusters", "Clusters", true),
            ("/nodes", "Nodes", true),
            ("/operations", "Operations", true),
            ("/notifications", "Notifications", self.notifies),
            ("/audit", "Audit", self.audits),
        ];
        let page = if self.path == "/" {
            "/clusters"
        } else {
            &self.path
        };
        let offered = all.into_iter().filter(|section| section.2);
        offered
            .map(|(path, label, _)| (path, label, page.starts_with(path)))
            .collect()
    }
}

#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    page: Page,
    user: Option<&'a User>,
    /// A navigation carries no session, so the script hides this page and asks again.
    is_placeholder: bool,
}

impl Layout<'_> {
    /// The name and the icon in the header.
    fn brand(&self) -> (&str, &str) {
        let application = self.user.and_then(|user| user.application.as_ref());
        application.map_or(("quorate", "/icon.svg"), |app| {
            (app.title.as_str(), app.picture())
        })
    }
}

/// Leaves a response that is no page as it is.
pub fn lay_out(response: Response, user: Option<&User>) -> Response {
    render(response, user, false)
}

/// The answer to a request that lacks a session, which the browser may have all the same.
pub fn placeholder(refusal: PageError) -> Response {
    render(refusal.into_response(), None, true)
}

fn render(mut response: Response, user: Option<&User>, is_placeholder: bool) -> Response {
    let Some(page) = response.extensions_mut().remove::<Page>() else {
        return response;
    };
    response.headers_mut().remove(header::CONTENT_LENGTH);
    let html = Html(
        Layout {
            page,
            user,
            is_placeholder,
        }
        .to_string(),
    );
    (response.into_parts().0, html).into_response()
}
