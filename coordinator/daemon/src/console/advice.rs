//! Words a problem's next step for the console.
//!
//! A problem's own `next` is written for a terminal. Where it names a command, a flag, a man page or the cluster file, the problem's row in
//! `table` takes its place. A row is a sentence with `button`s, and is found by the problem's repair, remedy or code.

mod button;
mod site;
mod table;
mod terminal;
#[cfg(test)]
mod tests;

pub use site::Site;

use askama::Template;
use askama::filters::HtmlSafe;
use button::Link;
use quorate_proto::v1::Problem;
use site::Place;
use terminal::is_for_terminal;

/// Whether the page is about an application's cluster, whose user has no cluster file.
pub fn is_for_customer() -> bool {
    let nowhere = Problem::default();
    Site::with(|site| site.place_of(&nowhere, None).is_customer) == Some(true)
}

#[derive(Template)]
#[template(path = "advice.html")]
pub struct Advice {
    /// The text before the first link.
    words: String,
    /// Each with the text after it.
    links: Vec<(Link, &'static str)>,
    /// The problem's own advice, for an operator. It may have options that the console lacks.
    commands: Option<String>,
}

impl HtmlSafe for Advice {}

impl Advice {
    /// `repair` is the name of the problem's finding, if that has a repair. Returns `None` if there is no next step.
    pub fn of(problem: &Problem, repair: Option<&str>) -> Option<Advice> {
        let worded = Site::with(|site| Advice::at(&site.place_of(problem, repair), problem));
        let own = || Advice {
            words: problem.next.clone(),
            links: Vec::new(),
            commands: None,
        };
        (worded.flatten()).or_else(|| (!problem.next.is_empty()).then(own))
    }

    /// Returns `None` if the problem's own advice stands.
    fn at(place: &Place<'_>, problem: &Problem) -> Option<Advice> {
        let lines = problem.next.lines();
        let (replaced, kept): (Vec<_>, Vec<_>) = lines.partition(|line| is_for_terminal(line));
        if replaced.is_empty() && place.repair.is_none() {
            return None;
        }
        let row = table::find(problem, place)?;
        let mut parts = row.sentence.split("{}");
        let words = Vec::from_iter(kept.into_iter().chain(parts.next())).join("\n");
        let links = row.buttons.iter().map(|button| button.link(place));
        let has_commands = !place.is_customer && !replaced.is_empty();
        Some(Advice {
            words,
            links: links.zip(parts).collect(),
            commands: has_commands.then(|| replaced.join("\n")),
        })
    }
}
