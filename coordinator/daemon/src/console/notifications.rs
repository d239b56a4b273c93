//! Sets up mail, the webhook and the heartbeat, and shows their state.

use super::page::{Page, PageError, Shown};
use super::session::{Session, answer};
use super::view::*;
use askama::Template;
use axum::extract::Form;
use axum::response::Redirect;
use quorate_proto::v1::{
    Code, MailStatus, NotificationStatus, Problem, SetNotificationsRequest,
    ShowNotificationsRequest, TestNotificationsRequest,
};
use quorate_text::units::{parse_duration, seconds};
use std::collections::BTreeMap;

const PAGE: &str = "/notifications";

#[derive(Template)]
#[template(path = "notifications.html")]
struct Notifications {
    status: NotificationStatus,
    /// It is empty until mail is set up.
    mail: MailStatus,
    session: Session,
}

impl Notifications {
    /// Where the channel leads. It is empty if the channel is off.
    fn target(&self, name: &str) -> &str {
        let channel = self.status.channels.iter().find(|it| it.name == name);
        channel.map_or("", |it| &it.target)
    }

    fn delay(&self) -> String {
        match self.status.delay_seconds {
            all if all % 60 == 0 => format!("{}m", all / 60),
            all => format!("{all}s"),
        }
    }
}

#[derive(Template)]
#[template(path = "notified.html")]
struct Notified {
    status: NotificationStatus,
}

async fn status(session: &Session) -> Result<NotificationStatus, PageError> {
    let mut api = session.api();
    answer(api.show_notifications(ShowNotificationsRequest {})).await
}

pub async fn show(session: Session) -> Shown {
    let status = status(&session).await?;
    let page = Notifications {
        mail: status.mail.clone().unwrap_or_default(),
        status,
        session,
    };
    Page::new("Notifications", &page)
}

/// The part of the page that the script keeps up to date.
pub async fn state(session: Session) -> Shown {
    let status = status(&session).await?;
    Page::new("Notifications", &Notified { status })
}

pub async fn save(
    session: Session,
    Form(posted): Form<BTreeMap<String, String>>,
) -> Result<Redirect, PageError> {
    let text = |name: &str| posted.get(name).cloned();
    // The page never has a secret, so an empty field keeps it, and a checkbox removes it.
    let secret = |name: &str| match posted.contains_key(&format!("remove_{name}")) {
        true => Some(String::new()),
        false => text(name).filter(|it| !it.trim().is_empty()),
    };
    let delay = text("delay")
        .map(|it| parse_duration(it.trim()))
        .transpose();
    let delay = delay.map_err(|what| Problem::new(Code::InvalidNotifications, what).at("delay"))?;
    let request = SetNotificationsRequest {
        mail_server: text("mail_server"),
        mail_security: text("mail_security"),
        mail_user: text("mail_user"),
        mail_password: secret("mail_password"),
        mail_from: text("mail_from"),
        mail_to: text("mail_to"),
        webhook: secret("webhook"),
        heartbeat: secret("heartbeat"),
        ca_pem: secret("ca_pem"),
        delay_seconds: delay.map(|it| seconds(it).max(1)),
    };
    session.api().set_notifications(request).await?;
    Ok(Redirect::to(PAGE))
}

pub async fn test(session: Session) -> Result<Redirect, PageError> {
    session
        .api()
        .test_notifications(TestNotificationsRequest {})
        .await?;
    Ok(Redirect::to(PAGE))
}
