//! Waits until the local member serves, and fails early if its unit cannot start.

use super::unit;
use crate::context::Context;
use crate::etcd::metrics::Metrics;
use crate::etcd::ports;
use crate::etcd::{EtcdAccess, EtcdClient};
use crate::net::http::plain_get;
use quorate_proto::v1::{Code, Problem};
use std::time::{Duration, Instant};

/// A member of a small cluster answers within 100 ms of its start.
const POLL: Duration = Duration::from_millis(100);
/// The unit is polled less often, because each poll starts processes.
const UNIT_POLL: Duration = Duration::from_secs(1);
/// The timeout of one call to the local member.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub fn client(context: &Context) -> Result<EtcdClient, Problem> {
    let access = EtcdAccess::required(&context.paths)?;
    Ok(EtcdClient::new(&access, CALL_TIMEOUT))
}

/// Waits until the member, which may be a learner, responds or has a leader. Receiving a large database takes minutes, and the
/// promotion waits for that.
pub async fn wait_started(context: &Context, client: &EtcdClient) -> Result<(), Problem> {
    poll_until(context, || async {
        let Err(failure) = client.status().await else {
            return Ok(());
        };
        match Metrics::of(&context.paths).knows_leader().await {
            true => Ok(()),
            false => Err(failure.problem()),
        }
    })
    .await
}

/// Waits until the member takes part in the quorum and its load balancers see it healthy.
pub async fn wait_serving(context: &Context, client: &EtcdClient) -> Result<(), Problem> {
    poll_until(context, || async {
        client.linearizable_read().await?;
        health_endpoint().await
    })
    .await
}

/// Waits until the member has a leader, regardless of alarms.
pub async fn wait_for_leader(context: &Context, client: &EtcdClient) -> Result<(), Problem> {
    poll_until(context, || async {
        let alarms = client.alarms().await;
        alarms.map(drop).map_err(|failure| failure.problem())
    })
    .await
}

/// Probes the health endpoint that load balancers use.
async fn health_endpoint() -> Result<(), Problem> {
    let answer = plain_get("127.0.0.1", ports().metrics, "/health", CALL_TIMEOUT).await?;
    if answer.success() && is_healthy(&answer.body) {
        return Ok(());
    }
    Err(Problem::new(
        Code::EtcdUnhealthy,
        format!(
            "etcd is unhealthy (/health returned HTTP {})",
            answer.status
        ),
    )
    .at(format!("http://127.0.0.1:{}/health", ports().metrics))
    .because("etcd has no leader, or an alarm is active"))
}

fn is_healthy(body: &[u8]) -> bool {
    serde_json::from_slice(body)
        .is_ok_and(|value: serde_json::Value| value.get("health").is_some_and(|h| h == "true"))
}

async fn poll_until<F>(context: &Context, probe: impl Fn() -> F) -> Result<(), Problem>
where
    F: Future<Output = Result<(), Problem>>,
{
    let mut unit_polled = Instant::now();
    loop {
        let Err(problem) = probe().await else {
            return Ok(());
        };
        if unit_polled.elapsed() >= UNIT_POLL {
            if let Some(failure) = unit::failure().await? {
                return Err(failure);
            }
            unit_polled = Instant::now();
        }
        if context.time_left() <= POLL {
            return Err(problem);
        }
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_health_response_of_old_and_new_versions() {
        for (body, healthy) in [
            (r#"{"health":"true"}"#, true),
            (r#"{"health":"true","reason":""}"#, true),
            (r#"{"health":"false","reason":"NO LEADER"}"#, false),
            ("", false),
            ("true", false),
        ] {
            assert_eq!(is_healthy(body.as_bytes()), healthy, "{body}");
        }
    }
}
