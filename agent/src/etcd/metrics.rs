//! Reads the etcd metrics that a leadership transfer and a graceful stop depend on. Both distributions serve them on a separate
//! loopback port, which stays reachable while client traffic is paused.

use super::access::LOOPBACKS;
use crate::net::http::plain_get;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

pub const METRICS_PORT: u16 = 2381;
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gauges {
    pub has_leader: bool,
    /// The number of leader changes seen.
    pub leaders: u64,
    /// The number of pending proposals.
    pub pending: u64,
}

/// Request counts since etcd started. Streams, locks and elections are excluded, because clients can keep them open indefinitely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requests {
    pub started: u64,
    pub handled: u64,
}

pub async fn requests() -> Result<Requests, Problem> {
    parse_requests(&fetch_text(REQUEST_TIMEOUT).await?).ok_or_else(|| missing("request"))
}

pub async fn read() -> Result<Gauges, Problem> {
    read_within(REQUEST_TIMEOUT).await
}

pub async fn read_within(within: Duration) -> Result<Gauges, Problem> {
    parse(&fetch_text(within).await?).ok_or_else(|| missing("leader"))
}

fn missing(subject: &str) -> Problem {
    let what = format!("etcd does not report its {subject} metrics");
    Problem::new(Code::EtcdMetrics, what)
        .at(format!("port {METRICS_PORT}, /metrics"))
        .because(
            "another program listens on that port, or the agent does not support this etcd version",
        )
}

/// The raw text of `/metrics`.
pub async fn fetch_text(within: Duration) -> Result<String, Problem> {
    let [first, other] = LOOPBACKS;
    let answer = match plain_get(first, METRICS_PORT, "/metrics", within).await {
        Ok(answer) => answer,
        Err(first_error) => plain_get(other, METRICS_PORT, "/metrics", within)
            .await
            .map_err(|_| first_error)?,
    };
    Ok(String::from_utf8_lossy(&answer.body).into_owned())
}

/// Whether the member has a leader. A new member has one before it serves clients, which wait until it has caught up.
pub async fn knows_leader() -> bool {
    read().await.is_ok_and(|it| it.has_leader)
}

pub(crate) fn parse(text: &str) -> Option<Gauges> {
    let value = |name: &str| {
        let line = |line: &str| line.strip_prefix(name)?.trim().parse::<f64>().ok();
        text.lines().find_map(line)
    };
    Some(Gauges {
        has_leader: value("etcd_server_has_leader ")? > 0.0,
        leaders: value("etcd_server_leader_changes_seen_total ")? as u64,
        pending: value("etcd_server_proposals_pending ")? as u64,
    })
}

pub(crate) fn parse_requests(text: &str) -> Option<Requests> {
    let sum = |name: &str| {
        let value = |line: &str| {
            let (labels, value) = line.strip_prefix(name)?.split_once('}')?;
            let short = [r#"grpc_type="unary""#, r#"grpc_service="etcdserverpb."#];
            let short = short.iter().all(|label| labels.contains(label));
            short.then(|| value.trim().parse::<f64>().ok())?
        };
        text.lines().filter_map(value).reduce(|sum, it| sum + it)
    };
    Some(Requests {
        started: sum("grpc_server_started_total{")? as u64,
        handled: sum("grpc_server_handled_total{")? as u64,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_only_unary_etcd_requests() {
        let text = r#"# TYPE grpc_server_handled_total counter
grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1.000001e+06
grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 2
grpc_server_started_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1.000004e+06
grpc_server_started_total{grpc_method="LeaseGrant",grpc_service="etcdserverpb.Lease",grpc_type="unary"} 1
grpc_server_started_total{grpc_method="Lock",grpc_service="v3lockpb.Lock",grpc_type="unary"} 7
grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 9
"#;
        let expected = Requests {
            started: 1_000_005,
            handled: 1_000_003,
        };
        assert_eq!(parse_requests(text), Some(expected));
        assert_eq!(parse_requests("etcd_server_has_leader 1\n"), None);
    }

    #[test]
    fn parses_the_gauges() {
        let text = "# HELP etcd_server_has_leader Whether or not a leader exists.\n\
            # TYPE etcd_server_has_leader gauge\netcd_server_has_leader 1\n\
            etcd_server_leader_changes_seen_total 3\netcd_server_proposals_pending 12\n";
        let expected = Gauges {
            has_leader: true,
            leaders: 3,
            pending: 12,
        };
        assert_eq!(parse(text), Some(expected));
        assert_eq!(parse("etcd_server_has_leader 1\n"), None);
        assert_eq!(parse("<html>"), None);
    }
}
