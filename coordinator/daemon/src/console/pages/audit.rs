//! The audit log.

use crate::console::page::{Page, Shown};
use crate::console::session::{Session, answer};
use crate::console::view::*;
use askama::Template;
use axum::extract::Query;
use quorate_proto::v1::{AuditEntry, ListAuditRequest};
use quorate_text::actions;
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
    let wanted = text.to_lowercase();
    entries.retain(|entry| has_words(entry, &wanted));
    let more = entries.len() > SHOWN;
    entries.truncate(SHOWN);
    let page = Audit {
        text,
        entries,
        more,
    };
    Page::live("Audit log", &page)
}

/// Whether the entry has each word, in what is stored or in what is shown.
fn has_words(entry: &AuditEntry, words: &str) -> bool {
    let AuditEntry {
        who, what, detail, ..
    } = entry;
    let text = format!("{who} {what} {} {detail}", actions::title(what)).to_lowercase();
    words.split_whitespace().all(|word| text.contains(word))
}
