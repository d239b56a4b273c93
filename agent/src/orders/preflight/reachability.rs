//! Checks that this node can reach other machines on the cluster's ports.

use crate::findings::{fatal, ok, warning};
use crate::net::http::authority;
use quorate_proto::v1::{Finding, PeerPort, Problem};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Allows for a slow network and one retransmission.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The resolver tries the second name server after five seconds.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(8);
/// Enough to check a large cluster in seconds, without looking like a port scan to a firewall.
const MAX_CONCURRENT: usize = 32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DialResult {
    Accepted,
    Refused,
    NoResponse(String),
}

pub async fn check(peers: &[PeerPort]) -> Vec<Finding> {
    let semaphore = Arc::new(Semaphore::new(MAX_CONCURRENT));
    let mut tries = JoinSet::new();
    for peer in peers {
        let (peer, semaphore) = (peer.clone(), semaphore.clone());
        tries.spawn(async move {
            let permit = semaphore.acquire_owned().await;
            let answer = connect(&peer.address, peer.port).await;
            drop(permit);
            evaluate(&peer, &answer)
        });
    }
    let mut findings = tries.join_all().await;
    findings.sort_by(|one, other| one.name.cmp(&other.name));
    findings
}

/// Tries all of the host's addresses concurrently, as real clients do, because IPv4 may work where IPv6 does not.
pub async fn connect(host: &str, port: u32) -> DialResult {
    let Ok(port) = u16::try_from(port) else {
        return DialResult::NoResponse(format!("{port} is not a valid port"));
    };
    let addresses = match timeout(RESOLVE_TIMEOUT, lookup_host((host, port))).await {
        Ok(Ok(addresses)) => addresses,
        Ok(Err(error)) => return DialResult::NoResponse(error.to_string()),
        Err(_) => {
            let within = RESOLVE_TIMEOUT.as_secs();
            return DialResult::NoResponse(format!("{host} did not resolve within {within} s"));
        }
    };
    let mut tries: JoinSet<DialResult> = addresses.map(dial).collect();
    let mut answer = DialResult::NoResponse(format!("{host} has no address"));
    while let Some(tried) = tries.join_next().await {
        match tried {
            Ok(DialResult::Accepted) => return DialResult::Accepted,
            Ok(other) if answer != DialResult::Refused => answer = other,
            Ok(_) | Err(_) => {}
        }
    }
    answer
}

async fn dial(address: SocketAddr) -> DialResult {
    match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => DialResult::Accepted,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => DialResult::Refused,
        Ok(Err(error)) => DialResult::NoResponse(error.to_string()),
        Err(_) => {
            DialResult::NoResponse(format!("no answer within {} s", CONNECT_TIMEOUT.as_secs()))
        }
    }
}

fn evaluate(peer: &PeerPort, answer: &DialResult) -> Finding {
    let name = format!("Reach-{}-{}", peer.node, peer.port);
    let location = match u16::try_from(peer.port) {
        Ok(port) => authority(&peer.address, port),
        Err(_) => peer.address.clone(),
    };
    let target = format!("{location} ({}) of {}", peer.purpose, peer.node);
    match answer {
        DialResult::Accepted => ok(name, format!("{target} accepts connections")),
        DialResult::Refused if !peer.required => {
            ok(name, format!("{target} is reachable, nothing listens there yet"))
        }
        DialResult::Refused => fatal(
            name,
            Problem::new("peer-refused", format!("{target} refuses connections"))
                .at(target)
                .because("the service there is down or listens on another address, or a firewall rejects the connection")
                .next("start the service on that node"),
        ),
        DialResult::NoResponse(reason) => {
            let problem = Problem::new("peer-unreachable", format!("{target} is not reachable: {reason}"))
                .at(target);
            match peer.may_be_away {
                false => fatal(
                    name,
                    problem
                        .because("a firewall drops the packets, there is no route, or the machine is down")
                        .next(format!("allow TCP port {} from this node", peer.port)),
                ),
                true => warning(
                    name,
                    problem
                        .because("the machine is down, or the address exists only once the cluster is running")
                        .next("no action is needed if that is expected"),
                ),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::Severity::{Fatal, Ok as Good, Warning};

    fn peer(port: u32, required: bool) -> PeerPort {
        PeerPort {
            node: "n2".into(),
            address: "127.0.0.1".into(),
            port,
            purpose: "etcd peers".into(),
            required,
            may_be_away: false,
        }
    }

    #[test]
    fn a_refusal_proves_reachability_but_a_timeout_does_not() {
        for (required, answer, expected) in [
            (false, DialResult::Accepted, Good),
            (true, DialResult::Accepted, Good),
            (false, DialResult::Refused, Good),
            (true, DialResult::Refused, Fatal),
            (false, DialResult::NoResponse("x".into()), Fatal),
        ] {
            let finding = evaluate(&peer(2380, required), &answer);
            assert_eq!(finding.severity(), expected, "{required} {answer:?}");
            assert_eq!(finding.name, "Reach-n2-2380");
        }
        let away = PeerPort {
            may_be_away: true,
            ..peer(2380, false)
        };
        let finding = evaluate(&away, &DialResult::NoResponse("x".into()));
        assert_eq!(finding.severity(), Warning);
        let six = PeerPort {
            address: "fd00::2".into(),
            ..away
        };
        let message = evaluate(&six, &DialResult::NoResponse("x".into())).problem;
        let message = message.expect("problem").what;
        assert!(
            message.starts_with("[fd00::2]:2380 (etcd peers)"),
            "{message}"
        );
    }

    #[tokio::test]
    async fn distinguishes_open_closed_and_unreachable_ports() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("listener");
        let open = u32::from(listener.local_addr().expect("address").port());
        let closed = std::net::TcpListener::bind("127.0.0.1:0").expect("listener");
        let shut = u32::from(closed.local_addr().expect("address").port());
        drop(closed);
        for host in ["127.0.0.1", "localhost"] {
            assert_eq!(connect(host, open).await, DialResult::Accepted, "{host}");
            assert_eq!(connect(host, shut).await, DialResult::Refused, "{host}");
        }
        for (host, port) in [("127.0.0.1", 70_000), ("no-such-host.invalid", open)] {
            let answer = connect(host, port).await;
            assert!(matches!(answer, DialResult::NoResponse(_)), "{host}:{port}");
        }
        let findings = check(&[peer(shut, true), peer(open, true)]).await;
        let fatal = findings
            .iter()
            .filter(|finding| finding.severity() == Fatal);
        assert_eq!((findings.len(), fatal.count()), (2, 1));
    }
}
