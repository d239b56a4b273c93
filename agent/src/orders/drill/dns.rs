//! Queries the cluster DNS at its Service address during a drill, and computes for how long queries failed.

use super::statistics::ms;
use crate::kubernetes::health::dns::{cluster_domain, query, service, service_address};
use crate::kubernetes::prelude::*;
use crate::paths::Paths;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, timeout};

/// The resolution of the measurement.
const INTERVAL: Duration = Duration::from_millis(100);
/// A slower query counts as failed, as a slower write does. This also limits the queries in flight to about ten.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// While one of several DNS pods is unreachable, only some queries fail. An outage is therefore over only after this long without a failure.
const QUIET_TIME: Duration = Duration::from_secs(5);

pub struct DnsProbe {
    server: SocketAddr,
    name: String,
    /// When each failed query was sent.
    failures: BTreeSet<Duration>,
}

impl DnsProbe {
    /// Returns `None` if the cluster DNS does not answer this node.
    pub async fn open(paths: &Paths) -> Option<Self> {
        let service = service(&client::admin(paths).ok()?).await.ok()??;
        let server = service_address(&service)?;
        let name = format!("kubernetes.default.svc.{}", cluster_domain(paths));
        query(server, &name).await.ok()?;
        Some(DnsProbe {
            server,
            name,
            failures: BTreeSet::new(),
        })
    }

    /// Each query has its own socket, and so its own source port. Otherwise connection tracking would send them all to the same pod.
    pub async fn run(&mut self) -> Infallible {
        let since = Instant::now();
        let mut pace = tokio::time::interval(INTERVAL);
        pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut queries = JoinSet::new();
        loop {
            pace.tick().await;
            let server = self.server;
            let name = self.name.clone();
            let sent = since.elapsed();
            queries.spawn(async move {
                let answer = timeout(QUERY_TIMEOUT, query(server, &name)).await;
                (!matches!(answer, Ok(Ok(())))).then_some(sent)
            });
            while let Some(failure) = queries.try_join_next() {
                self.failures.extend(failure.ok().flatten());
            }
        }
    }

    pub fn longest_outage_ms(&self) -> u64 {
        ms(longest_outage(&self.failures))
    }
}

/// An outage lasts from its first failed query until the query after its last one.
fn longest_outage(failures: &BTreeSet<Duration>) -> Duration {
    let failures = Vec::from_iter(failures.iter().copied());
    let outages = failures.chunk_by(|earlier, later| *later - *earlier <= QUIET_TIME);
    let lengths = outages.filter_map(|it| Some(*it.last()? - *it.first()? + INTERVAL));
    lengths.max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::health::dns::serve;
    use crate::kubernetes::testing::FakeApi;

    #[test]
    fn an_outage_spans_the_answers_between_its_failures() {
        for (failures, expected) in [
            (vec![], 0),
            (vec![700], 100),
            (vec![1_000, 1_300, 4_000, 9_000], 8_100),
            (vec![1_000, 1_200, 30_000, 32_000, 60_000], 2_100),
        ] {
            let times = failures.iter().copied().map(Duration::from_millis);
            let found = longest_outage(&times.collect());
            assert_eq!(found, Duration::from_millis(expected), "{failures:?}");
        }
    }

    #[tokio::test]
    async fn dns_is_measured_only_if_it_answers_at_first() {
        const SERVFAIL: u8 = 2;
        let api = FakeApi::start().await;
        assert!(DnsProbe::open(&api.paths).await.is_none());
        serve(&api, SERVFAIL).await;
        assert!(DnsProbe::open(&api.paths).await.is_none());
        serve(&api, 0).await;
        let mut probe = DnsProbe::open(&api.paths).await.expect("an answer");
        assert_eq!(probe.longest_outage_ms(), 0);
        probe.name = "unknown.example".to_owned();
        assert!(timeout(2 * QUERY_TIMEOUT, probe.run()).await.is_err());
        assert!(probe.longest_outage_ms() > 0);
    }
}
