//! Tests the rendered configuration with a real HAProxy.

use super::*;
use crate::etcd::testing::{Process, unique_network};
use crate::haproxy::config::{IpFamily, intact_digest, render};
use crate::haproxy::{Instance::Balancer, server_state};
use crate::observe::load_balancer::view;
use crate::orders::testing::{eventually, until_ok, write_at};
use crate::testing::fixtures::{balancer_with, frontend_to};
use crate::testing::temp_root::temp_paths;
use quorate_proto::v1::{HealthCheck, Markers, VirtualIp};
use std::process::Command;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

fn full() -> ConfigureLoadBalancer {
    let api = [("n1", "10.0.0.1", 6443), ("n2", "2001:db8::2", 6443)];
    let etcd = [("n1", "10.0.0.1", 2379)];
    let ingress = [("w-1", "no-such-host.invalid", 30443)];
    balancer_with(vec![
        frontend_to("api", 6443, HealthCheck::Readyz, &api),
        frontend_to("etcd", 2379, HealthCheck::Etcd, &etcd),
        frontend_to("ingress.https", 443, HealthCheck::Tcp, &ingress),
        frontend_to("empty", 444, HealthCheck::Tcp, &[]),
    ])
}

#[test]
fn a_port_in_use_is_reported_before_anything_changes() {
    let (_root, paths) = temp_paths();
    check_ports_free(&paths, Balancer, &full()).expect("nobody listens");
    let listens = "sl\n0: 00000000:01BB 00000000:0000 0A 0:0 0:0 0 0 0 77 1\n";
    write_at(&paths, "/proc/net/tcp", listens);
    let problem = check_ports_free(&paths, Balancer, &full()).expect_err("443 is taken");
    assert!(problem.what.contains("port 443 is in use by"), "{problem}");
}

/// Adapts the configuration to an unprivileged process that keeps its files under `folder`.
fn in_folder(text: &str, folder: &Path) -> String {
    text.lines()
        .filter(|line| {
            !["chroot", "user", "group", "daemon", "log"]
                .iter()
                .any(|word| line.trim_start().split(' ').next() == Some(*word))
        })
        .map(|line| {
            let line = ["/run/haproxy/", "/var/lib/haproxy/"]
                .iter()
                .fold(line.to_owned(), |line, location| {
                    line.replace(location, &format!("{}{location}", folder.display()))
                });
            format!("{line}\n")
        })
        .collect()
}

fn require_haproxy() {
    assert!(
        Path::new(PROGRAM).is_file(),
        "{PROGRAM} is missing: install the Debian package haproxy to run this test"
    );
}

#[test]
fn renders_each_kind_of_health_check() {
    let text = render(Balancer, &full(), IpFamily::Both).unwrap();
    for line in [
        "    bind :::6443 v4v6",
        "    option httpchk GET /readyz",
        "    server n1 10.0.0.1:6443 check check-ssl verify none inter 1s fastinter 600ms downinter 500ms fall 3 rise 2",
        "    server n2 [2001:db8::2]:6443 check check-ssl verify none inter 1s fastinter 600ms downinter 500ms fall 3 rise 2",
        "    server n1 10.0.0.1:2379 check port 2381 inter 500ms fall 2 rise 2 on-marked-down shutdown-sessions",
        r#"    http-check expect rstring '"health"\s*:\s*"true"'"#,
        "    bind 127.0.0.1:8080",
    ] {
        assert!(text.lines().any(|l| l == line), "{line} not in\n{text}");
    }
    let v4 = render(Balancer, &full(), IpFamily::V4).unwrap();
    assert!(v4.contains("bind 0.0.0.0:6443\n") && !v4.contains("v4v6"));
}

#[test]
fn connections_to_a_dead_control_plane_end_without_health_checks() {
    let text = render(Balancer, &full(), IpFamily::Both).unwrap();
    let probed = text
        .split("\nlisten ")
        .filter(|it| it.contains("srvtcpka-idle") && it.contains("tcp-ut"));
    assert_eq!(
        Vec::from_iter(probed.filter_map(|it| it.lines().next())),
        ["api", "etcd"]
    );
}

#[test]
fn a_manual_edit_is_detected() {
    let text = render(Balancer, &full(), IpFamily::Both).unwrap();
    assert_eq!(intact_digest(&text), Some("sha256:0a"));
    assert_eq!(intact_digest(&text.replace("fall 2", "fall 9")), None);
    assert_eq!(intact_digest("global\n"), None);
    assert_eq!(intact_digest(""), None);
}

