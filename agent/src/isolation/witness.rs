//! Lets a node rule out a takeover while etcd, the API servers and the coordinators are all down.
//!
//! Each control plane is a witness. It records when a node has called it, and its agent reports that. The coordinator moves a node's pods
//! only if so many witnesses have not heard from it that the others are fewer than `Policy::witnesses`.
//!
//! A call is a TLS handshake between the kubelet's client certificate and the API server's certificate. The answer is the witness's list
//! of control planes, because answers add up only among nodes that have the same list.

use super::record::{self, Policy};
use crate::host::{boot_clock, files};
use crate::kubernetes::local_api_server::is_control_plane;
use crate::paths::Paths;
use anyhow::{Context, Result, ensure};
use quorate_pki::TlsMaterial;
use quorate_proto::ports::WITNESS;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The time for one call, and between checks of whether this node is a witness.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Further callers are turned away.
const MAX_CALLS: usize = 512;

fn answer(policy: &Policy) -> String {
    let mut hosts = Vec::from_iter(policy.api_servers.iter().map(|server| server.host.as_str()));
    hosts.sort_unstable();
    format!("{} of {}\n", policy.witnesses, hosts.join(" "))
}

/// Returns as soon as enough witnesses have answered.
pub async fn call(policy: &Policy, tls: &Arc<ClientConfig>, port: u16) -> Result<()> {
    ensure!(policy.witnesses > 0, "the coordinator asks no witnesses");
    let mut calls = JoinSet::new();
    for server in &policy.api_servers {
        calls.spawn(answers(
            server.host.clone(),
            port,
            answer(policy),
            tls.clone(),
        ));
    }
    let mut answers = 0;
    let needed = policy.witnesses;
    while answers < needed {
        let ended = calls.join_next().await.with_context(|| {
            format!("{answers} control planes answer on port {port}, and {needed} are needed")
        })?;
        answers += u32::from(matches!(ended, Ok(true)));
    }
    Ok(())
}

async fn answers(host: String, port: u16, expected: String, tls: Arc<ClientConfig>) -> bool {
    let call = async {
        let tcp = TcpStream::connect((host.as_str(), port)).await?;
        let mut stream = TlsConnector::from(tls)
            .connect(ServerName::try_from(host)?, tcp)
            .await?;
        let mut answer = vec![0; expected.len()];
        stream.read_exact(&mut answer).await?;
        anyhow::Ok(answer == expected.as_bytes())
    };
    matches!(timeout(TIMEOUT, call).await, Ok(Ok(true)))
}

/// The control planes that answer neither of two calls, although their API server's port is open.
pub async fn unreachable(policy: &Policy, tls: &Arc<ClientConfig>) -> Vec<String> {
    let mut calls = JoinSet::new();
    for server in policy.api_servers.iter().filter(|_| policy.witnesses > 0) {
        let call = || answers(server.host.clone(), WITNESS, answer(policy), tls.clone());
        let first = call();
        let second = call();
        let host = server.host.clone();
        let port = u16::try_from(server.port).ok();
        calls.spawn(async move {
            timeout(TIMEOUT, TcpStream::connect((host.as_str(), port?)))
                .await
                .ok()?
                .ok()?;
            (!first.await && !second.await).then_some(host)
        });
    }
    let mut hosts = Vec::from_iter(calls.join_all().await.into_iter().flatten());
    hosts.sort_unstable();
    hosts
}

/// Listens whenever this node is a control plane with fencing.
pub async fn serve(paths: Paths) {
    let mut has_warned = false;
    loop {
        if let Some(policy) = policy_of_witness(&paths) {
            let is_ipv6 = policy
                .api_servers
                .iter()
                .any(|server| server.host.contains(':'));
            let any = match is_ipv6 {
                true => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
                false => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            };
            match TcpListener::bind((any, WITNESS)).await {
                Ok(listener) => listen(&paths, listener).await,
                Err(_) if std::mem::replace(&mut has_warned, true) => {}
                Err(error) => tracing::warn!(%error, port = WITNESS, "cannot listen as a witness"),
            }
        }
        sleep(TIMEOUT).await;
    }
}

