//! `tests/run faults`: a random sequence of operations and faults on one production cluster under visits. A vendor's installer has formed it.
//!
//! After each event, the cluster has to become healthy without a login, and to have every write that it has acknowledged. As in any step on
//! that cluster, no visit may fail and no container may end without a declared reason.

mod application;
mod diary;
mod inject;
mod operations;
mod operator;
pub mod schedule;

use crate::support::expect::ask_api_server;
use crate::support::production::{Production, firewall};
use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use operator::Operator;
use quorate_tests::lab::eventually;
use quorate_tests::{runner::Steps, steps};
use schedule::Event;
use std::time::{Duration, Instant};

/// The events never end, and `--only` may match none of them.
const MAX_EVENTS: usize = 10_000;
/// Longer than the pauses between the last failed visits of an outage.
const CALM: Duration = Duration::from_secs(15);

pub fn random_operations_and_faults() -> Steps<Production> {
    Steps::on(Production::boot_as_application).each(steps![random_events])
}

fn setting(name: &str, default: u64) -> Result<u64> {
    let name = format!("QUORATE_FAULTS_{name}");
    let value = std::env::var(&name).map_or(Ok(default), |text| text.parse());
    value.with_context(|| format!("{name} is not a number"))
}

/// A failed event ends the run only if the cluster stays unhealthy, so that one run can find several defects.
fn random_events(cluster: &mut Production) -> Result<()> {
    let seed = setting("SEED", 1)?;
    let first = setting("FROM", 1)?;
    let time = Duration::from_secs(60 * setting("MINUTES", 5)?);
    let share = schedule::events(seed).take_while(|event| event.round == 0);
    let share = share.inspect(|event| println!("planned: {event}")).count();
    firewall::open(&cluster.fleet, operations::OTHER_PORT)?;
    let mut operator = Operator::new(cluster)?;
    let begun = Instant::now();
    let mut summary = Vec::new();
    let mut failed = Vec::new();
    let only = std::env::var("QUORATE_FAULTS_ONLY").unwrap_or_default();
    let is_named = |event: &Event| only.split(',').any(|part| event.to_string().contains(part));
    let is_wanted =
        |event: &Event| event.number >= first && event.usual_time() <= time && is_named(event);
    for event in schedule::events(seed)
        .take(MAX_EVENTS)
        .take_while(|_| begun.elapsed() < time)
        .filter(is_wanted)
    {
        let start = Instant::now();
        let at = Timestamp::now();
        println!("\n== {at:.0} {event}");
        let played = play(&mut operator, &event);
        let healthy = wait_healthy(operator.cluster).and_then(|()| wait_calm(operator.cluster));
        let can_continue = healthy.is_ok();
        let harm = operator.cluster.ensure_no_harm();
        let writes = operator.ensure_no_write_is_lost();
        let volume = operator.diary.ensure_intact(operator.cluster);
        let checks = [played, healthy, harm, writes, volume];
        let errors = Vec::from_iter(checks.into_iter().filter_map(Result::err));
        let took = start.elapsed();
        let repeats = operator.repeats;
        let mut line = format!("{at:.0} {event}: {took:.0?}, {repeats} commands repeated");
        line.extend(operator.missed.iter().map(|why| format!(", MISSED: {why}")));
        line.extend(errors.iter().map(|error| format!("\n   FAILED: {error:#}")));
        println!("== {line}");
        summary.push(line);
        failed.extend((!errors.is_empty()).then_some(event.number));
        if !can_continue {
            println!("{}", operator.cluster.fleet.journals());
            break;
        }
    }
    println!("\nThe share of seed {seed} ends with event {share}.");
    println!("{}", summary.join("\n"));
    ensure!(
        !summary.is_empty(),
        "none of the chosen events fits into {time:?}"
    );
    ensure!(
        failed.is_empty(),
        "the events {failed:?} have failed; to replay one: tests/run faults --seed {seed} --from EVENT"
    );
    Ok(())
}

/// Asks each control plane first, because the reports may still be from before a short fault.
fn wait_healthy(cluster: &Production) -> Result<()> {
    for host in &cluster.fleet.nodes {
        if host.disk().join("etc/kubernetes/admin.conf").exists() {
            eventually(inject::RETURN, &format!("{host} to be ready"), || {
                for unit in ["containerd", "kubelet", "quorate-agent"] {
                    host.ok(["systemctl", "is-active", unit])?;
                }
                ask_api_server(host, "/readyz").map(Some)
            })?;
        }
    }
    cluster.healthy()?;
    eventually(inject::RETURN, "the application to be ready", || {
        let status = cluster.json(&["application", "status"])?;
        ensure!(status["state"] == "ready", "{status}");
        Ok(Some(()))
    })
}

/// Clients of the API back off while it is down, so Traefik may use lost pods' addresses for a minute after the cluster is healthy. The
/// visits that fail then belong to this event, and must fall within its allowance. The lab is kinder here: no event begins in that time.
fn wait_calm(cluster: &Production) -> Result<()> {
    eventually(inject::RETURN, "visits to stop failing", || {
        let last = cluster.failed_visits().pop();
        Ok(last.is_none_or(|it| it.elapsed() > CALM).then_some(()))
    })
}

fn play(operator: &mut Operator<'_>, event: &Event) -> Result<()> {
    operator.begin(event.number, event.strike)?;
    if let Some((_, _, operation)) = event.operation {
        let subject = event.subject.find(operator.cluster)?;
        operator.subject = Some(subject.clone());
        operation(operator, &subject)?;
    }
    operator.finish()
}