#[test]
fn values_cannot_inject_configuration_lines() {
    const HOSTILE: [&str; 16] = [
        "",
        " ",
        "a b",
        "a\n    server evil 6.6.6.6:1",
        "a\r",
        "a\tb",
        "a#b",
        "a'b",
        "a\"b",
        "a\\",
        "a;b",
        "$HOME",
        "${HOME}",
        "-a",
        "a/b",
        "\u{e4}",
    ];
    let with = |change: &dyn Fn(&mut ConfigureLoadBalancer)| {
        let mut order = full();
        change(&mut order);
        render(Balancer, &order, IpFamily::Both)
    };
    for hostile in HOSTILE {
        let long = "x".repeat(64);
        for text in [hostile, long.as_str()] {
            let name = with(&|order| order.frontends[0].name = text.into());
            assert!(name.is_err(), "front end {text:?}");
            let name = with(&|order| order.frontends[0].backends[0].name = text.into());
            assert!(name.is_err(), "backend {text:?}");
        }
        let address = with(&|order| order.frontends[0].backends[0].address = hostile.into());
        assert!(address.is_err(), "address {hostile:?}");
        let digest = with(&|order| order.digest = hostile.into());
        assert!(digest.is_err(), "digest {hostile:?}");
    }
    for address in [
        "10.0.0.1:80",
        "10.0.0.256",
        "fe80::1%eth0",
        "/run/haproxy/admin.sock",
        "unix@a",
    ] {
        assert!(with(&|order| order.frontends[0].backends[0].address = address.into()).is_err());
    }
    for name in ["GLOBAL", "MASTER", "quorate-stats", "etcd"] {
        let reserved = with(&|order| order.frontends[0].name = name.into());
        assert!(reserved.is_err(), "{name}");
    }
    for port in [0, 65_536, 2379, 8080, u32::MAX] {
        let unusable = with(&|order| order.frontends[0].port = port);
        assert!(unusable.is_err(), "{port}");
    }
    assert!(with(&|order| order.frontends[0].backends[0].port = 0).is_err());
    assert!(with(&|order| order.frontends[0].backends[0].name = "n2".into()).is_err());
    assert!(with(&|order| order.frontends[0].check = 0).is_err());
    assert!(with(&|order| order.frontends[0].check = 99).is_err());
    assert!(with(&|order| order.stats_port = 70_000).is_err());
    assert!(with(&|order| order.stats_addresses = vec!["::\n".into()]).is_err());
}

#[tokio::test]
async fn haproxy_accepts_valid_and_explains_invalid_configurations() {
    require_haproxy();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("haproxy.cfg");
    for family in [IpFamily::Both, IpFamily::V4] {
        check(&file, &render(Balancer, &full(), family).unwrap())
            .await
            .unwrap();
    }
    let broken = render(Balancer, &full(), IpFamily::Both).unwrap() + "    servre n9 10.0.0.9:1\n";
    let problem = check(&file, &broken).await.unwrap_err();
    assert_eq!(problem.code, "load-balancer-invalid");
    assert!(problem.cause.contains("servre"), "{problem}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

/// Loopback addresses that no other test uses, by their last byte.
fn addresses<const N: usize>(last: [u8; N]) -> [String; N] {
    let (a, b) = unique_network();
    last.map(|last| format!("127.{a}.{b}.{last}"))
}

/// An order for an etcd frontend alone.
fn etcd_order(servers: &[(&str, &str, u32)]) -> ConfigureLoadBalancer {
    let mut order = balancer_with(vec![frontend_to("etcd", 23790, HealthCheck::Etcd, servers)]);
    order.stats_port = 0;
    order
}

/// Starts HAProxy with its files under `root`. It listens on the test's own address instead of on all.
fn start_haproxy(root: &Path, text: &str, address: &str) -> Process {
    require_haproxy();
    let config = root.join("run.cfg");
    let own = text.replace("bind 0.0.0.0:", &format!("bind {address}:"));
    std::fs::write(&config, in_folder(&own, root)).unwrap();
    std::fs::create_dir_all(root.join("run/haproxy")).unwrap();
    Process::spawn(Command::new(PROGRAM).args(["-db", "-f"]).arg(&config))
}

/// Answers every connection as etcd's health endpoint does.
async fn serve_health(address: &str, port: u16, answer: &'static str) {
    let listener = TcpListener::bind((address, port)).await.unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 1024];
            let _ = stream.read(&mut request).await;
            let head = format!(
                "HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n",
                answer.len()
            );
            let _ = stream.write_all((head + answer).as_bytes()).await;
        }
    });
}

