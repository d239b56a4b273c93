//! Shows an admin the passwords that quorate has generated. That is audited, so it takes a button.

use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use quorate_proto::v1::{ApplicationStatus, GeneratedPassword, ShowApplicationPasswordsRequest};

#[derive(Template)]
#[template(path = "application/passwords.html")]
struct Passwords {
    app: ApplicationStatus,
    /// `None` until they are asked for.
    passwords: Option<Vec<GeneratedPassword>>,
    session: Session,
}

async fn page(session: Session, passwords: Option<Vec<GeneratedPassword>>) -> Shown {
    let page = Passwords {
        app: session.application().await?,
        passwords,
        session,
    };
    Page::new("Passwords", &page)
}

pub async fn offer(session: Session) -> Shown {
    page(session, None).await
}

pub async fn show(session: Session) -> Shown {
    let request = ShowApplicationPasswordsRequest {};
    let shown = answer(session.api().show_application_passwords(request)).await?;
    page(session, Some(shown.passwords)).await
}
