//! Calls the webhook and the heartbeat. No failure quotes the URL or the answer's body, because both may have the URL's secret.

use super::mail::explain_tls;
use quorate_planner::notifications::{Event, Letter};
use quorate_proto::v1::{self, Code, Problem};
use quorate_text::one_line;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Certificate, Client, NoProxy, Proxy, Url, redirect};
use serde_json::{Value, json};
use std::error::Error;

/// With one of these, the coordinator's service has a proxy of its own, which `reqwest` uses.
const PROXY_VARIABLES: [&str; 6] = [
    "HTTPS_PROXY",
    "https_proxy",
    "HTTP_PROXY",
    "http_proxy",
    "ALL_PROXY",
    "all_proxy",
];

/// The webhook's document. Chats show `text`, in which they take angle brackets for links and mentions.
pub fn document(letter: &Letter, events: &[Event], console: &str) -> Value {
    let typed = |Event { incident, ended }: &Event| {
        json!({
            "state": if ended.is_some() { "resolved" } else { "open" },
            "cluster": incident.cluster,
            "name": incident.topic.name(&incident.cluster),
            "check": incident.topic.check,
            "severity": if incident.topic.is_fatal { "fatal" } else { "warning" },
            "problem": incident.problem,
            "since_unix_ms": incident.since.0,
            "ended_unix_ms": ended.map_or(0, |it| it.0),
        })
    };
    json!({
        "text": letter.body.replace('<', "&lt;").replace('>', "&gt;"),
        "title": letter.subject,
        "test": events.is_empty(),
        "console": console,
        "events": Vec::from_iter(events.iter().map(typed)),
    })
}

/// Posts the document, or makes a GET request without one.
pub async fn call(
    url: &str,
    document: Option<Value>,
    ca_pem: &str,
    proxy: Option<&v1::Proxy>,
) -> Result<(), Problem> {
    let url = Url::parse(url).map_err(Problem::internal)?;
    let client = client(&url, ca_pem, proxy).map_err(broken)?;
    let request = match document {
        Some(document) => {
            let request = client.post(url).header(CONTENT_TYPE, "application/json");
            request.body(document.to_string())
        }
        None => client.get(url),
    };
    let status = request.send().await.map_err(broken)?.status();
    let next = match status.as_u16() {
        200..300 => return Ok(()),
        300..400 => "redirects are not followed; give the URL to which it leads",
        400..500 => "check the URL; it may have been revoked",
        _ => "try again later, or read the server's log",
    };
    Err(Problem::new(
        Code::NotificationFailed,
        format!("the server answers {status}"),
    )
    .next(next))
}

fn client(url: &Url, ca_pem: &str, of_cluster: Option<&v1::Proxy>) -> reqwest::Result<Client> {
    quorate_pki::install_provider();
    let cas = Certificate::from_pem_bundle(ca_pem.as_bytes())?;
    let is_encrypted = url.scheme() == "https";
    let mut builder = Client::builder()
        .user_agent(quorate_proto::frozen::USER_AGENT)
        .redirect(redirect::Policy::none());
    builder = match is_encrypted {
        true => builder.tls_certs_merge(cas),
        // Otherwise a machine without CAs could not make the call.
        false => builder.tls_certs_only(cas),
    };
    let has_own_proxy = PROXY_VARIABLES
        .iter()
        .any(|it| std::env::var_os(it).is_some());
    if is_local(url) {
        builder = builder.no_proxy();
    } else if let Some(proxy) = of_cluster.filter(|_| !has_own_proxy) {
        let address = if is_encrypted {
            &proxy.https
        } else {
            &proxy.http
        };
        if !address.is_empty() {
            let exceptions = NoProxy::from_string(&proxy.no_proxy.join(","));
            builder = builder.proxy(Proxy::all(address.as_str())?.no_proxy(exceptions));
        }
    }
    builder.build()
}

/// A proxy would take such a host for itself.
fn is_local(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost"
        || host
            .parse()
            .is_ok_and(|it: std::net::IpAddr| it.is_loopback())
}

fn broken(error: reqwest::Error) -> Problem {
    let error = error.without_url();
    let chain = std::iter::successors(error.source(), |it| (*it).source());
    let causes = Vec::from_iter(chain.map(|it| it.to_string()));
    let cause = one_line(&causes.join(": "));
    let (what, next) = match explain_tls(&cause) {
        Some(next) => ("TLS with the server has failed", next),
        None if cause.contains("dns error") => (
            "the name of the server or of the proxy does not resolve",
            "check the URL, and the DNS of the coordinator's machine",
        ),
        None => (
            "cannot connect to the server",
            "check the URL, and that no firewall or proxy blocks it",
        ),
    };
    Problem::new(Code::NotificationFailed, what)
        .because(cause)
        .next(next)
}
