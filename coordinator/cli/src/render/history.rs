//! An application's history, and the passwords that were generated for it.

use super::Show;
use crate::failure::problem_lines;
use quorate_proto::v1::{ApplicationChange, ShowApplicationPasswordsResponse};
use quorate_text::history::{details, summary};
use quorate_text::units::rfc3339;
use quorate_text::{Style, Table, clean_lines};
use serde::Serialize;
use std::collections::BTreeMap;

/// Both fields are those of the application's status.
#[derive(Serialize)]
pub struct History {
    pub history: Vec<ApplicationChange>,
    pub chart_names: BTreeMap<String, String>,
}

impl Show for History {
    fn table(&self, style: &Style) -> String {
        let entry = |change: &ApplicationChange| {
            let heading = format!(
                "{}  {}  {}, by {}",
                rfc3339(change.started_unix_ms),
                change.outcome,
                summary(change),
                change.ordered_by
            );
            let details = details(change, &self.chart_names).into_iter();
            let details = details.map(|line| format!("  {line}"));
            let failure = change.failure.iter();
            let failure =
                failure.map(|it| format!("  Failure: {}", problem_lines(it, "    ", style)));
            clean_lines([heading].into_iter().chain(details)) + &String::from_iter(failure)
        };
        match self.history.is_empty() {
            true => "No change is recorded.\n".to_owned(),
            false => Vec::from_iter(self.history.iter().map(entry)).join("\n"),
        }
    }

    fn names(&self) -> Vec<String> {
        self.history.iter().map(summary).collect()
    }
}

impl Show for ShowApplicationPasswordsResponse {
    fn table(&self, style: &Style) -> String {
        Table::of(&self.passwords)
            .column("CHART", |it| it.chart.clone())
            .column("SETTING", |it| it.path.clone())
            .column("PASSWORD", |it| it.password.clone())
            .optional("TITLE", |it| it.title.clone())
            .render_or("No generated password is in use.", style)
    }

    fn names(&self) -> Vec<String> {
        self.passwords.iter().map(|it| it.path.clone()).collect()
    }
}
