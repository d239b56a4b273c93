//! Reads the journal of a systemd unit and the log files of a pod's container.
//!
//! Everything that is returned is bounded in lines and bytes, has its secrets redacted and its control characters escaped.

mod journal;
mod known;
mod pods;
mod redact;
#[cfg(test)]
mod tests;

pub use journal::{Unit, read as journal};
pub use known::known_secrets;
pub use pods::{Attempt, Container, read as container};
pub use redact::{redact, redact_flag, redact_output, redact_value};

use quorate_proto::mask::CUT;
pub use quorate_proto::v1::LogLine as Line;
use std::collections::VecDeque;

/// The most lines in one page.
pub const MAX_LINES: usize = quorate_proto::limits::LOG_LINES as usize;
/// The most bytes in one page: a quarter of the largest message to the coordinator.
const MAX_BYTES: usize = 1024 * 1024;
/// Longer lines are cut.
const MAX_LINE_BYTES: usize = 4 * 1024;

/// Which part of a log to read.
#[derive(Clone, Copy, Debug)]
pub enum Range<'a> {
    /// The last lines, at most [`MAX_LINES`].
    Last(usize),
    /// The lines that follow the cursor of an earlier page.
    After(&'a str),
}

#[derive(Debug, Default)]
pub struct Page {
    /// Oldest first.
    pub lines: VecDeque<Line>,
    /// Where the next page starts. Empty if the log has no entries.
    pub cursor: String,
    /// Whether older lines were dropped to keep the page within its size.
    pub truncated: bool,
}

impl Page {
    fn texts(self) -> Vec<String> {
        self.lines.into_iter().map(|line| line.text).collect()
    }
}

/// The last lines of a unit's journal, for an error message. Empty if the journal cannot be read.
pub async fn unit_tail(unit: &str, lines: usize) -> Vec<String> {
    let page = journal(Unit::Named(unit), Range::Last(lines)).await;
    page.unwrap_or_default().texts()
}

/// Builds a page from raw messages, keeping the newest lines that fit.
struct PageBuilder {
    page: Page,
    max_lines: usize,
    bytes: usize,
    redactor: redact::Redactor,
}

impl PageBuilder {
    fn new(range: Range<'_>) -> Self {
        PageBuilder {
            page: Page::default(),
            max_lines: match range {
                Range::Last(lines) => lines.min(MAX_LINES),
                Range::After(_) => usize::MAX,
            },
            bytes: 0,
            redactor: redact::Redactor::default(),
        }
    }

    fn push(&mut self, unix_ms: i64, message: &str) {
        for raw in message.trim_end().split('\n') {
            // Redaction comes first, because a secret that is cut in half may not be recognized.
            let text = printable(&self.redactor.line(raw.trim_end()));
            self.bytes += size(&text);
            self.page.lines.push_back(Line { unix_ms, text });
            while self.page.lines.len() > self.max_lines || self.bytes > MAX_BYTES {
                self.page.truncated |= self.page.lines.len() <= self.max_lines;
                let dropped = self.page.lines.pop_front();
                self.bytes -= dropped.map_or(self.bytes, |line| size(&line.text));
            }
        }
    }
}

/// The size of a line in a message, with its timestamp and framing.
fn size(text: &str) -> usize {
    text.len() + 16
}

fn printable(raw: &str) -> String {
    let mut text = String::new();
    for character in raw.chars() {
        if text.len() >= MAX_LINE_BYTES {
            text.push_str(CUT);
            break;
        }
        match character {
            '\t' => text.push(' '),
            _ if character.is_control() => text.extend(character.escape_default()),
            _ => text.push(character),
        }
    }
    text
}
