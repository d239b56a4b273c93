//! Stops etcd between requests. An etcd that serves TLS drops all requests in flight when it is told to stop.
//!
//! ```text
//!   pause clients ─> all requests are answered ─> stop etcd ─> it sends GOAWAY with the last request that it accepted
//! ```
//!
//! Requests sent during the [pause](crate::net::traffic_pause) come after that one, so clients know that they had no effect and retry
//! elsewhere. A request that has only partly arrived is in none of etcd's metrics and is lost. That is rare with etcd's own client,
//! which writes headers and body together if it can.

use super::unit;
use crate::context::Context;
use crate::etcd::{CLIENT_PORT, metrics};
use crate::host::service;
use crate::net::traffic_pause::{Gate, Service};
use quorate_proto::v1::Problem;
use std::time::{Duration, Instant};

/// Those who are held wait as long, and give up after some seconds. A busy member answers within a fraction of it.
const ANSWERED_WITHIN: Duration = Duration::from_secs(2);
/// Between two looks at etcd's numbers: it may first have to read what has arrived, and counts an answer before it writes it.
const LOOK: Duration = Duration::from_millis(25);

/// It is stopped in any case: a removal does not fail of a request that may be lost.
pub async fn stop(context: &Context) -> Result<(), Problem> {
    let gate = match held().await {
        Ok(gate) => gate,
        Err(problem) => {
            context.say(format!("a request under way may be lost: {problem}"));
            return service::stop(unit::NAME).await;
        }
    };
    let ending = async {
        context.say(match all_answered().await {
            Ok(after) => format!("all requests were answered after {} ms", after.as_millis()),
            Err(problem) => format!("a request under way may be lost: {problem}"),
        });
        service::stop(unit::NAME).await
    };
    let ended = tokio::select! {
        ended = ending => ended,
        never = gate.keep_holding() => match never {},
    };
    if let Err(problem) = gate.close().await {
        tracing::warn!(%problem, "the rules of the hold stay, and hold nobody");
    }
    ended
}

async fn held() -> Result<Gate, Problem> {
    let gate = Gate::open(CLIENT_PORT, Service::Ends).await?;
    gate.hold().await?;
    Ok(gate)
}

/// How long it took until none was under way, and none had begun since the look before.
async fn all_answered() -> Result<Duration, Problem> {
    let since = Instant::now();
    let mut before = None;
    loop {
        // A busy member may miss one look.
        let now = metrics::requests().await;
        let idle = now.as_ref().ok().filter(|it| it.answered >= it.begun);
        if idle.is_some() && idle == before.as_ref() {
            return Ok(since.elapsed());
        }
        before = idle.copied();
        if since.elapsed() >= ANSWERED_WITHIN {
            now?;
            let what = format!("etcd is still at work after {ANSWERED_WITHIN:?}");
            return Err(Problem::new("etcd-busy", what)
                .because("a slow disk, or clients on this machine's loopback"));
        }
        tokio::time::sleep(LOOK).await;
    }
}
