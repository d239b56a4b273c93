//! Renders HAProxy's configuration for an order. Every value is validated, so none can inject a line.

use super::instance::Instance;
use super::services;
use super::statistics_page::{self, STATS};
use crate::context::version_skew;
use crate::paths::Paths;
use quorate_pki::Name;
use quorate_proto::entrances::split_digest;
use quorate_proto::kubeadm::LOCAL_PROXY;
use quorate_proto::v1::{Backend, Code, ConfigureLoadBalancer, Frontend, HealthCheck, Problem};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fmt::Write;

/// With a virtual IP, this path on the statistics port fails while the API frontend has no healthy server.
pub const HEALTH_PATH: &str = "/healthz";
pub const API: &str = "api";
/// etcd serves its health check here without TLS. Its client port requires a certificate.
const ETCD_HEALTH_PORT: u16 = 2381;
const MAX_NAME: usize = 63;
/// The timing of checks without TLS. HAProxy uses the interval as the connect timeout, which is enough since the kernel answers at once.
const PLAIN_CHECK_TIMING: &str = "inter 500ms fall 2 rise 2";
/// A node port passes each check on to any of its Service's pods, so the checks of healthy nodes also fail now and then while a machine is
/// lost. That must not end their connections. A closed port is marked down within 1 s, and an unresponsive machine within 4 s.
/// One answer brings a node back, because most checks fail while most pods are lost together with the API.
const NODE_PORT_CHECK_TIMING: &str = "inter 500ms fastinter 100ms fall 6 rise 1";
/// Until then, a connection that meets a lost node or pod soon tries another node. All attempts together get eight seconds.
const NODE_PORT_RETRIES: &[&str] = &[
    "timeout connect 500ms",
    "retries 15",
    "option redispatch 1",
    "option allbackups",
];
/// While most pods are lost, all nodes are often down at once, and HAProxy would refuse visitors whom a remaining pod can serve. So each
/// node is also a backup server, which is used only then, and which stays up through many more failed checks.
const BACKUP_OPTIONS: &str = " backup inter 2s fastinter 100ms fall 30 rise 1";
const END_SESSIONS: &str = " on-marked-down shutdown-sessions";
/// Ends the name of a backup server. No name in an order has a colon.
pub const BACKUP_SUFFIX: &str = ":backup";
/// The connect timeout includes the handshake, which takes a busy API server 0.5 s. The API server also caches its etcd check for a
/// second, which three checks must outlast.
/// A server that refuses connections is marked down within 2.2 s, and an unresponsive machine within 5.2 s.
const TLS_CHECK_TIMING: &str = "inter 1s fastinter 600ms downinter 500ms fall 3 rise 2";

/// Idle timeouts are long, because Kubernetes and etcd clients watch for hours. HAProxy runs one thread, which handles several Gbit/s. With more,
/// clients can lose a request in a reload: the old process may exit while a connection moves between threads (up to 2.6), or as soon as one
/// thread is idle (backports from early 2024 to autumn 2025).
const HEAD: &str = "\
global
    {log}
    chroot /var/lib/haproxy
    stats socket {socket} mode 600 level admin expose-fd listeners
    stats timeout 30s
    {old processes}
    server-state-file {health}
    user haproxy
    group haproxy
    daemon
    nbthread 1
.if version_atleast(2.6)
    # Nothing uses the built-in HTTP client. Loading the system's CAs for it would take most of a reload's CPU time.
    httpclient.ssl.verify none
.endif

defaults
    log global
    load-server-state-from-file global
    mode tcp
    option dontlognull
    option redispatch
    option clitcpka
    option srvtcpka
    retries 3
    timeout connect 2s
    timeout client 1h
    timeout server 1h
    timeout check 2s
";

/// A process that a reload has replaced checks no health, but keeps its connections. Keepalive probes end those to a dead machine within six
/// seconds. The server's kernel answers them, so a busy API server keeps its connections. The user's frontends do without this, because it
/// also ends a connection whose server reads nothing for that long.
const DEAD_SERVER_TIMING: &str = "    srvtcpka-idle 2s
    srvtcpka-intvl 1s
    srvtcpka-cnt 4
    default-server tcp-ut 6s
