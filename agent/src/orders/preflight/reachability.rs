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

/// A connection across a slow network, with one lost packet sent again.
const CONNECT: Duration = Duration::from_secs(3);
/// The second server for names is asked after five seconds.
const LOOK_UP: Duration = Duration::from_secs(8);
/// Connections tried at once: a large cluster is through in seconds, a firewall sees no scan.
const AT_ONCE: usize = 32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Accepted,
    Refused,
    Silent(String),
}

pub async fn check(peers: &[PeerPort]) -> Vec<Finding> {
    let gate = Arc::new(Semaphore::new(AT_ONCE));
    let mut tries = JoinSet::new();
    for peer in peers {
        let (peer, gate) = (peer.clone(), gate.clone());
        tries.spawn(async move {
            let turn = gate.acquire_owned().await;
            let answer = connect(&peer.address, peer.port).await;
            drop(turn);
            judge(&peer, &answer)
        });
    }
    let mut findings = tries.join_all().await;
    findings.sort_by(|one, other| one.name.cmp(&other.name));
    findings
}

/// A name stands for all of its addresses. They are tried at once, as programs do: where IPv6 leads nowhere, IPv4 may get through.
pub async fn connect(host: &str, port: u32) -> Answer {
    let Ok(port) = u16::try_from(port) else {
        return Answer::Silent(format!("{port} is no port"));
    };
    let addresses = match timeout(LOOK_UP, lookup_host((host, port))).await {
        Ok(Ok(addresses)) => addresses,
        Ok(Err(error)) => return Answer::Silent(error.to_string()),
        Err(_) => {
            let within = LOOK_UP.as_secs();
            return Answer::Silent(format!("{host} is not found within {within} s"));
        }
    };
    let mut tries: JoinSet<Answer> = addresses.map(dial).collect();
    let mut answer = Answer::Silent(format!("{host} has no address"));
    while let Some(tried) = tries.join_next().await {
        match tried {
            Ok(Answer::Accepted) => return Answer::Accepted,
            Ok(other) if answer != Answer::Refused => answer = other,
            Ok(_) | Err(_) => {}
        }
    }
    answer
}

async fn dial(address: SocketAddr) -> Answer {
    match timeout(CONNECT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => Answer::Accepted,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Answer::Refused,
        Ok(Err(error)) => Answer::Silent(error.to_string()),
        Err(_) => Answer::Silent(format!("no answer within {} s", CONNECT.as_secs())),
    }
}

fn judge(peer: &PeerPort, answer: &Answer) -> Finding {
    let name = format!("Reach-{}-{}", peer.node, peer.port);
    let place = match u16::try_from(peer.port) {
        Ok(port) => authority(&peer.address, port),
        Err(_) => peer.address.clone(),
    };
    let target = format!("{place} ({}) of {}", peer.purpose, peer.node);
    match answer {
        Answer::Accepted => ok(name, format!("{target} accepts")),
        Answer::Refused if !peer.required => {
            ok(name, format!("{target} is reachable, nothing listens there yet"))
        }
        Answer::Refused => fatal(
            name,
            Problem::new("peer-refused", format!("{target} refuses connections"))
                .at(target)
                .because("the service there is down or listens on another address, or a firewall rejects")
                .next("start the service on that node"),
        ),
        Answer::Silent(reason) => {
            let problem = Problem::new("peer-unreachable", format!("{target} is not reachable: {reason}"))
                .at(target);
            match peer.may_be_away {
                false => fatal(
                    name,
                    problem
                        .because("a firewall drops the packets, there is no route, or the machine is down")
                        .next(format!("let TCP port {} through from this node", peer.port)),
                ),
                true => warning(
                    name,
                    problem
                        .because("its machine is away, or the address comes up with the cluster only")
                        .next("nothing, if that is so"),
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
    fn refusal_is_an_answer_silence_is_not() {
        for (required, answer, expected) in [
            (false, Answer::Accepted, Good),
            (true, Answer::Accepted, Good),
            (false, Answer::Refused, Good),
            (true, Answer::Refused, Fatal),
            (false, Answer::Silent("x".into()), Fatal),
        ] {
            let finding = judge(&peer(2380, required), &answer);
            assert_eq!(finding.severity(), expected, "{required} {answer:?}");
            assert_eq!(finding.name, "Reach-n2-2380");
        }
        let away = PeerPort {
            may_be_away: true,
            ..peer(2380, false)
        };
        let finding = judge(&away, &Answer::Silent("x".into()));
        assert_eq!(finding.severity(), Warning);
        let six = PeerPort {
            address: "fd00::2".into(),
            ..away
        };
        let told = judge(&six, &Answer::Silent("x".into())).problem;
        let told = told.expect("problem").what;
        assert!(told.starts_with("[fd00::2]:2380 (etcd peers)"), "{told}");
    }

    #[tokio::test]
    async fn real_connections_are_told_apart() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("listener");
        let open = u32::from(listener.local_addr().expect("address").port());
        let closed = std::net::TcpListener::bind("127.0.0.1:0").expect("listener");
        let shut = u32::from(closed.local_addr().expect("address").port());
        drop(closed);
        for host in ["127.0.0.1", "localhost"] {
            assert_eq!(connect(host, open).await, Answer::Accepted, "{host}");
            assert_eq!(connect(host, shut).await, Answer::Refused, "{host}");
        }
        for (host, port) in [("127.0.0.1", 70_000), ("no-such-host.invalid", open)] {
            let answer = connect(host, port).await;
            assert!(matches!(answer, Answer::Silent(_)), "{host}:{port}");
        }
        let findings = check(&[peer(shut, true), peer(open, true)]).await;
        let fatal = findings
            .iter()
            .filter(|finding| finding.severity() == Fatal);
        assert_eq!((findings.len(), fatal.count()), (2, 1));
    }
}
