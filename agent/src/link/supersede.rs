//! After the coordinator was restored on another machine, notifies its other known addresses once. An old coordinator that still runs
//! there then steps down without waiting for an agent to dial it.

use super::dial::Dialer;
use super::{Handler, Link};
use quorate_proto::limits::EPOCH_RESTORE_SHIFT;
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::agent_message::Message as FromAgent;
use quorate_proto::v1::{AgentMessage, Hello};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// The time limit for the response to the hello.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether the coordinator was restored between the two epochs. A plain restart does not count, and neither does a first session.
pub(super) fn was_restored(before: u64, now: u64) -> bool {
    before != 0 && now >> EPOCH_RESTORE_SHIFT > before >> EPOCH_RESTORE_SHIFT
}

/// Tries each address once. An old coordinator that is unreachable now has no agents to send orders to either, and learns of the new epoch
/// from the first agent that connects.
pub(super) fn notify_others<H: Handler>(
    link: &Link<H>,
    current: &str,
    stop: CancellationToken,
) -> impl Future<Output = ()> + use<H> {
    let others: Vec<String> = link
        .endpoints
        .iter()
        .filter(|endpoint| *endpoint != current)
        .cloned()
        .collect();
    let dialer = link.dialer.clone();
    let hello = Hello {
        epoch_only: true,
        ..link.handler.hello()
    };
    async move {
        for endpoint in others {
            let notified = stop.run_until_cancelled(notify(&dialer, &endpoint, hello.clone()));
            match notified.await {
                Some(true) => tracing::info!(
                    endpoint,
                    "notified the old coordinator that it is superseded"
                ),
                Some(false) => tracing::debug!(endpoint, "no old coordinator responded"),
                None => return,
            }
        }
    }
}

async fn notify(dialer: &Dialer, endpoint: &str, hello: Hello) -> bool {
    let Ok(channel) = dialer.channel(endpoint).await else {
        return false;
    };
    let greeting = tokio_stream::once(AgentMessage::from(FromAgent::Hello(hello)));
    let answer = async {
        let mut client = AgentClient::new(channel);
        let mut incoming = client.session(greeting).await.ok()?.into_inner();
        incoming.message().await.ok().flatten()
    };
    matches!(
        tokio::time::timeout(RESPONSE_TIMEOUT, answer).await,
        Ok(Some(_))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restore_triggers_a_notification() {
        let restored = |at: u64, start: u64| at << EPOCH_RESTORE_SHIFT | start;
        for (before, now, notified) in [
            (0, restored(9, 1), false),
            (1, 2, false),
            (1, restored(9, 1), true),
            (restored(9, 1), restored(9, 2), false),
            (restored(9, 5), restored(10, 1), true),
            (restored(10, 1), restored(9, 5), false),
        ] {
            assert_eq!(was_restored(before, now), notified, "{before} {now}");
        }
    }
}