";
/// A process that a reload replaced exits even with open connections, so that old processes do not accumulate.
const OLD_PROCESSES: &str = "hard-stop-after 30m";
/// Is followed by the port of a Service that the file lacks, because another program had it.
pub const LEFT_OUT: &str = "# left out: port ";
/// Without a limit, HAProxy reserves memory for as many connections as it may open files.
const LOCAL_PROXY_GLOBAL: &str = "log stdout format raw local0 notice\n    maxconn 4096";

/// The IP families that the machine can listen on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamily {
    Both,
    /// IPv6 is disabled in the kernel.
    V4,
}

/// Where the frontends of an instance listen.
fn bind(instance: Instance, family: IpFamily, port: u16) -> String {
    match (instance, family) {
        (Instance::LocalProxy, _) => format!("bind {}:{port}", LOCAL_PROXY.0),
        (Instance::Balancer, IpFamily::Both) => format!("bind :::{port} v4v6"),
        (Instance::Balancer, IpFamily::V4) => format!("bind 0.0.0.0:{port}"),
    }
}

/// The PROXY protocol would name an IPv4 client of an IPv6 socket as ::ffff:ADDRESS.
fn bind_apart(family: IpFamily, port: u16) -> String {
    match family {
        IpFamily::Both => format!("bind 0.0.0.0:{port}\n    bind :::{port} v6only"),
        IpFamily::V4 => format!("bind 0.0.0.0:{port}"),
    }
}

impl IpFamily {
    pub fn of(paths: &Paths) -> Self {
        match paths.at("/proc/net/if_inet6").exists() {
            true => IpFamily::Both,
            false => IpFamily::V4,
        }
    }
}

pub fn render(
    instance: Instance,
    order: &ConfigureLoadBalancer,
    family: IpFamily,
) -> Result<String, Problem> {
    render_without(instance, order, family, &[])
}

/// `left_out` are the ports that were taken out of the order.
pub fn render_without(
    instance: Instance,
    order: &ConfigureLoadBalancer,
    family: IpFamily,
    left_out: &[u32],
) -> Result<String, Problem> {
    check_unique(order)?;
    let old_processes = match split_digest(&order.digest) {
        (_, Some(_)) => services::OLD_PROCESSES,
        (_, None) => OLD_PROCESSES,
    };
    let (global, defaults) = match instance {
        Instance::Balancer => ("log /dev/log local0 notice", ""),
        Instance::LocalProxy => (LOCAL_PROXY_GLOBAL, DEAD_SERVER_TIMING),
    };
    let mut body = HEAD
        .replace("{log}", global)
        .replace("{old processes}", old_processes)
        .replace("{socket}", instance.socket())
        .replace("{health}", instance.state_file())
        + defaults;
    for frontend in &order.frontends {
        let port = port(&frontend.name, frontend.port)?;
        let bind = match frontend.service {
            Some(_) => bind_apart(family, port),
            None => bind(instance, family, port),
        };
        let is_own = instance == Instance::Balancer && !leads_to_node_ports(frontend);
        body += &proxy(
            frontend,
            &bind,
            if is_own { DEAD_SERVER_TIMING } else { "" },
        )?;
    }
    body.extend(left_out.iter().map(|port| format!("{LEFT_OUT}{port}\n")));
    if order.stats_port != 0 {
        body += &statistics(instance, order, family)?;
    }
    Ok(format!(
        "# Written by quorate-agent; changes are overwritten.\n# digest {}\n# content {}\n{body}",
        valid_name("digest", &order.digest, b":-_", 200)?,
        content_hash(&body),
    ))
}

