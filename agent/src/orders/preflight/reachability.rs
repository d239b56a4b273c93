//! Checks that this node can reach other machines on the cluster's ports.

use crate::findings::ok;
use crate::net::dial::{DialResult, connect};
use crate::net::http::authority;
use quorate_proto::v1::{CheckName, Code, Finding, PeerPort, Problem};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Enough to check a large cluster in seconds, without looking like a port scan to a firewall.
const MAX_CONCURRENT: usize = 32;

pub async fn check(peers: &[PeerPort]) -> Vec<Finding> {
    let semaphore = Arc::new(Semaphore::new(MAX_CONCURRENT));
    let mut tries = JoinSet::new();
    for peer in peers {
        let peer = peer.clone();
        let semaphore = semaphore.clone();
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

fn evaluate(peer: &PeerPort, answer: &DialResult) -> Finding {
    let name = CheckName::Reach.of(format!("{}-{}", peer.node, peer.port));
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
        DialResult::Refused => Problem::new(Code::PeerRefused, format!("{target} refuses connections"))
            .at(target)
            .because("the service there is down or listens on another address, or a firewall rejects the connection")
            .next("start the service on that node")
            .fatal(name),
        DialResult::NoResponse(reason) => {
            let problem = Problem::new(Code::PeerUnreachable, format!("{target} is not reachable: {reason}"))
                .at(target);
            match peer.may_be_away {
                false => problem
                    .because("a firewall drops the packets, there is no route, or the machine is down")
                    .next(format!("allow TCP port {} from this node", peer.port))
                    .fatal(name),
                true => problem
                    .because("the machine is down, or the address exists only once the cluster is running")
                    .next("no action is needed if that is expected")
                    .warning(name),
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
