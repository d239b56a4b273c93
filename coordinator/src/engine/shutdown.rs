//! A cluster that stands still, and its way back: `quorate cluster stop`, `quorate cluster start`. Or its end: `quorate cluster forget`.
//!
//! - [`ask`]: what operators may ask for, and what is refused; [`forget`]: the same for the end;
//! - [`turn`]: the end of a stop, after which the word stays in the record, and of a start, with which it goes.

pub mod ask;
pub mod forget;
#[cfg(test)]
mod tests;
mod turn;

use super::records::ClusterRecord;
use quorate_planner::shutdown::Wanted;
use quorate_proto::v1::Problem;

/// Why everything else has to wait.
pub fn in_the_way(record: &ClusterRecord) -> Option<Problem> {
    let shutdown = record.shutdown.as_ref()?;
    let name = &record.name;
    let (what, next) = match shutdown.wanted {
        Wanted::Stopped => (
            "the cluster is stopped",
            format!("start it first: quorate cluster start {name}"),
        ),
        Wanted::Running => (
            "the cluster is being started",
            format!("quorate status {name} shows what it waits for"),
        ),
        Wanted::Forgotten => (
            "the cluster is being forgotten",
            format!(
                "quorate status {name} shows what it waits for; go on with: quorate cluster forget {name}"
            ),
        ),
    };
    let since = crate::clock::rfc3339(i64::try_from(shutdown.since.0).unwrap_or_default());
    Some(
        Problem::new("refused-stopped", format!("{what} since {since}"))
            .at(name.clone())
            .next(next),
    )
}
