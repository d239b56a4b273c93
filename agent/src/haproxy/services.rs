//! The lines of HAProxy's configuration that only the frontend of a Service has (pure).

use quorate_proto::cidr;
use quorate_proto::v1::ServiceFrontend;

/// kube-proxy is asked instead of the pods, because some programs block a client that connects without a word. A node without kube-proxy
/// is served as a backup server. The keepalive probes reach the pod's own kernel, and end a connection six seconds after its loss.
pub const CHECKS: &[&str] = &[
    "option httpchk GET /healthz",
    "http-check expect status 200",
    "srvtcpka-idle 2s",
    "srvtcpka-intvl 1s",
    "srvtcpka-cnt 4",
];
pub const CHECK_TIMING: &str = "inter 1s fastinter 200ms downinter 500ms fall 2 rise 1";
/// Each change of a Service replaces the process, and the old one keeps its connections for as long as they last. Only their number is
/// bounded, and what each reserves, which is 20 MiB. HAProxy must also start on a host that allows it fewer open files.
pub const OLD_PROCESSES: &str = "mworker-max-reloads 50\n    maxconn 50000\n    no strict-limits";

pub fn balance(service: &ServiceFrontend) -> &'static str {
    match service.client_affinity {
        true => "balance source\n    hash-type consistent",
        false => "balance leastconn",
    }
}

pub fn server_options(service: &ServiceFrontend) -> &'static str {
    if service.proxy_protocol {
        " send-proxy-v2"
    } else {
        ""
    }
}

/// Fails with the range that is invalid.
pub fn source_rules(ranges: &[String]) -> Result<Vec<String>, &str> {
    let mut rules = Vec::new();
    for text in ranges {
        let range = cidr::parse(text).ok_or(text.as_str())?.trunc();
        // HAProxy would compare an IPv4 client with an IPv6 range as ::ffff:ADDRESS.
        let family = if range.addr().is_ipv6() {
            " !{ src 0.0.0.0/0 }"
        } else {
            ""
        };
        rules.push(format!(
            "tcp-request connection accept if {{ src {range} }}{family}"
        ));
    }
    if !rules.is_empty() {
        rules.push("tcp-request connection reject".to_owned());
    }
    Ok(rules)
}
