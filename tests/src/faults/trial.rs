//! Runs one case on a testbed.

use super::case::{Case, Moment};
use super::events;
use super::journals::Journals;
use super::table::Row;
use super::testbed::Testbed;
use super::writer::Writer;
use crate::lab::Host;
use crate::product::observer::Observer;
use anyhow::{Result, anyhow};
use std::time::{Duration, Instant};

/// Runs one case and evaluates the result.
pub fn row(testbed: &mut Testbed, case: &Case) -> Result<Row> {
    testbed.make_ready_for(case.operation)?;
    if let Some(removed) = case.operation.leaves() {
        testbed.make_lead(removed)?;
    }
    let began_from = testbed.history();
    let writer = match testbed.writer.take() {
        Some(writer) => writer,
        None => Writer::start(testbed.client()?),
    };
    let written_before = testbed.writer.insert(writer).so_far();
    let mut client = testbed.client()?;
    let observer = Observer::with(move || client.members());
    let (subject, took, note) = run_with_fault(testbed, case)
        .map_err(|error| anyhow!("{error:#}\n{}", events::records(&testbed.fleet)))?;
    testbed.ended(case.operation)?;
    let (reads, violations) = observer.finish();
    let writes = testbed.writes()?;
    testbed.injected += 1;
    Ok(Row {
        fault: case.fault.name(),
        operation: case.operation.name().to_owned(),
        step: case.moment.to_string(),
        subject: subject.name().to_owned(),
        began_from,
        seconds: Some((took.as_secs_f64() * 10.0).round() / 10.0),
        good: violations.is_empty()
            && reads > 0
            && writes.all > written_before
            && writes.lost.is_empty(),
        invariants: match violations.first() {
            None => format!("held ({reads} checks)"),
            Some(first) => format!("BROKEN: {first}"),
        },
        written_during: writes.all.saturating_sub(written_before),
        written: writes.all,
        lost: Some(writes.lost.len()),
        note,
    })
}

/// Returns the target, the time from the fault until the cluster is healthy, and the fault's note.
fn run_with_fault(testbed: &Testbed, case: &Case) -> Result<(Host, Duration, String)> {
    let Case {
        fault,
        operation,
        moment,
    } = *case;
    let about = testbed.fleet.node(operation.subject())?;
    let inject = fault.prepare(testbed, about, moment)?;
    let journals = Journals::from_now(&testbed.fleet.nodes);
    let id = testbed.begin(operation)?;
    let subject = match moment {
        Moment::Order(kind, number) => events::ordered(journals, kind, number)?,
        Moment::Write(_) | Moment::Throughout => about.clone(),
    };
    let since = Instant::now();
    let after = inject(&subject)?;
    testbed.converged(&id, operation, after.lasts())?;
    let took = since.elapsed();
    let note = after.finish(testbed)?;
    testbed.wait_healthy(operation)?;
    Ok((subject, took, note))
}
