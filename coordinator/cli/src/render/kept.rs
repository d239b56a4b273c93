//! The data that is kept after a restore, an update or the deletion of a claim.

use super::Show;
use quorate_proto::v1::KeptDirectory;
use quorate_text::units::{bytes, rfc3339};
use quorate_text::{Style, Table};
use serde::Serialize;

/// What `quorate volume prune` deletes.
#[derive(Serialize)]
pub struct Pruned {
    pub kept: Vec<KeptDirectory>,
}

impl Show for Pruned {
    fn table(&self, style: &Style) -> String {
        table(&self.kept, style)
    }

    fn names(&self) -> Vec<String> {
        self.kept.iter().map(|it| it.claim.clone()).collect()
    }
}

/// The part of `quorate volume list` that follows the claims.
pub fn section(kept: &[KeptDirectory], style: &Style) -> String {
    if kept.is_empty() {
        return String::new();
    }
    let mut text = format!("\nKept data, which no pod uses:\n{}", table(kept, style));
    if kept.iter().any(KeptDirectory::has_claim) {
        text += "To delete the earlier data of claims now, run: quorate volume prune\n";
    }
    if !kept.iter().all(KeptDirectory::has_claim) {
        text += "To delete the data of deleted claims now, run: quorate volume prune --deleted\n";
    }
    text
}

fn table(kept: &[KeptDirectory], style: &Style) -> String {
    let mut table = Table::of(kept);
    if kept.iter().any(|it| it.cluster != kept[0].cluster) {
        table = table.column("CLUSTER", |it| &it.cluster);
    }
    table
        .column("CLAIM", |it| &it.claim)
        .column("REASON", |it| &it.reason)
        .column("NODE", |it| &it.node)
        .column("USED", |it| it.used_bytes.map(bytes).unwrap_or_default())
        .column("KEPT UNTIL", |it| rfc3339(it.kept_until_unix_ms))
        .wide("PATH", |it| &it.path)
        .render_or("No such data is kept.", style)
}
