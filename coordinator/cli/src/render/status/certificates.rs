//! The Certificates section of `quorate status`.

use quorate_proto::v1::CertificateStatus;
use quorate_text::units::{ms, rfc3339};
use quorate_text::{Cell, Style, Table, Tone};

/// The number of certificates to show without `-o wide`.
const MAX_CERTIFICATES: usize = 5;
/// A certificate that expires within this time is highlighted.
const SOON_MS: i64 = 7 * 24 * 3600 * 1000;

/// The certificates that expire first.
pub fn certificates(all: &[CertificateStatus], style: &Style) -> (String, String) {
    let mut sorted: Vec<&CertificateStatus> = all.iter().collect();
    sorted.sort_by_key(|one| one.expires_unix);
    let limit = if style.wide {
        sorted.len()
    } else {
        MAX_CERTIFICATES
    };
    let expires = |end: i64| match end.saturating_sub(style.now_ms) {
        ..=0 => Cell::new(Tone::Bad, style.when(end)),
        1..=SOON_MS => Cell::new(Tone::Warn, style.when(end)),
        _ => style.when(end).into(),
    };
    let table = Table::of(sorted.iter().take(limit).copied())
        .column("OWNER", |one| &one.owner)
        .column("NAME", |one| &one.name)
        .column("EXPIRES", |one| expires(ms(one.expires_unix)))
        .wide("EXPIRES AT", |one| rfc3339(ms(one.expires_unix)));
    let line = match sorted.len() > limit {
        true => "next to expire".to_owned(),
        false => String::new(),
    };
    (line, table.render(&style.indented()))
}
