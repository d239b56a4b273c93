//! Answers that come in pages, put together.

use super::args::Format;
use super::connect::{SHORT, call};
use super::console::Console;
use super::context::Context;
use super::failure::Outcome;
use super::output;
use super::render::Show;
use quorate_proto::v1::{
    ListCertificatesResponse, ListNodesResponse, ListTokensResponse, Problem,
    ShowCertificatesResponse, StatusResponse,
};
use tonic::{Response, Status};

pub trait Paged {
    /// Empty: there is none.
    fn next(&self) -> &str;

    /// Adds the page that follows.
    fn join(&mut self, next: Self);

    fn count(&self) -> usize;

    /// Whether only what the request named is in it. An older coordinator heeds neither that nor a page's size, and gives all.
    fn is_chosen(&self) -> bool;
}

/// Asks until there is no more, or as much as is wanted. `some`: whether the user left some out. `ask` gets a page's size and token.
pub async fn all<T: Paged>(
    context: &Context,
    limit: Option<u32>,
    some: bool,
    mut ask: impl AsyncFnMut(u32, String) -> Result<Response<T>, Status>,
) -> Outcome<T> {
    // As many as the coordinator gives at a time; 0 would ask for all in one.
    let mut room = limit.unwrap_or(u32::MAX);
    let mut answer = call(context, SHORT, ask(room, String::new())).await?;
    if some && !answer.is_chosen() {
        return Err(older().into());
    }
    while !answer.next().is_empty() {
        if let Some(limit) = limit {
            room = limit.saturating_sub(u32::try_from(answer.count()).unwrap_or(u32::MAX));
        }
        if room == 0 {
            break;
        }
        let token = answer.next().to_owned();
        answer.join(call(context, SHORT, ask(room, token)).await?);
    }
    Ok(answer)
}

/// Who asked for `some` and gets none is not told that there are none at all.
pub fn show<T: Paged + Show>(
    console: &Console,
    format: Format,
    some: bool,
    answer: &T,
) -> Outcome<()> {
    if some && answer.count() == 0 && matches!(format, Format::Table | Format::Wide) {
        return console.data("There is none of those you asked for.\n");
    }
    output::show(console, format, answer)
}

fn older() -> Problem {
    Problem::new("version-mismatch", "the coordinator can only list all of them")
        .because("it is older than this quorate")
        .next("install the same version of quorate on both sides, or ask without a name, --node, --role, --state and --limit")
}

macro_rules! list {
    ($answer:ty, $items:ident, $is_chosen:expr) => {
        impl Paged for $answer {
            fn next(&self) -> &str {
                &self.next_page_token
            }

            fn join(&mut self, next: Self) {
                self.$items.extend(next.$items);
                self.next_page_token = next.next_page_token;
            }

            fn count(&self) -> usize {
                self.$items.len()
            }

            fn is_chosen(&self) -> bool {
                let is_chosen: fn(&$answer) -> bool = $is_chosen;
                is_chosen(self)
            }
        }
    };
}

// What was counted with the first page stays.
list!(ListNodesResponse, nodes, |it| it.counts.is_some());
list!(ListTokensResponse, tokens, |it| it.chosen);
list!(ListCertificatesResponse, certificates, |it| it.chosen);
list!(ShowCertificatesResponse, certificates, |it| it.chosen);

impl Paged for StatusResponse {
    fn next(&self) -> &str {
        &self.next_page_token
    }

    /// The first cluster may be the last one's rest.
    fn join(&mut self, next: Self) {
        for cluster in next.clusters {
            match self.clusters.last_mut() {
                Some(last) if last.name == cluster.name => last.nodes.extend(cluster.nodes),
                Some(_) | None => self.clusters.push(cluster),
            }
        }
        self.next_page_token = next.next_page_token;
    }

    fn count(&self) -> usize {
        self.clusters.iter().map(|it| it.nodes.len()).sum()
    }

    /// Every coordinator finds a cluster by its name.
    fn is_chosen(&self) -> bool {
        true
    }
}
