//! Writes through the cluster's endpoint while a part of the cluster goes down and comes back, and checks what was acknowledged.

use super::client::Client;
use super::statistics::Tally;
use super::watch;
use crate::context::{Context, Done, Outcome, malformed};
use quorate_proto::v1::{Endpoint, Measure, Problem};
use std::convert::Infallible;
use std::time::{Duration, Instant};
use tokio::time::MissedTickBehavior;

/// Between two writes: a tenth of a second of downtime shows, and a cluster hardly notices.
const PACE: Duration = Duration::from_millis(100);
/// Answered writes after which something may go down.
const ENOUGH: usize = 10;
/// Between two lines of progress. The first one tells the coordinator that writes are answered, and any of them may be lost.
const SAYS: Duration = Duration::from_secs(2);

pub async fn run(context: &Context, order: &Measure) -> Done {
    let place = |endpoint: &Option<Endpoint>| {
        let endpoint = endpoint.as_ref()?;
        Some((endpoint.host.clone(), u16::try_from(endpoint.port).ok()?))
    };
    let places = place(&order.endpoint).zip(place(&order.watched));
    let (endpoint, watched) =
        places.ok_or_else(|| malformed("the order names no endpoint to measure"))?;
    let mut client = Client::open(context, &endpoint).await?;
    let measured = measure(context, &mut client, &watched, None).await;
    // Where it fails, what was written goes by itself, or with the next drill.
    if let Err(problem) = client.clean().await {
        context.say(format!(
            "what the drill wrote is not removed yet: {problem}"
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
    let mut tally = Tally::default();
    let away = tokio::select! {
        away = watch::until_back(context, watched, settles) => away,
        never = write(context, client, &mut tally) => match never {},
    };
    if tally.writes() < ENOUGH {
        return Err(
            Problem::new("drill-unanswered", "the endpoint does not take writes")
                .because(tally.reason())
                .next("quorate check says more"),
        );
    }
    let away = away?;
    context.say(tally.line());
    let there = client.written().await?;
    let mut outcome = Outcome::done();
    outcome.result.measured = Some(tally.measured(&there, away));
    Ok(outcome)
}

async fn write(context: &Context, client: &mut Client, tally: &mut Tally) -> Infallible {
    let since = Instant::now();
    let mut pace = tokio::time::interval(PACE);
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut said: Option<Instant> = None;
    let mut number = 0;
    loop {
        pace.tick().await;
        number += 1;
        match client.write(number).await {
            Ok(()) => tally.answered(number, since.elapsed()),
            Err(problem) => tally.failed(&problem.what, since.elapsed()),
        }
        if tally.writes() >= ENOUGH && said.is_none_or(|it| it.elapsed() >= SAYS) {
            context.say(tally.line());
            said = Some(Instant::now());
        }
    }
}
