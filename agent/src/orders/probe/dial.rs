//! Opens one connection through the endpoint and classifies the result.

use super::client::{Credentials, KUBE_SYSTEM, ProbeClient, Requests};
use super::verdict::{Attempt, RejectedCertificate};
use crate::kubernetes::prelude::*;
use crate::net::http::{Call, Connection, Response, authority};
use crate::net::tls_probe::probe;
use k8s_openapi::api::core::v1::Namespace;
use quorate_pki::{Name, der_signed_by, inspect_der};
use quorate_proto::v1::Problem;
use rustls_pki_types::ServerName;
use std::io::{Error, ErrorKind};
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Allows for one lost packet. Behind some load balancers, most batches have a connection that is never answered.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for the handshake and for each response. A slower server would fail real clients too.
const TIMEOUT: Duration = Duration::from_secs(5);
/// etcd's health check, which performs a linearizable read.
const ETCD_HEALTH: &str = "/health";

/// Also returns the connection, so that the caller can keep it open.
pub async fn dial(caller: &ProbeClient, address: SocketAddr) -> (Attempt, Option<Connection>) {
    let tcp = match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
        Err(_) => return (Attempt::Lost, None),
        Ok(Err(error)) => return (Attempt::Unreachable(connect_failure(&error)), None),
        Ok(Ok(tcp)) => tcp,
    };
    let Some((credentials, requests)) = &caller.as_client else {
        return (Attempt::Connected, None);
    };
    match tls_handshake(caller, credentials, tcp).await {
        Err(error) => (untrusted(caller, credentials, address, &error).await, None),
        Ok(tls) => query(caller, requests, address, tls).await,
    }
}

async fn tls_handshake(
    caller: &ProbeClient,
    credentials: &Credentials,
    tcp: TcpStream,
) -> Result<TlsStream<TcpStream>, Error> {
    let name = ServerName::try_from(caller.expected.clone())
        .map_err(|error| Error::new(ErrorKind::InvalidInput, error))?;
    let handshake = TlsConnector::from(credentials.tls.clone()).connect(name, tcp);
    match timeout(TIMEOUT, handshake).await {
        Ok(result) => result,
        Err(_) => Err(Error::new(ErrorKind::TimedOut, timed_out())),
    }
}

/// Inspects the presented certificate to explain why it was rejected.
async fn untrusted(
    caller: &ProbeClient,
    credentials: &Credentials,
    address: SocketAddr,
    error: &Error,
) -> Attempt {
    let of_certificate = error
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>())
        .is_some_and(|inner| matches!(inner, rustls::Error::InvalidCertificate(_)));
    if !of_certificate {
        return Attempt::NoTls(error.to_string());
    }
    let Ok(served) = probe(address, &caller.host, TIMEOUT).await else {
        return Attempt::NoTls(error.to_string());
    };
    let info = served.info;
    let ours = der_signed_by(&served.der, &credentials.ca_pem).unwrap_or(false);
    let covered = Name::parse(&caller.expected).is_ok_and(|name| info.covers(&name));
    let now = SystemTime::now();
    Attempt::Untrusted(RejectedCertificate {
        ours,
        covered,
        expired: now > info.not_after || now < info.not_before,
        from_cluster: is_cluster_certificate(&info.issuer, &info.common_name, &info.names),
        subject: info.subject,
        issuer: info.issuer,
        names: info.names.iter().map(ToString::to_string).collect(),
        error: error.to_string(),
    })
}

/// Whether the certificate looks like one from kubeadm, k3s, RKE2 or quorate, rather than a load balancer's own.
fn is_cluster_certificate(issuer: &str, common_name: &str, names: &[Name]) -> bool {
    let issuers = [
        "CN=kubernetes",
        "CN=etcd-ca",
        "CN=quorate etcd ",
        "CN=k3s-",
        "CN=rke2-",
    ];
    let service = Name::Dns("kubernetes.default".to_owned());
    issuers.iter().any(|it| issuer.starts_with(it))
        || common_name == "kube-apiserver"
        || names.contains(&service)
}

async fn query(
    caller: &ProbeClient,
    requests: &Requests,
    address: SocketAddr,
    tls: TlsStream<TcpStream>,
) -> (Attempt, Option<Connection>) {
    let presented = tls.get_ref().1.peer_certificates();
    let first = presented.and_then(|chain| chain.first());
    let fingerprint = first
        .and_then(|der| inspect_der(der).ok())
        .map(|info| info.fingerprint)
        .unwrap_or_default();
    let host = authority(&caller.host, address.port());
    let mut connection = match Connection::from_stream(tls, host).await {
        Ok(connection) => connection,
        Err(problem) => return (Attempt::NoTls(problem.what), None),
    };
    let attempt = match check_server(requests, &mut connection).await {
        Ok(None) => Attempt::Member(fingerprint),
        Ok(Some(attempt)) => attempt,
        // A server's rejection of the client certificate shows only here, after the client has finished the handshake.
        Err(problem) => Attempt::Broken(problem.what),
    };
    (attempt, Some(connection))
}

/// Returns `None` if the server is healthy and belongs to this cluster.
async fn check_server(
    requests: &Requests,
    connection: &mut Connection,
) -> Result<Option<Attempt>, Problem> {
    let mut get = async |path: &str| connection.call(Call::get(path), TIMEOUT).await;
    match requests {
        Requests::Etcd => Ok(unready(&get(ETCD_HEALTH).await?)),
        Requests::Node { path } => {
            let ready = unready(&get("/readyz").await?);
            // A 404 is fine: the Node may be deleted, but the client was still authenticated.
            Ok(anonymous(&get(path).await?).or(ready))
        }
        Requests::Cluster { uid } => {
            let ready = unready(&get("/readyz").await?);
            if ready.is_some() {
                return Ok(ready);
            }
            let answer = get(KUBE_SYSTEM).await?;
            Ok(anonymous(&answer).or_else(|| other(&answer, uid)))
        }
    }
}

fn unready(answer: &Response) -> Option<Attempt> {
    match answer.status {
        200 => None,
        401 | 403 => Some(Attempt::Anonymous(answer.status)),
        status => Some(Attempt::Unready(status)),
    }
}

fn anonymous(answer: &Response) -> Option<Attempt> {
    matches!(answer.status, 401 | 403).then_some(Attempt::Anonymous(answer.status))
}

fn other(answer: &Response, uid: &str) -> Option<Attempt> {
    if !answer.success() {
        return Some(Attempt::Unready(answer.status));
    }
    let namespace = serde_json::from_slice::<Namespace>(&answer.body);
    (!namespace.is_ok_and(|it| it.uid_str() == uid)).then_some(Attempt::OtherCluster)
}

fn timed_out() -> String {
    format!("no answer within {} s", TIMEOUT.as_secs())
}

fn connect_failure(error: &Error) -> String {
    let kind = error.kind();
    if kind == ErrorKind::ConnectionRefused {
        return "nothing listens there, or a firewall rejects it".to_owned();
    }
    if matches!(
        kind,
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable
    ) {
        return format!("there is no route to it from this node: {error}");
    }
    error.to_string()
}