fn policy_of_witness(paths: &Paths) -> Option<Policy> {
    let policy = record::load(paths).ok()??;
    (policy.witnesses > 0 && is_control_plane(paths)).then_some(policy)
}

async fn listen(paths: &Paths, listener: TcpListener) {
    let mut calls = JoinSet::new();
    loop {
        let accepted = timeout(TIMEOUT, listener.accept()).await;
        let Some(policy) = policy_of_witness(paths) else {
            return;
        };
        while calls.try_join_next().is_some() {}
        match accepted {
            Ok(Ok((tcp, _))) if calls.len() < MAX_CALLS => {
                calls.spawn(timeout(TIMEOUT, hear(paths.clone(), policy, tcp)));
            }
            Ok(Err(_)) => return,
            Ok(Ok(_)) | Err(_) => {}
        }
    }
}

/// Reads the certificates for each call, because they are renewed and rotated.
async fn hear(paths: Paths, policy: Policy, tcp: TcpStream) -> Result<()> {
    let read = |name| files::read_text(&paths.pki().join(name));
    let material = TlsMaterial {
        cert_chain_pem: read("apiserver.crt")?,
        key_pem: read("apiserver.key")?.into(),
        ca_bundle_pem: read("ca.crt")?,
    };
    let mut config = quorate_pki::mutual_server_config(&material, None)?;
    config.alpn_protocols.clear();
    let mut stream = TlsAcceptor::from(Arc::new(config)).accept(tcp).await?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let caller = quorate_pki::inspect_der(chain.first().context("no certificate")?)?.common_name;
    let node = caller
        .strip_prefix("system:node:")
        .context("not a kubelet")?;
    record::save_heard(&paths, node, boot_clock::now_ms())?;
    stream.write_all(answer(&policy).as_bytes()).await?;
    Ok(stream.shutdown().await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{ca, issue};
    use crate::testing::temp_root::write_private;
    use quorate_pki::Usage;
    use quorate_proto::v1::{Endpoint, Isolation};

    #[tokio::test]
    async fn a_witness_answers_a_kubelet_once_it_has_recorded_the_call() {
        let (_root, paths) = record::tests::joined();
        let ca = ca();
        let server = issue(&ca, "kube-apiserver", &["127.0.0.1"], Usage::Server);
        for (file, text) in [
            ("manifests/kube-apiserver.yaml", ""),
            ("pki/ca.crt", ca.cert_pem()),
            ("pki/apiserver.crt", &server.issued.cert_pem),
            ("pki/apiserver.key", &server.key_pem),
        ] {
            write_private(&paths, &format!("/etc/kubernetes/{file}"), text);
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let needing = |witnesses| {
            let server = |host: &str| Endpoint::new(host, 6443);
            let api_servers = vec![server("127.0.0.1"), server("127.0.0.2")];
            let sent = Isolation {
                fence_ms: 12_000,
                api_servers,
                witnesses,
                ..Isolation::default()
            };
            record::apply_policy(&paths, &sent).unwrap();
            record::load(&paths).unwrap().unwrap()
        };
        let answers = async |name, policy: &Policy| {
            let client = issue(&ca, name, &["127.0.0.1"], Usage::Client);
            let tls = quorate_pki::client_config(&client.trusting(ca.cert_pem()));
            call(policy, &Arc::new(tls.unwrap()), port).await.is_ok()
        };
        let one = needing(1);
        let served = paths.clone();
        tokio::spawn(async move { listen(&served, listener).await });
        assert!(!answers("w1", &one).await, "it is no kubelet");
        assert_eq!(record::unheard_ms(&paths, "w1"), None);
        assert!(answers("system:node:w1", &one).await);
        assert!(record::unheard_ms(&paths, "w1").is_some());
        assert!(!answers("system:node:w1", &needing(2)).await, "one is down");
        assert!(
            !answers("system:node:w1", &one).await,
            "the policy is outdated"
        );
    }
}