/// A load balancer that has lost its own address connects to the port of its peers, so with a virtual IP that port is open. So it is if the
/// order names addresses, which this machine need not have.
fn statistics(
    instance: Instance,
    order: &ConfigureLoadBalancer,
    family: IpFamily,
) -> Result<String, Problem> {
    let port = port("loadBalancer.statsPort", order.stats_port)?;
    let address = |text: &String| {
        let what = format!("{text:?} is not an IP address");
        text.parse::<std::net::IpAddr>()
            .map_err(|_| invalid("loadBalancer.statsAddress", what))
    };
    let addresses = order.stats_addresses.iter().map(address);
    let addresses = addresses.collect::<Result<Vec<_>, _>>()?;
    let bind = match addresses.is_empty() && order.virtual_ip.is_none() {
        true => format!("bind 127.0.0.1:{port}"),
        false => bind(instance, family, port),
    };
    let mut text = statistics_page::section(&bind, &addresses);
    if order.virtual_ip.is_some() {
        let fails = match order.frontends.iter().any(|it| it.name == API) {
            true => format!("{{ nbsrv({API}) lt 1 }}"),
            false => "TRUE".to_owned(),
        };
        let _ = writeln!(
            text,
            "    monitor-uri {HEALTH_PATH}\n    monitor fail if {fails}"
        );
    }
    Ok(text)
}

/// The digest of the order that the file was written for, or `None` if the file has been edited.
pub fn intact_digest(text: &str) -> Option<&str> {
    let mut parts = text.splitn(4, '\n');
    let (_, digest, content, body) = (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
    let intact = content.strip_prefix("# content ")? == content_hash(body);
    digest.strip_prefix("# digest ").filter(|_| intact)
}

fn content_hash(body: &str) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(body.as_bytes())))
}

/// Such a frontend has each node as a backup server too.
pub fn leads_to_node_ports(frontend: &Frontend) -> bool {
    [HealthCheck::Tcp, HealthCheck::KubeProxy].contains(&frontend.check())
}

fn proxy(frontend: &Frontend, bind: &str, timing: &str) -> Result<String, Problem> {
    let name = proxy_name(&frontend.name)?;
    let (checks, options) = health_check(frontend)?;
    let service = frontend.service.clone().unwrap_or_default();
    let ranges = [&frontend.source_ranges[..], &service.source_ranges].concat();
    let rules = services::source_rules(&ranges)
        .map_err(|range| invalid(name, format!("{range:?} is not a source range")))?;
    let balance = services::balance(&service);
    // One section for both sides: HAProxy 3.3 and later refuse a frontend and a backend of the same name.
    let mut text = format!("\nlisten {name}\n    {bind}\n    {balance}\n{timing}");
    let retries = NODE_PORT_RETRIES
        .iter()
        .filter(|_| leads_to_node_ports(frontend));
    for line in retries
        .chain(checks)
        .copied()
        .chain(rules.iter().map(String::as_str))
    {
        let _ = writeln!(text, "    {line}");
    }
    let sends = services::server_options(&service);
    let backup = match frontend.check() {
        HealthCheck::Tcp => Some(format!(" check{BACKUP_OPTIONS}{END_SESSIONS}")),
        HealthCheck::KubeProxy => Some(format!(" backup{sends}")),
        HealthCheck::Unspecified | HealthCheck::Readyz | HealthCheck::Etcd => None,
    };
    // An API server that is not ready for a moment still answers its requests, and so does a node whose kube-proxy restarts or whose pod is
    // ending. `traffic` closes their connections later.
    let is_api = frontend.name == API && frontend.check() == HealthCheck::Readyz;
    let when_down = if is_api || frontend.service.is_some() {
        ""
    } else {
        END_SESSIONS
    };
    for backend in &frontend.backends {
        text += &server(
            name,
            backend,
            "",
            &format!(" check{options}{when_down}{sends}"),
        )?;
        if let Some(options) = &backup {
            text += &server(name, backend, BACKUP_SUFFIX, options)?;
        }
    }
    Ok(text)
}

