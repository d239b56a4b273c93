//! The counters, gauges and histograms that the daemon's `metrics` exports. They are process-wide, so that recording a value needs no handle.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use quorate_proto::sync::lock;
use std::collections::BTreeMap;
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

/// The number of orders timed at once: every node of a large fleet may have one. Beyond that the oldest, which may never finish, are
/// dropped.
const MAX_TIMED_ORDERS: usize = 20_000;

pub static INSTRUMENTS: LazyLock<Instruments> = LazyLock::new(Instruments::new);

type ReasonLabel = [(&'static str, &'static str); 1];

pub struct Instruments {
    commits: Histogram,
    rounds: Histogram,
    accepted: Histogram,
    done: Histogram,
    /// The send time of each unfinished order. Order IDs sort by age.
    sent: Mutex<BTreeMap<String, Instant>>,
    handshakes: Gauge,
    refused: Family<ReasonLabel, Counter>,
    calls: Gauge,
    repairs: Family<[(&'static str, &'static str); 2], Counter>,
}

/// Decrements a gauge when dropped.
pub struct GaugeGuard(&'static Gauge);

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.dec();
    }
}

fn open(gauge: &'static Gauge) -> GaugeGuard {
    gauge.inc();
    GaugeGuard(gauge)
}

/// A histogram whose buckets start at `first` and grow by a factor of four.
fn seconds(first: f64, bounds: u16) -> Histogram {
    Histogram::new(exponential_buckets(first, 4.0, bounds))
}

/// Why a connection was rejected: a limit was reached, the TLS handshake failed, or it timed out.
const REASONS: [&str; 3] = ["busy", "failed", "late"];

impl Instruments {
    fn new() -> Self {
        let refused = Family::<ReasonLabel, Counter>::default();
        // Export zeros, so that the first rejection shows as an increase.
        for why in REASONS {
            refused.get_or_create(&[("reason", why)]).inc_by(0);
        }
        Instruments {
            // The largest buckets are 2 s, 4 s, 33 s and 44 minutes.
            commits: seconds(0.000_5, 7),
            rounds: seconds(0.000_25, 8),
            accepted: seconds(0.000_5, 9),
            done: seconds(0.01, 10),
            sent: Mutex::default(),
            handshakes: Gauge::default(),
            refused,
            calls: Gauge::default(),
            repairs: Family::default(),
        }
    }

    pub fn register(&self, registry: &mut Registry) {
        for (name, help, histogram) in [
            (
                "quorate_store_commit_seconds",
                "Time from submitting a transaction until it is on disk",
                &self.commits,
            ),
            (
                "quorate_reconcile_round_seconds",
                "Duration of one reconcile round of a cluster",
                &self.rounds,
            ),
            (
                "quorate_order_accept_seconds",
                "Time from sending an order until the agent has journaled it",
                &self.accepted,
            ),
            (
                "quorate_order_done_seconds",
                "Time from sending an order until its result arrives",
                &self.done,
            ),
        ] {
            registry.register(name, help, histogram.clone());
        }
        registry.register(
            "quorate_handshakes",
            "Connections that have not completed the TLS handshake",
            self.handshakes.clone(),
        );
        registry.register(
            "quorate_connections_refused",
            "Connections that were rejected or failed the TLS handshake",
            self.refused.clone(),
        );
        registry.register(
            "quorate_operator_calls",
            "Operator API calls in progress",
            self.calls.clone(),
        );
        registry.register(
            "quorate_cures",
            "Repairs that were started, once for each node",
            self.repairs.clone(),
        );
    }

    pub fn committed(&self, took: Duration) {
        self.commits.observe(took.as_secs_f64());
    }

    pub fn round(&self, took: Duration) {
        self.rounds.observe(took.as_secs_f64());
    }

    /// An order that is resent keeps its first send time.
    pub fn order_sent(&self, id: &str) {
        let mut sent = lock(&self.sent);
        if !sent.contains_key(id) {
            sent.insert(id.to_owned(), Instant::now());
        }
        if sent.len() > MAX_TIMED_ORDERS {
            sent.pop_first();
        }
    }

    /// Stops timing an order whose node is disconnected. It is sent when the node reconnects.
    pub fn order_kept(&self, id: &str) {
        lock(&self.sent).remove(id);
    }

    pub fn order_accepted(&self, id: &str) {
        let sent = lock(&self.sent).get(id).copied();
        if let Some(sent) = sent {
            self.accepted.observe(sent.elapsed().as_secs_f64());
        }
    }

    pub fn order_done(&self, id: &str) {
        let sent = lock(&self.sent).remove(id);
        if let Some(sent) = sent {
            self.done.observe(sent.elapsed().as_secs_f64());
        }
    }

    /// `why` is one of [`REASONS`].
    pub fn refused(&self, why: &'static str) {
        self.refused.get_or_create(&[("reason", why)]).inc();
    }

    pub fn repair_started(&self, repair: &'static str, automatic: bool) {
        let trigger = if automatic { "automatic" } else { "manual" };
        self.repairs
            .get_or_create(&[("cure", repair), ("trigger", trigger)])
            .inc();
    }
}

pub fn handshake() -> GaugeGuard {
    open(&INSTRUMENTS.handshakes)
}

pub fn operator_call() -> GaugeGuard {
    open(&INSTRUMENTS.calls)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::encoding::prometheus_text::encode;

    #[test]
    fn an_order_is_timed_from_when_it_was_sent_first() {
        let instruments = Instruments::new();
        instruments.order_accepted("unknown");
        instruments.order_sent("a");
        let first = lock(&instruments.sent)["a"];
        instruments.order_sent("a");
        assert_eq!(lock(&instruments.sent)["a"], first);
        instruments.order_accepted("a");
        instruments.order_done("a");
        instruments.order_done("a");
        let mut registry = Registry::default();
        instruments.register(&mut registry);
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        for once in ["accept", "done"] {
            let count = format!("\nquorate_order_{once}_seconds_count 1\n");
            assert!(text.contains(&count), "{text}");
        }
        instruments.order_sent("away");
        instruments.order_kept("away");
        assert!(lock(&instruments.sent).is_empty());
        for n in 0..=MAX_TIMED_ORDERS {
            instruments.order_sent(&format!("{n:05}"));
        }
        let sent = lock(&instruments.sent);
        let first = sent.first_key_value().map(|(id, _)| id.as_str());
        let found = (sent.len(), first);
        assert_eq!(
            found,
            (MAX_TIMED_ORDERS, Some("00001")),
            "agents that never answer"
        );
    }
}
