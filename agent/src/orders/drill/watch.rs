//! Sees from outside how a part goes down and comes back: by whether anybody takes connections there.

use crate::context::Context;
use quorate_proto::v1::Problem;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// What is measured is as exact as this.
const POLL: Duration = Duration::from_millis(100);
/// Machines of one cluster answer within milliseconds.
const CONNECTS: Duration = Duration::from_secs(1);
/// From the first answered writes: the coordinator hears of them, and the other agent may have an order to end first.
const GOES: Duration = Duration::from_secs(60);
/// A load balancer takes a member in again some seconds after it serves, and clients may notice that too.
const SETTLES: Duration = Duration::from_secs(10);
/// Of the order's time, for the check and for cleaning up.
const REST: Duration = Duration::from_secs(40);

/// How long it was away; returns a while after it is back.
pub async fn until_back(
    context: &Context,
    place: &(String, u16),
    settles: Option<Duration>,
) -> Result<Duration, Problem> {
    let problem = |code: &str, what: &str| {
        Problem::new(code, what)
            .at(crate::kube::endpoint::text(place))
            .next("quorate status; then repeat the drill")
    };
    if !listens(place).await {
        return Err(problem(
            "drill-unseen",
            "nobody answers there before the drill: it is down, or a firewall is between",
        ));
    }
    if !becomes(place, false, GOES).await {
        return Err(problem("drill-not-begun", "it did not go down"));
    }
    let since = Instant::now();
    if !becomes(place, true, context.time_left().saturating_sub(REST)).await {
        return Err(problem("drill-not-back", "it has not come back"));
    }
    let away = since.elapsed();
    context.say(format!(
        "{} is back after {:.1} s",
        crate::kube::endpoint::text(place),
        away.as_secs_f64()
    ));
    tokio::time::sleep(settles.unwrap_or(SETTLES)).await;
    Ok(away)
}

async fn becomes(place: &(String, u16), up: bool, within: Duration) -> bool {
    let since = Instant::now();
    while since.elapsed() < within {
        if listens(place).await == up {
            return true;
        }
        tokio::time::sleep(POLL).await;
    }
    false
}

async fn listens(place: &(String, u16)) -> bool {
    let connect = TcpStream::connect((place.0.as_str(), place.1));
    matches!(timeout(CONNECTS, connect).await, Ok(Ok(_)))
}
