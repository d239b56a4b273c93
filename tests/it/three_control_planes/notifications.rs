//! Notifications of a cluster with standby coordinators. Each machine has its own webhook, so the test sees who has sent what.

use crate::support::fleets::SOON;
use crate::support::production::Production;
use crate::support::{coordinators, webhook};
use anyhow::{Context, Result, ensure};
use quorate_tests::lab::{Host, each, eventually};
use quorate_tests::{runner::Steps, steps};
use std::thread::sleep;
use std::time::Duration;

/// Three times the delay that the step sets.
const QUIET: Duration = Duration::from_secs(30);

pub fn a_new_leader_repeats_nothing() -> Steps<Production> {
    Steps::on(Production::boot).each(steps![one_leader_tells_the_start_and_the_next_the_end])
}

fn one_leader_tells_the_start_and_the_next_the_end(cluster: &Production) -> Result<()> {
    let nodes = &cluster.fleet.nodes;
    each(nodes, webhook::start)?;
    let first = cluster.leader()?;
    let away = nodes.iter().rfind(|it| it.name() != first.name());
    let away = away.context("there is no other node")?;
    let url = webhook::URL;
    cluster.quorate(&["notifications", "set", "--webhook", url, "--delay", "10s"])?;

    let told = change_the_leader_during_an_outage(cluster, first, away);
    first.ok(["systemctl", "start", "quorate-coordinator"])?;
    away.ok(["systemctl", "start", "quorate-agent"])?;
    coordinators::settled(&cluster.fleet, 3)?;
    cluster.quorate(&["notifications", "off"])?;
    told.and(each(nodes, webhook::stop))
}

fn change_the_leader_during_an_outage(
    cluster: &Production,
    first: &Host,
    away: &Host,
) -> Result<()> {
    away.ok(["systemctl", "stop", "quorate-agent"])?;
    let opened = await_event(first, " open")?;
    ensure!(opened.len() == 1, "one cause was told as {opened:?}");
    let resolved = opened[0].replace(" open", " resolved");

    first.ok(["systemctl", "stop", "quorate-coordinator"])?;
    let next = eventually(SOON, "another leader", || {
        Ok(Some(cluster.leader()?).filter(|it| it.name() != first.name()))
    })?;
    first.ok(["systemctl", "start", "quorate-coordinator"])?;
    sleep(QUIET);
    let early = webhook::events(next)?;
    ensure!(early.is_empty(), "the new leader has told {early:?}");

    away.ok(["systemctl", "start", "quorate-agent"])?;
    let ended = await_event(next, " resolved")?;
    println!("{first} has told {opened:?}, and {next} {ended:?}");
    ensure!(ended == [resolved] && webhook::events(first)? == opened);
    Ok(())
}

/// Returns all events of this host's webhook.
fn await_event(host: &Host, state: &str) -> Result<Vec<String>> {
    eventually(2 * SOON, &format!("an event that is{state}"), || {
        let events = webhook::events(host)?;
        Ok(Some(events).filter(|all| all.iter().any(|it| it.ends_with(state))))
    })
}
