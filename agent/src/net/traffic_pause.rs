//! Briefly pauses the clients of one local port. nftables drops their packets and TCP retransmits them, so no connection ends and no
//! data is lost. The kernel expires each pause and each sign after a fixed time, even if the agent dies.
//!
//! Machines that pause together coordinate through [`Sign`]s. While a sign is shown, connections from its source port, which no real
//! client uses, are refused.

use crate::host::tool::Tool;
use quorate_proto::v1::Problem;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};
use tokio::net::TcpSocket;
use tokio::time::timeout;

/// The longest that a hold lasts by itself: etcd's and Kubernetes' own clients and health checks wait for two seconds and more.
pub const LONGEST: Duration = Duration::from_millis(1000);
/// How long what needs the hold may take to begin: it has the rest of [`LONGEST`].
const BEGINS_WITHIN: Duration = Duration::from_millis(700);
/// Of a hold that is kept up: a busy machine has the rest of [`LONGEST`] to run nft.
const RENEWED_AFTER: Duration = Duration::from_millis(250);
/// Bytes of a TCP segment that only acknowledges: header, timestamps, one selective acknowledgement. With the shortest frame of HTTP/2 in
/// TLS it has 51.
const BARE_SEGMENT: u16 = 44;
const IPV4_HEADER: u16 = 20;
/// This machine's own caller comes from one of these on the loopback, and is not held. IPv6 has a single address there, so that the port
/// tells: it needs privileges, and no service uses it.
pub const EXEMPT: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 23, 79)), 0),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::LOCALHOST), 376),
];
/// A machine in the same network answers within a millisecond; one that is too busy is asked again.
const ANSWER_WITHIN: Duration = Duration::from_millis(50);
/// nft takes some milliseconds; a machine that swaps takes longer.
const NFT_WITHIN: Duration = Duration::from_secs(2);

/// What a machine shows to the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sign {
    /// It waits for the call.
    Ready,
    /// All are to hold now.
    Call,
    /// It holds, and nothing is under way any more.
    Holds,
}

impl Sign {
    /// Ports that need privileges and that no service uses.
    const fn port(self) -> u16 {
        match self {
            Sign::Ready => 377,
            Sign::Call => 378,
            Sign::Holds => 379,
        }
    }

    /// Whether the machine shows it. One whose service is down refuses too: it has no clients.
    pub async fn is_shown(self, at: SocketAddr) -> bool {
        let work = async {
            let (socket, any) = match at {
                SocketAddr::V4(_) => (TcpSocket::new_v4()?, IpAddr::from(Ipv4Addr::UNSPECIFIED)),
                SocketAddr::V6(_) => (TcpSocket::new_v6()?, IpAddr::from(Ipv6Addr::UNSPECIFIED)),
            };
            socket.set_reuseaddr(true)?;
            // Gone at once when closed, so that the port is free for the next question.
            socket.set_zero_linger()?;
            socket.bind((any, self.port()).into())?;
            socket.connect(at).await.map(drop)
        };
        match timeout(ANSWER_WITHIN, work).await {
            Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
            Ok(Ok(())) | Err(_) => false,
        }
    }
}

/// What the service does while its clients are held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// New connections are let in, as a first packet that is dropped is sent again only after a second.
    Pauses,
    /// New connections are refused, so that they go elsewhere at once. Acknowledgements are let in, or its last answers would never
    /// leave. Clients of the loopback are not held: etcd may wait for those to go before it tells any other.
    Ends,
}

/// The rules of one port. Nobody is held, and nothing shown, until it is said.
pub struct Gate {
    port: u16,
}

/// Clients are held since then, [`LONGEST`] at most.
pub struct Hold {
    since: Instant,
}

impl Gate {
    /// What an earlier one has left is replaced.
    pub async fn open(port: u16, service: Service) -> Result<Self, Problem> {
        nft(&table(service)).await?;
        Ok(Gate { port })
    }

    pub async fn show(&self, sign: Sign, lasts: Duration) -> Result<(), Problem> {
        nft(&shows(self.port, sign, lasts)).await
    }

    pub async fn hold(&self) -> Result<Hold, Problem> {
        let since = Instant::now();
        nft(&holds(self.port)).await?;
        Ok(Hold { since })
    }

    /// Begins the hold anew for as long as this is awaited.
    pub async fn keep_holding(&self) -> Infallible {
        loop {
            tokio::time::sleep(RENEWED_AFTER).await;
            if let Err(problem) = nft(&format!("{RELEASE}{}", holds(self.port))).await {
                tracing::warn!(%problem, "the hold may end early");
            }
        }
    }

