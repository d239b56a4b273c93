//! The words of a message. Findings quote what users and nodes have named, so all of their text is escaped and cut.

use super::incidents::{Event, Incident};
use crate::model::Time;
use quorate_text::units::{duration, rfc3339};
use quorate_text::{clean, one_line};
use std::time::Duration;

/// A chat refuses a long message, and nobody reads one.
const MAX_DESCRIBED: usize = 15;
const MAX_SUBJECT_CHARACTERS: usize = 120;
const MAX_LINE_CHARACTERS: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    /// It has no control character, and so no line break.
    pub subject: String,
    pub body: String,
}

impl Letter {
    /// `console` is the console's address.
    pub fn of(events: &[Event], console: &str) -> Self {
        let has_ended = |it: &Incident| {
            let mut ends = events.iter().filter(|event| event.ended.is_some());
            ends.any(|end| end.incident == *it)
        };
        // An incident that has begun and ended while the channel failed is described once.
        let mut news = Vec::from_iter(
            events
                .iter()
                .filter(|it| it.ended.is_some() || !has_ended(&it.incident)),
        );
        news.sort_by_key(|it| (it.ended.is_some(), !it.incident.topic.is_fatal));
        let headline = news.first().map(|it| headline(it)).unwrap_or_default();
        let headline = cut(&headline, MAX_SUBJECT_CHARACTERS);
        let mut paragraphs = Vec::from_iter(news.iter().take(MAX_DESCRIBED).map(|it| describe(it)));
        if let more @ 1.. = news.len().saturating_sub(MAX_DESCRIBED) {
            paragraphs.push(format!("{more} more have begun or ended.\n"));
        }
        paragraphs.push(signature(console));
        Letter {
            subject: match news.len() {
                0 | 1 => headline,
                count => format!("{headline} (and {} more)", count - 1),
            },
            body: paragraphs.join("\n"),
        }
    }

    pub fn test(console: &str) -> Self {
        let text = "This is a test. quorate tells you this way when a problem lasts, and when it has ended.\n";
        Letter {
            subject: "Test of quorate's notifications".to_owned(),
            body: format!("{text}\n{}", signature(console)),
        }
    }
}

fn headline(Event { incident, ended }: &Event) -> String {
    let word = match (ended, incident.topic.is_fatal) {
        (Some(_), _) => "Resolved",
        (None, true) => "Failing",
        (None, false) => "Warning",
    };
    let what = &incident.problem.what;
    let text = match &incident.topic.node {
        Some(node) if !what.contains(node.as_str()) => format!("{node}: {what}"),
        Some(_) | None => what.clone(),
    };
    one_line(&format!("[{}] {word}: {text}", incident.cluster))
}

fn describe(event: &Event) -> String {
    let Incident { problem, since, .. } = &event.incident;
    let fields = match event.ended {
        None => [
            ("Since", date(*since)),
            ("Where", problem.r#where.clone()),
            ("Cause", problem.cause.clone()),
            ("Next", problem.next.clone()),
        ],
        Some(ended) => [
            ("Ended", date(ended)),
            (
                "Lasted",
                duration(Duration::from_millis(ended.since(*since))),
            ),
            ("Where", problem.r#where.clone()),
            ("Cause", problem.cause.clone()),
        ],
    };
    let mut text = cut(&headline(event), MAX_LINE_CHARACTERS) + "\n";
    for (label, value) in fields.iter().filter(|(_, value)| !value.is_empty()) {
        text += &format!(
            "  {label}: {}\n",
            cut(&one_line(value), MAX_LINE_CHARACTERS)
        );
    }
    text
}

fn signature(console: &str) -> String {
    format!(
        "Console: {}\nFor a link that signs you in, run: quorate console\n",
        clean(console)
    )
}

fn date(time: Time) -> String {
    rfc3339(i64::try_from(time.0).unwrap_or(i64::MAX))
}

fn cut(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
}
