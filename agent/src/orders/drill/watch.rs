//! Detects from another node when a component goes down and recovers, by connecting to its port.

use crate::context::Context;
use quorate_proto::v1::{Code, Problem};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The resolution of the measurement.
const POLL: Duration = Duration::from_millis(100);
/// Nodes of one cluster respond within milliseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// After the first writes, the coordinator must be notified, and the target's agent may have to finish another order.
const TAKE_DOWN_TIMEOUT: Duration = Duration::from_secs(60);
/// A load balancer re-adds a recovered server after a few seconds, which may also affect clients.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// The part of the order's time that is reserved for verifying the writes and cleaning up.
const DEADLINE_MARGIN: Duration = Duration::from_secs(40);

/// Returns how long the component was down, after waiting for it to settle.
pub async fn wait_for_recovery(
    context: &Context,
    address: &(String, u16),
    settles: Option<Duration>,
) -> Result<Duration, Problem> {
    let location = crate::kubernetes::endpoint::format_host_port(address);
    let fail = |code: Code, what: &str| {
        let problem = Problem::new(code, what).at(&location);
        Err(problem.next("quorate status; then repeat the drill"))
    };
    if !is_listening(address).await {
        return fail(
            Code::DrillUnseen,
            "the drill's target is unreachable before the drill: it is down, or a firewall blocks it",
        );
    }
    if !wait_for_state(address, false, TAKE_DOWN_TIMEOUT).await {
        return fail(Code::DrillNotBegun, "the drill's target did not go down");
    }
    let since = Instant::now();
    let within = context.time_left().saturating_sub(DEADLINE_MARGIN);
    if !wait_for_state(address, true, within).await {
        return fail(
            Code::DrillNotBack,
            "the drill's target did not recover in time",
        );
    }
    let downtime = since.elapsed();
    let seconds = downtime.as_secs_f64();
    context.say(format!("{location} is back after {seconds:.1} s"));
    tokio::time::sleep(settles.unwrap_or(SETTLE_TIME)).await;
    Ok(downtime)
}

async fn wait_for_state(address: &(String, u16), up: bool, within: Duration) -> bool {
    let since = Instant::now();
    while since.elapsed() < within {
        if is_listening(address).await == up {
            return true;
        }
        tokio::time::sleep(POLL).await;
    }
    false
}

async fn is_listening(address: &(String, u16)) -> bool {
    let connect = TcpStream::connect((address.0.as_str(), address.1));
    matches!(timeout(CONNECT_TIMEOUT, connect).await, Ok(Ok(_)))
}
