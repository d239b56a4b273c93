//! Finds out whether a machine's kernel answers. It does so however busy the machine is, and whichever of its programs have stopped.

use nix::sys::socket::{setsockopt, sockopt};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

const KUBELET_PORT: u16 = 10250;
/// kube-proxy's health port. It serves as well if nothing listens there.
pub const SECOND_PORT: u16 = quorate_proto::ports::KUBE_PROXY_HEALTH;
/// The time between attempts to connect. The kernel would repeat a lost SYN only after a second.
const SPACING: Duration = Duration::from_millis(200);
const ATTEMPTS: u32 = 9;
/// For a machine that has left a packet unanswered for a second already.
pub const ATTEMPTS_TO_CONFIRM: u32 = 4;
/// The least time between two probes of a machine.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_IF_NEVER_HEARD: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    Unknown,
    Answers,
    Silent,
}

pub enum Reply {
    Accepted(TcpStream),
    Refused,
    None,
    /// This machine could not ask, for example for want of file descriptors.
    NotAsked,
}

impl Reply {
    pub fn reach(&self) -> Reach {
        match self {
            Reply::Accepted(_) | Reply::Refused => Reach::Answers,
            Reply::None => Reach::Silent,
            Reply::NotAsked => Reach::Unknown,
        }
    }
}

/// The first reply from any of the addresses. It counts attempts instead of time, so that a pause of this process is no silence.
pub async fn knock(addresses: &[SocketAddr], attempts: u32) -> Reply {
    let mut pending = JoinSet::new();
    let mut reply = Reply::None;
    for _ in 0..attempts {
        for address in addresses {
            pending.spawn(TcpStream::connect(*address));
        }
        let next = Instant::now() + SPACING;
        while let Ok(Some(Ok(result))) = timeout_at(next, pending.join_next()).await {
            match result.map_err(|error| error.kind()) {
                Ok(stream) => return Reply::Accepted(stream),
                Err(ErrorKind::ConnectionRefused) => return Reply::Refused,
                Err(ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable) => {}
                Err(_) => reply = Reply::NotAsked,
            }
        }
        sleep_until(next).await;
    }
    reply
}

/// Runs forever, and reports a loss after 1.8 to 2.8 s. A machine that has never answered may be behind a firewall, and is not reported.
pub async fn follow(host: IpAddr, report: impl Fn(Reach)) {
    let addresses = [KUBELET_PORT, SECOND_PORT].map(|port| SocketAddr::new(host, port));
    let mut was_heard = false;
    let mut attempts = ATTEMPTS;
    loop {
        let next = Instant::now() + PAUSE;
        let mut reply = knock(&addresses[..1], 1).await;
        if reply.reach() != Reach::Answers {
            reply = knock(&addresses, attempts - 1).await;
        }
        was_heard |= reply.reach() == Reach::Answers;
        match was_heard {
            true => report(reply.reach()),
            false => sleep(PAUSE_IF_NEVER_HEARD).await,
        }
        attempts = ATTEMPTS;
        if let Reply::Accepted(stream) = reply
            && let Err(error) = hold(stream).await
            && [ErrorKind::TimedOut, ErrorKind::HostUnreachable].contains(&error.kind())
        {
            attempts = ATTEMPTS_TO_CONFIRM;
        }
        sleep_until(next).await;
    }
}

/// Returns when the connection ends or misses a keepalive. The two kernels do all the work, whereas the kubelet would log each new
/// connection.
async fn hold(mut stream: TcpStream) -> io::Result<usize> {
    setsockopt(&stream, sockopt::TcpKeepIdle, &1)?;
    setsockopt(&stream, sockopt::TcpKeepInterval, &1)?;
    setsockopt(&stream, sockopt::TcpKeepCount, &1)?;
    setsockopt(&stream, sockopt::KeepAlive, &true)?;
    stream.read(&mut [0]).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::traffic::testing::{closed_port, silent_port};

    #[tokio::test]
    async fn a_machine_is_silent_only_if_no_port_accepts_or_refuses() {
        let ((silent, _full), (closed, _bound)) = (silent_port().await, closed_port());
        // Its program never takes the connection.
        let busy = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        assert_eq!(knock(&[silent], 2).await.reach(), Reach::Silent);
        for other in [closed, busy.local_addr().unwrap()] {
            assert_eq!(
                knock(&[silent, other], ATTEMPTS).await.reach(),
                Reach::Answers
            );
        }
    }
}
