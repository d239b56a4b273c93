//! Reads the etcd metrics that a leadership transfer and a graceful stop depend on. etcd serves them on a separate
//! port, which stays reachable while client traffic is paused.

use super::access::{EtcdAccess, LOOPBACKS, ports};
use crate::host::{files, flags};
use crate::net::http::{Call, Connection, Response, Target, plain_get};
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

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

/// Where the local member serves `/metrics` and `/health`.
#[derive(Clone)]
pub struct Metrics {
    paths: Paths,
    listener: Listener,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Listener {
    /// `None` stands for the loopback address of either IP family.
    host: Option<String>,
    port: u16,
    tls: bool,
}

impl Listener {
    /// Prefers a URL without TLS. Without the flag, etcd serves the same pages on its client port.
    fn of_manifest(manifest: &str) -> Self {
        let urls = flags::value(manifest, &["--listen-metrics-urls"]).unwrap_or_default();
        let parse = |url: &str| {
            let url: http::Uri = url.parse().ok()?;
            let host = url.host()?.trim_matches(['[', ']']);
            let is_any = host.parse().is_ok_and(|it: IpAddr| it.is_unspecified());
            Some(Listener {
                host: (!is_any).then(|| host.to_owned()),
                port: url.port_u16()?,
                tls: url.scheme_str() == Some("https"),
            })
        };
        let best = urls.split(',').filter_map(parse).min_by_key(|it| it.tls);
        best.unwrap_or(Listener {
            host: None,
            port: ports().client,
            tls: true,
        })
    }
}

impl Metrics {
    /// Follows the static pod's manifest, which an update may change.
    pub fn of(paths: &Paths) -> Self {
        let listener = match files::read_text(&paths.etcd_manifest()) {
            Ok(manifest) => Listener::of_manifest(&manifest),
            Err(_) => Listener {
                host: None,
                port: ports().metrics,
                tls: false,
            },
        };
        Metrics {
            paths: paths.clone(),
            listener,
        }
    }

    pub async fn get(&self, path: &str, within: Duration) -> Result<Response, Problem> {
        if let Some(host) = &self.listener.host {
            return self.get_from(host, path, within).await;
        }
        let [first, other] = LOOPBACKS;
        match self.get_from(first, path, within).await {
            Ok(answer) => Ok(answer),
            Err(problem) => self
                .get_from(other, path, within)
                .await
                .map_err(|_| problem),
        }
    }

    async fn get_from(
        &self,
        host: &str,
        path: &str,
        within: Duration,
    ) -> Result<Response, Problem> {
        let Listener { port, tls, .. } = self.listener;
        if !tls {
            return plain_get(host, port, path, within).await;
        }
        let mut tls = Arc::unwrap_or_clone(EtcdAccess::required(&self.paths)?.tls());
        tls.alpn_protocols.clear();
        let target = Target {
            host: host.to_owned(),
            port,
            tls: Arc::new(tls),
        };
        Connection::open(&target, within)
            .await?
            .call(Call::get(path), within)
            .await
    }

    /// The raw text of `/metrics`.
    pub async fn text(&self, within: Duration) -> Result<String, Problem> {
        let answer = self.get("/metrics", within).await?;
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    }

    pub async fn requests(&self) -> Result<Requests, Problem> {
        parse_requests(&self.text(REQUEST_TIMEOUT).await?).ok_or_else(|| self.missing("request"))
    }

    pub async fn read(&self) -> Result<Gauges, Problem> {
        self.read_within(REQUEST_TIMEOUT).await
    }

    pub async fn read_within(&self, within: Duration) -> Result<Gauges, Problem> {
        parse(&self.text(within).await?).ok_or_else(|| self.missing("leader"))
    }

    /// Whether the member has a leader. A new member has one before it serves clients, which wait until it has caught up.
    pub async fn knows_leader(&self) -> bool {
        self.read().await.is_ok_and(|it| it.has_leader)
    }

    fn missing(&self, subject: &str) -> Problem {
        let what = format!("etcd does not report its {subject} metrics");
        Problem::new(Code::EtcdMetrics, what)
            .at(format!("port {}, /metrics", self.listener.port))
            .because("another program listens on that port, or the agent does not support this etcd version")
    }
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
    fn the_listener_follows_the_manifest() {
        for (urls, host, port, tls) in [
            ("http://127.0.0.1:2381", Some("127.0.0.1"), 2381, false),
            ("http://10.0.0.1:9379", Some("10.0.0.1"), 9379, false),
            ("http://0.0.0.0:2382", None, 2382, false),
            ("http://[::]:2381", None, 2381, false),
            (
                "https://10.0.0.1:1,http://[fd00::1]:2",
                Some("fd00::1"),
                2,
                false,
            ),
            ("https://10.0.0.1:2381", Some("10.0.0.1"), 2381, true),
            ("", None, ports().client, true),
        ] {
            let manifest =
                format!("    - etcd\n    - --listen-metrics-urls={urls}\n    - --name=n1\n");
            let host = host.map(str::to_owned);
            assert_eq!(
                Listener::of_manifest(&manifest),
                Listener { host, port, tls },
                "{urls}"
            );
        }
    }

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