#[tokio::test]
async fn the_running_process_is_observed() {
    let (root, paths) = temp_paths();
    let [n1, n2, n3, own] = addresses([1, 2, 3, 9]);
    serve_health(&n1, 2381, r#"{"health":"true"}"#).await;
    serve_health(&n2, 2381, r#"{"health":"false"}"#).await;
    let order = etcd_order(&[("n1", &n1, 2379), ("n2", &n2, 2379), ("n3", &n3, 2379)]);
    let text = render(Balancer, &order, IpFamily::V4).unwrap();
    write_at(&paths, Balancer.config_file(), &text);
    let markers = Markers {
        load_balancer: order.digest.clone(),
        ..Markers::default()
    };
    let silent = view(&paths, &markers).await.unwrap();
    assert!(!silent.running);
    assert_eq!(silent.problem.unwrap().code, "haproxy-down");
    assert_eq!(silent.digest, order.digest);
    let none = view(&paths, &Markers::default()).await.unwrap();
    assert_eq!(none, Default::default());

    let _process = start_haproxy(root.path(), &text, &own);

    let seen = until_ok(async || {
        let seen = view(&paths, &markers).await.unwrap();
        let down = |index: usize| {
            seen.backends
                .get(index)
                .is_some_and(|b| b.detail.starts_with("DOWN"))
        };
        match seen.backends.first().is_some_and(|first| first.up) && down(1) && down(2) {
            true => Ok(seen),
            false => Err(format!("{seen:?}")),
        }
    })
    .await;
    assert!(seen.running);
    assert_eq!(seen.problem, None);
    assert_eq!(seen.backends[2].frontend, "etcd");
    assert!(seen.backends[2].detail.contains("L4CON"), "{seen:?}");
    assert!(is_serving(&paths, Balancer, &order).await);
    assert!(socket::process_id(&paths, Balancer).await.unwrap() > 0);

    // A draining server accepts no new connections and keeps its existing ones.
    socket::send_command(&paths, Balancer, "set server etcd/n1 state drain")
        .await
        .unwrap();
    let seen = view(&paths, &markers).await.unwrap();
    assert!(
        !seen.backends[0].up && seen.backends[0].detail.starts_with("DRAIN"),
        "{seen:?}"
    );

    write_at(&paths, Balancer.config_file(), "global\n");
    let edited = view(&paths, &markers).await.unwrap();
    assert!(edited.running && edited.digest.is_empty());
    assert_eq!(edited.problem.unwrap().code, "load-balancer-changed");
}

/// The first line of the answer, which is empty if the connection is closed without one.
async fn status_line(address: &str, port: u16, path: &str) -> String {
    let mut visit = match TcpStream::connect((address, port)).await {
        // On loopback, HAProxy's reset may arrive before the connection is reported.
        Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => return String::new(),
        connected => connected.unwrap(),
    };
    let request = format!("GET {path} HTTP/1.0\r\n\r\n");
    let _ = visit.write_all(request.as_bytes()).await;
    let mut answer = String::new();
    let _ = visit.read_to_string(&mut answer).await;
    answer.lines().next().unwrap_or_default().to_owned()
}

/// With a virtual IP, the port is open on every address.
#[tokio::test]
async fn the_statistics_answer_only_the_machine_itself_and_at_named_addresses() {
    let [own] = addresses([1]);
    for (is_local, named, status) in [
        (true, None, "200"),
        (false, None, "403"),
        (false, Some("192.0.2.1"), "403"),
        (false, Some(own.as_str()), "200"),
        (false, Some("0.0.0.0"), "200"),
        (false, Some("::"), "200"),
    ] {
        let (root, paths) = temp_paths();
        let order = ConfigureLoadBalancer {
            stats_port: 8404,
            stats_addresses: Vec::from_iter(named.map(String::from)),
            virtual_ip: Some(VirtualIp::default()),
            ..balancer_with(Vec::new())
        };
        let mut text = render(Balancer, &order, IpFamily::V4).unwrap();
        if !is_local {
            // The test connects from 127.0.0.1, which then counts as another machine.
            text = text.replace("src 127.0.0.0/8", "src 127.0.0.2");
        }
        let _process = start_haproxy(root.path(), &text, &own);
        eventually(async || is_serving(&paths, Balancer, &order).await).await;
        let page = status_line(&own, 8404, "/").await;
        assert!(page.contains(status), "{named:?}: {page}");
        let health = status_line(&own, 8404, config::HEALTH_PATH).await;
        assert!(health.contains("503"), "{named:?}: {health}");
    }
}

#[tokio::test]
async fn a_frontend_with_source_ranges_closes_other_connections() {
    let [address] = addresses([1]);
    serve_health(&address, 30081, "hello").await;
    for (range, answer) in [("127.0.0.0/8", "HTTP/1.0 200 OK"), ("192.0.2.0/24", "")] {
        let (root, paths) = temp_paths();
        let mut web = frontend_to("web", 23781, HealthCheck::Tcp, &[("n1", &address, 30081)]);
        web.source_ranges = vec![range.to_owned()];
        let order = ConfigureLoadBalancer {
            stats_port: 0,
            ..balancer_with(vec![web])
        };
        let text = render(Balancer, &order, IpFamily::V4).unwrap();
        let _process = start_haproxy(root.path(), &text, &address);
        eventually(async || is_serving(&paths, Balancer, &order).await).await;
        assert_eq!(status_line(&address, 23781, "/").await, answer);
    }
}

#[tokio::test]
async fn a_visitor_is_served_while_all_nodes_are_marked_down() {
    let (root, paths) = temp_paths();
    let [address] = addresses([1]);
    serve_health(&address, 30080, "hello").await;
    let web = frontend_to("web", 23780, HealthCheck::Tcp, &[("n1", &address, 30080)]);
    let order = ConfigureLoadBalancer {
        stats_port: 0,
        ..balancer_with(vec![web])
    };
    let text = render(Balancer, &order, IpFamily::V4).unwrap();
    let _process = start_haproxy(root.path(), &text, &address);
    eventually(async || is_serving(&paths, Balancer, &order).await).await;

    // The checks go to a closed port, as if each met a lost pod.
    socket::send_command(&paths, Balancer, "set server web/n1 check-port 30081")
        .await
        .unwrap();
    eventually(async || {
        let rows = socket::stats(&paths, Balancer).await.unwrap_or_default();
        rows.iter()
            .any(|row| row.is_server() && row.detail().starts_with("DOWN"))
    })
    .await;

    let mut visit = TcpStream::connect((address, 23780)).await.unwrap();
    visit.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
    let mut answer = String::new();
    visit.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with("hello"), "{answer:?}");
}

/// A new process starts with the server state that the previous one saved. The server stays healthy, so the test marks it as down in
/// the state file, which is then the only possible source of that state.
#[tokio::test]
async fn a_new_process_loads_the_saved_server_state() {
    let (root, paths) = temp_paths();
    let [n1, own] = addresses([1, 9]);
    serve_health(&n1, 2381, r#"{"health":"true"}"#).await;
    let order = etcd_order(&[("n1", &n1, 2379)]);
    let text = render(Balancer, &order, IpFamily::V4).unwrap();
    let start = || start_haproxy(root.path(), &text, &own);
    // HAProxy's operational state and health counter for the server.
    let health = async || {
        let known = socket::send_command(&paths, Balancer, "show servers state")
            .await
            .ok()?;
        let server: Vec<&str> = known.lines().nth(2)?.split(' ').collect();
        Some(format!("{} {}", server.get(5)?, server.get(12)?))
    };

    server_state::clear(&paths, Balancer).unwrap();
    let first = start();
    eventually(async || health().await.as_deref() == Some("2 3")).await;
    server_state::save(&paths, Balancer, &order).await;
    let kept = std::fs::read_to_string(paths.at(Balancer.state_file())).unwrap();
    let (head, server) = kept.trim_end().rsplit_once('\n').unwrap();
    let mut server: Vec<&str> = server.split(' ').collect();
    assert_eq!((server[3], server[5], server[12]), ("n1", "2", "3"));
    (server[5], server[12]) = ("0", "0");
    let edited = format!("{head}\n{}\n", server.join(" "));
    std::fs::write(paths.at(Balancer.state_file()), edited).unwrap();
    drop(first);
    std::fs::remove_file(paths.at(Balancer.socket())).unwrap();
    let _second = start();
    let found = until_ok(async || health().await.ok_or("HAProxy does not answer")).await;
    assert!(
        found.starts_with("0 "),
        "the saved state was not loaded: {found}"
    );
}