    /// Clients go on, and nothing is shown. Without it both end when the kernel's time is over.
    pub async fn release(&self) -> Result<(), Problem> {
        nft(RELEASE).await
    }

    pub async fn close(self) -> Result<(), Problem> {
        nft(CLOSE).await
    }
}

impl Hold {
    pub fn elapsed(&self) -> Duration {
        self.since.elapsed()
    }

    /// Whether what needs the hold may still begin.
    pub fn lasts(&self) -> bool {
        self.elapsed() < BEGINS_WITHIN
    }

    pub fn over(&self) -> bool {
        self.elapsed() >= LONGEST
    }

    /// How long others may rely on it.
    pub fn rest(&self) -> Duration {
        BEGINS_WITHIN.saturating_sub(self.elapsed())
    }
}

const CLOSE: &str = "add table inet quorate\ndelete table inet quorate\n";
const RELEASE: &str = "flush set inet quorate held\nflush set inet quorate shown\n";

/// Each script is one transaction: all of it, or nothing.
fn table(service: Service) -> String {
    let signs = [Sign::Ready, Sign::Call, Sign::Holds].map(|sign| sign.port().to_string());
    let signs = signs.join(", ");
    let [four, six] = EXEMPT;
    let (four, port, six) = (four.ip(), six.port(), six.ip());
    let not_held = not_held(service).join("\n        ");
    format!(
        "{CLOSE}\
table inet quorate {{
    set held {{ type inet_service; flags timeout; }}
    set shown {{ type inet_service . inet_service; flags timeout; }}
    chain clients {{
        type filter hook input priority -10; policy accept;
        ip saddr {four} accept
        ip6 saddr {six} tcp sport {port} accept
        tcp sport {{ {signs} }} tcp dport . tcp sport @shown tcp flags & (syn | ack) == syn reject with tcp reset
        {not_held}
        tcp dport @held drop
    }}
}}
"
    )
}

fn not_held(service: Service) -> Vec<String> {
    const NEW: &str = "tcp flags & (syn | ack) == syn";
    match service {
        Service::Pauses => vec![format!("{NEW} accept")],
        Service::Ends => vec![
            "ip daddr 127.0.0.0/8 accept".to_owned(),
            "ip6 daddr ::1 accept".to_owned(),
            format!("tcp dport @held {NEW} reject with tcp reset"),
            format!("ip length <= {} accept", IPV4_HEADER + BARE_SEGMENT),
            format!("ip6 length <= {BARE_SEGMENT} accept"),
        ],
    }
}

fn holds(port: u16) -> String {
    let longest = LONGEST.as_millis();
    format!("add element inet quorate held {{ {port} timeout {longest}ms }}\n")
}

fn shows(port: u16, sign: Sign, lasts: Duration) -> String {
    let (sign, millis) = (sign.port(), lasts.as_millis().max(1));
    format!("add element inet quorate shown {{ {port} . {sign} timeout {millis}ms }}\n")
}

async fn nft(script: &str) -> Result<(), Problem> {
    let tool = Tool::new("nft").args(["-f", "-"]).input(script);
    tool.timeout(NFT_WITHIN).ok().await.map(drop)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    fn rules<'a>(table: &'a str, word: &str) -> Vec<&'a str> {
        let lines = table.lines().map(str::trim);
        lines.filter(|line| line.contains(word)).collect()
    }

    #[test]
    pub fn the_kernel_ends_every_hold() {
        // What is dropped or refused depends on elements that expire, and on nothing else.
        for table in [Service::Pauses, Service::Ends].map(table) {
            assert_eq!(rules(&table, "drop"), ["tcp dport @held drop"]);
            for rule in rules(&table, "reject") {
                let sets = ["tcp dport . tcp sport @shown ", "tcp dport @held "];
                assert!(sets.iter().any(|set| rule.contains(set)), "{rule}");
            }
            assert!(!table.contains("element"), "it holds from the beginning");
            assert!(table.starts_with(CLOSE), "an earlier table stays: {table}");
        }
        assert_eq!(
            holds(2379),
            "add element inet quorate held { 2379 timeout 1000ms }\n"
        );
        assert_eq!(
            shows(2379, Sign::Holds, BEGINS_WITHIN),
            "add element inet quorate shown { 2379 . 379 timeout 700ms }\n"
        );
        let own = [
            "ip saddr 127.0.23.79 accept",
            "ip6 saddr ::1 tcp sport 376 accept",
        ];
        assert_eq!(rules(&table(Service::Pauses), "saddr"), own);
        let none = shows(1, Sign::Call, Duration::ZERO);
        assert!(none.contains("timeout 1ms"), "none is for ever: {none}");
        assert!(BEGINS_WITHIN < LONGEST);
    }
}
