//! Writes through the cluster's endpoint while a component goes down and recovers, then checks that no acknowledged write was lost.

use super::client::Client;
use super::dns::DnsProbe;
use super::statistics::WriteStats;
use super::watch;
use crate::context::{Context, Distro, Done, Outcome, malformed};
use quorate_proto::v1::{Code, Endpoint, Measure, Measured, Problem};
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tokio::time::MissedTickBehavior;

/// Short enough to detect 100 ms of downtime, and long enough to add no noticeable load.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// Acknowledged writes required before the component may be taken down.
const MIN_WRITES: usize = 10;
/// The first progress line tells the coordinator that writes succeed. It is repeated because any line may be lost.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub async fn run(context: &Context, order: &Measure) -> Done {
    let address = |endpoint: &Option<Endpoint>| {
        let endpoint = endpoint.as_ref()?;
        Some((endpoint.host.clone(), u16::try_from(endpoint.port).ok()?))
    };
    let addresses = address(&order.endpoint).zip(address(&order.watched));
    let (endpoint, watched) =
        addresses.ok_or_else(|| malformed("the order names no endpoint to measure"))?;
    let mut client = Client::open(context, &endpoint).await?;
    let measured = measure(context, &mut client, &watched, None).await;
    // If the cleanup fails, the objects expire or the next drill removes them.
    if let Err(problem) = client.clean().await {
        context.say(format!(
            "cannot remove the drill's test data yet: {problem}"
        ));
    }
    measured
}

pub(super) async fn measure(
    context: &Context,
    client: &mut Client,
    watched: &(String, u16),
    settles: Option<Duration>,
) -> Done {
    let mut stats = WriteStats::default();
    let mut dns = match context.distro()? {
        Distro::Kubeadm => DnsProbe::open(&context.paths).await,
        Distro::Etcd => None,
    };
    let resolve = async {
        match &mut dns {
            Some(probe) => probe.run().await,
            None => std::future::pending().await,
        }
    };
    let downtime = tokio::select! {
        downtime = watch::wait_for_recovery(context, watched, settles) => downtime,
        never = write(context, client, &mut stats) => match never {},
        never = resolve => match never {},
    };
    if stats.writes() < MIN_WRITES {
        return Err(Problem::new(
            Code::DrillUnanswered,
            "writes through the endpoint are failing",
        )
        .because(&stats.reason)
        .next("run quorate check to find the cause"));
    }
    let downtime = downtime?;
    context.say(stats.line());
    let stored = client.stored_writes().await?;
    let mut outcome = Outcome::done();
    outcome.result.measured = Some(Measured {
        dns_outage_ms: dns.as_ref().map(DnsProbe::longest_outage_ms),
        ..stats.measured(&stored, downtime)
    });
    Ok(outcome)
}

async fn write(context: &Context, client: &mut Client, stats: &mut WriteStats) -> Infallible {
    let since = Instant::now();
    let mut pace = tokio::time::interval(WRITE_INTERVAL);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut reported: Option<Instant> = None;
    let mut number = 0;
    loop {
        pace.tick().await;
        number += 1;
        match client.write(number).await {
            Ok(()) => stats.acknowledged(number, since.elapsed()),
            Err(problem) => stats.failed(&problem.what, since.elapsed()),
        }
        if stats.writes() >= MIN_WRITES
            && reported.is_none_or(|it| it.elapsed() >= PROGRESS_INTERVAL)
        {
            context.say(stats.line());
            reported = Some(Instant::now());
        }
    }
}