/// Returns the health check's lines for the proxy section and its options for each server.
fn health_check(frontend: &Frontend) -> Result<(&'static [&'static str], String), Problem> {
    match frontend.check() {
        HealthCheck::Unspecified => {
            let what = format!("unknown health check type {}", frontend.check);
            Err(version_skew(Code::LoadBalancerInvalid, what).at(&frontend.name))
        }
        HealthCheck::Tcp => Ok((&[], format!(" {NODE_PORT_CHECK_TIMING}"))),
        HealthCheck::KubeProxy => {
            let health_port = frontend.service.as_ref().map_or(0, |it| it.health_port);
            let port = port(&frontend.name, health_port)?;
            Ok((
                services::CHECKS,
                format!(" port {port} {}", services::CHECK_TIMING),
            ))
        }
        HealthCheck::Readyz => Ok((
            &["option httpchk GET /readyz", "http-check expect status 200"],
            format!(" check-ssl verify none {TLS_CHECK_TIMING}"),
        )),
        HealthCheck::Etcd => Ok((
            &[
                "option httpchk GET /health",
                r#"http-check expect rstring '"health"\s*:\s*"true"'"#,
            ],
            format!(" port {ETCD_HEALTH_PORT} {PLAIN_CHECK_TIMING}"),
        )),
    }
}

fn server(
    frontend: &str,
    backend: &Backend,
    suffix: &str,
    options: &str,
) -> Result<String, Problem> {
    let name = valid_name(
        &format!("{frontend}.backends"),
        &backend.name,
        b"._-",
        MAX_NAME,
    )?;
    let at = format!("{frontend}.{name}");
    let address = Name::parse(&backend.address).map_err(|error| invalid(&at, error.to_string()))?;
    let port = port(&at, backend.port)?;
    let (location, resolve) = match &address {
        Name::Ip(ip) => (std::net::SocketAddr::new(*ip, port).to_string(), ""),
        // A name that does not resolve must not keep HAProxy from starting.
        Name::Dns(host) => (format!("{host}:{port}"), " init-addr last,libc,none"),
    };
    Ok(format!(
        "    server {name}{suffix} {location}{options}{resolve}\n"
    ))
}

fn check_unique(order: &ConfigureLoadBalancer) -> Result<(), Problem> {
    let mut names = BTreeSet::from([STATS]);
    let mut ports = BTreeSet::from([order.stats_port]);
    for frontend in &order.frontends {
        if !names.insert(&frontend.name) {
            return Err(invalid(&frontend.name, "the name is used twice"));
        }
        if !ports.insert(frontend.port) {
            let what = format!("the port {} is used twice", frontend.port);
            return Err(invalid(&frontend.name, what));
        }
        let mut servers = BTreeSet::new();
        for backend in &frontend.backends {
            if !servers.insert(&backend.name) {
                let what = format!("the backend {:?} is listed twice", backend.name);
                return Err(invalid(&frontend.name, what));
            }
        }
    }
    Ok(())
}

fn proxy_name(name: &str) -> Result<&str, Problem> {
    // HAProxy reserves upper-case names such as GLOBAL, MASTER, FRONTEND and BACKEND.
    if name.chars().any(|character| character.is_ascii_lowercase()) {
        return valid_name("frontends", name, b"._-", MAX_NAME);
    }
    Err(invalid(
        "frontends",
        format!("{name:?} must contain a lower-case letter"),
    ))
}

/// Accepts letters, digits and the `extra` characters. The first character must be a letter or a digit.
fn valid_name<'a>(
    field: &str,
    text: &'a str,
    extra: &[u8],
    max_len: usize,
) -> Result<&'a str, Problem> {
    let begins = text.starts_with(|first: char| first.is_ascii_alphanumeric());
    let plain = text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || extra.contains(&byte));
    if begins && plain && text.len() <= max_len {
        return Ok(text);
    }
    let shown: String = text.chars().take(100).collect();
    Err(invalid(field, format!("{shown:?} is not a valid name")))
}

/// Whether the name is safe to use in a command on the runtime socket.
pub fn is_server_name(name: &str) -> bool {
    valid_name("", name, b"._-", MAX_NAME).is_ok()
}

fn port(field: &str, port: u32) -> Result<u16, Problem> {
    u16::try_from(port)
        .ok()
        .filter(|port| *port != 0)
        .ok_or_else(|| invalid(field, format!("{port} is not a valid port")))
}

fn invalid(field: &str, what: impl Into<String>) -> Problem {
    Problem::new(Code::LoadBalancerInvalid, what)
        .at(field)
        .next("correct the loadBalancer section of the cluster file")
}
