//! The audit log.

use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::Query;
use quorate_proto::v1::{AuditEntry, ListAuditRequest};
use serde::Deserialize;

const SHOWN: usize = 300;

#[derive(Deserialize)]
pub struct Search {
    #[serde(default)]
    text: String,
}

#[derive(Template)]
#[template(path = "audit.html")]
struct Audit {
    text: String,
    entries: Vec<AuditEntry>,
    more: bool,
}

pub async fn all(session: Session, Query(Search { text }): Query<Search>) -> Shown {
    let limit = if text.is_empty() {
        SHOWN as u32 + 1
    } else {
        u32::MAX
    };
    let request = ListAuditRequest { limit };
    let mut entries = answer(session.api().list_audit(request)).await?.entries;
    let wanted = text.trim().to_lowercase();
    entries.retain(|it| {
        [&it.who, &it.what, &it.detail]
            .iter()
            .any(|it| it.to_lowercase().contains(&wanted))
    });
    let more = entries.len() > SHOWN;
    entries.truncate(SHOWN);
    let page = Audit {
        text,
        entries,
        more,
    };
    Page::live("Audit log", &page)
}
