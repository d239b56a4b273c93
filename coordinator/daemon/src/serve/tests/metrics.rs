//! Tests of the metrics and health endpoints over a real connection.

use crate::serve::metrics_listener;
use crate::testing::*;
use quorate_proto::v1::*;
use quorate_store::Store;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// Returns the whole response, which is empty if the server closed the connection.
async fn ask(env: &TestEnv, request: &str) -> String {
    let address = env.daemon.metrics_address.unwrap();
    let mut stream = TcpStream::connect(address).await.unwrap();
    // The server may close the connection before the whole request is written.
    let _ = stream.write_all(request.as_bytes()).await;
    String::from_utf8(rest(stream).await).unwrap()
}

pub async fn get(env: &TestEnv, path: &str) -> String {
    ask(env, &format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n")).await
}

fn certificate(kind: &str, location: &str, not_after_unix: i64) -> CertificateInfo {
    CertificateInfo {
        kind: kind.into(),
        location: location.into(),
        not_after_unix,
        ..CertificateInfo::default()
    }
}

#[tokio::test]
async fn a_scrape_reports_nodes_and_their_certificates_as_documented() {
    let env = TestEnv::new().await;
    let node = env.node("n1").await;
    let other = env.node("n2").await;
    let session = node.session().await;
    let mut unreadable = certificate("etcd-peer", "/pe\"er.crt", 0);
    unreadable.problem = Some(Problem::new(Code::Certificate, "garbage"));
    let report = NodeReport {
        certificates: vec![
            certificate("api-server", "/api\"server.crt", 1_900_000_000),
            // The earliest expiry of a kind is exported.
            certificate("api-server", "/api\"server.crt", 1_800_000_000),
            // Prometheus would reject a scrape with duplicate labels.
            unreadable.clone(),
            unreadable,
        ],
        ..NodeReport::default()
    };
    session.report(report).await;
    until(|| async { get(&env, "/metrics").await.contains("api-server") }).await;
    let answer = get(&env, "/metrics").await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    assert!(
        answer.contains("content-type: text/plain; version=0.0.4; charset=utf-8\r\n"),
        "{answer}"
    );
    let end = |node: &TestNode| {
        let record = env.daemon.parts.auth.node(&node.id).unwrap();
        record.unwrap().certificate_expires_unix
    };
    let issued = end(&node);
    let other = end(&other);
    for line in [
        format!("quorate_build_info{{version=\"{}\"}} 1", quorate_setup::VERSION),
        "quorate_agents_connected 1".to_owned(),
        "quorate_agents_enrolled 2".to_owned(),
        "# TYPE quorate_certificate_expiry_timestamp_seconds gauge".to_owned(),
        expiry_line("api-server", 1_800_000_000),
        expiry_line("agent", issued.min(other)),
        "quorate_certificate_unreadable{cluster=\"\",node=\"n1\",kind=\"etcd-peer\",place=\"/pe\\\"er.crt\"} 1".to_owned(),
    ] {
        assert!(answer.lines().any(|found| found == line), "{line}\n{answer}");
    }
    assert!(answer.contains("kind=\"coordinator-ca\"} "), "{answer}");
    assert_eq!(
        answer.matches("kind=\"etcd-peer\"").count(),
        1,
        "an unknown expiry is not exported"
    );
    assert_the_manual_dashboard_and_alerts_match(&answer);

    env.revoke_node("n1").await;
    let answer = get(&env, "/metrics").await;
    assert!(!answer.contains("node=\"n1\""), "{answer}");
    assert!(answer.contains("\nquorate_agents_enrolled 1\n"), "{answer}");
}

#[tokio::test]
async fn an_operator_sees_the_coordinators_own_certificates() {
    let env = TestEnv::new().await;
    let admin = &mut env.as_admin().await;
    let shown = admin.show_certificates(ShowCertificatesRequest::default());
    let shown = shown.await.unwrap().into_inner().certificates;
    let kinds: Vec<_> = shown
        .iter()
        .map(|it| {
            let info = it.certificate.clone().unwrap_or_default();
            let named = info.names.contains(&"localhost".to_owned());
            assert!(!info.issuer.is_empty() && info.not_after_unix > info.not_before_unix);
            (it.node.as_str(), info.kind, named, it.state.as_str())
        })
        .collect();
    let own = |kind: &str, named| ("coordinator", kind.to_owned(), named, "ok");
    assert_eq!(kinds, [own("ca", false), own("server", true)]);
}

fn expiry_line(kind: &str, unix: i64) -> String {
    format!("quorate_certificate_expiry_timestamp_seconds{{cluster=\"\",kind=\"{kind}\"}} {unix}")
}

/// The metric names in the TYPE lines of a response.
fn exposed(answer: &str) -> BTreeSet<&str> {
    let types = answer.lines().filter_map(|it| it.strip_prefix("# TYPE "));
    types.filter_map(|it| it.split(' ').next()).collect()
}

/// The words in a text that look like metric names.
fn named(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let metric = |word: &&str| word.starts_with("quorate_") || word.starts_with("process_");
    words.filter(metric).collect()
}

/// The manual lists exactly the exported metrics, and the Grafana dashboard and the alerts use no others.
fn assert_the_manual_dashboard_and_alerts_match(answer: &str) {
    const MANUAL: &str = include_str!("../../../../../docs/monitoring.md");
    const DASHBOARD: &str =
        include_str!("../../../../../packaging/monitoring/grafana-dashboard.json");
    const ALERTS: &str = include_str!("../../../../../packaging/monitoring/prometheus-alerts.yaml");
    let mut exposed = exposed(answer);
    // These have no series without a cluster.
    exposed.extend([
        "quorate_cures_total",
        "quorate_cluster_healthy",
        "quorate_cluster_failing_conditions",
        "quorate_cluster_failure_tolerance",
        "quorate_backup_failing",
        "quorate_backup_stored_bytes",
        "quorate_backup_timestamp_seconds",
        "quorate_volume_backup_timestamp_seconds",
        "quorate_volume_problem",
        "quorate_volume_requested_bytes",
        "quorate_volume_state",
        "quorate_volume_used_bytes",
    ]);
    assert_eq!(named(MANUAL), exposed);
    let dashboard: serde_json::Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels
        .iter()
        .flat_map(|it| it["targets"].as_array().unwrap());
    let queries: Vec<&str> = targets.map(|it| it["expr"].as_str().unwrap()).collect();
    assert!(queries.len() >= panels.len());
    let alerts: serde_json::Value = quorate_proto::yaml::from_str(ALERTS).unwrap();
    let rules = alerts["groups"][0]["rules"].as_array().unwrap();
    let rules = rules.iter().map(|it| it["expr"].as_str().unwrap());
    for query in queries.into_iter().chain(rules) {
        let names = named(query);
        assert!(!names.is_empty(), "{query}");
        for name in names {
            let parts = ["_bucket", "_sum", "_count"];
            let histogram = parts.iter().find_map(|it| name.strip_suffix(it));
            let known = exposed.contains(histogram.unwrap_or(name));
            assert!(known, "{name} in {query}");
        }
    }
}

#[tokio::test]
async fn health_depends_on_the_store() {
    let env = TestEnv::new().await;
    let answer = get(&env, "/healthz").await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n"), "{answer}");
    assert!(answer.ends_with("\r\n\r\nok\n"), "{answer}");
    let env = env.restart().await;
    env.store().close().await;
    let answer = get(&env, "/healthz").await;
    assert!(answer.starts_with("HTTP/1.1 503 "), "{answer}");
    assert!(answer.ends_with("the store is closed\n"), "{answer}");
    let answer = get(&env, "/livez").await;
    assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
}

#[tokio::test]
async fn nothing_else_is_served() {
    let env = TestEnv::new().await;
    let long = "x".repeat(100_000);
    let many = "x: y\r\n".repeat(100);
    for (request, status) in [
        ("GET / HTTP/1.1\r\nhost: x\r\n\r\n", "404 "),
        (
            "POST /metrics HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n",
            "405 ",
        ),
        (&format!("GET /{long} HTTP/1.1\r\nhost: x\r\n\r\n"), "4"),
        (&format!("GET /metrics HTTP/1.1\r\nx: {long}\r\n\r\n"), "4"),
        (&format!("GET /metrics HTTP/1.1\r\n{many}\r\n"), "4"),
        (&format!("\u{16}\u{3}\u{1}{long:.200}"), "4"),
    ] {
        let want = format!("HTTP/1.1 {status}");
        let answer = ask(&env, request).await;
        let start: String = request.chars().take(30).collect();
        // An oversized request may be closed without a response.
        let cut = answer.is_empty() && request.len() > 10_000;
        assert!(answer.starts_with(&want) || cut, "{start}: {answer}");
    }
    let head = ask(&env, "HEAD /metrics HTTP/1.1\r\nhost: x\r\n\r\n").await;
    assert!(
        head.starts_with("HTTP/1.1 200 ") && head.ends_with("\r\n\r\n"),
        "{head}"
    );
}

#[tokio::test]
async fn a_port_in_use_causes_a_notice() {
    let holder = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address: SocketAddr = holder.local_addr().unwrap();
    let store = Store::in_memory();
    assert!(metrics_listener(address, &store).is_none());
    let notices = store.notices();
    assert!(notices[0].contains(&address.to_string()), "{notices:?}");
}
