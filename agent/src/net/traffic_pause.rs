//! Briefly pauses the clients of one local port. nftables drops their packets and TCP retransmits them, so no connection ends and no
//! data is lost. The kernel expires each pause and each sign after a fixed time, even if the agent dies.
//!
//! Machines that pause together coordinate through [`PeerSignal`]s. While a sign is shown, connections from its source port, which no real
//! client uses, are refused.

use crate::host::tool::Tool;
use crate::instance::Instance;
use quorate_proto::v1::Problem;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};
use tokio::net::TcpSocket;
use tokio::time::timeout;

/// A hold expires after this long. The clients and health checks of etcd and Kubernetes wait for at least two seconds.
pub const MAX_HOLD: Duration = Duration::from_millis(1000);
/// The action that needs the hold must start within this time. It has the rest of [`MAX_HOLD`] to finish.
const START_WINDOW: Duration = Duration::from_millis(700);
/// The renewal interval of a hold. It leaves a busy machine the rest of [`MAX_HOLD`] to run nft.
const RENEW_INTERVAL: Duration = Duration::from_millis(250);
/// The size of a TCP segment that only acknowledges: header, timestamps and one selective acknowledgement. A segment with the shortest
/// HTTP/2 frame in TLS has 51 bytes.
const BARE_SEGMENT: u16 = 44;
const IPV4_HEADER: u16 = 20;
/// The agent connects from one of these loopback addresses, which are never held. IPv6 has only one loopback address, so the agent is
/// identified by a privileged port that no service uses.
pub const EXEMPT: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(127, 0, 23, 79)), 0),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::LOCALHOST), 376),
];
/// A machine on the same network responds within a millisecond. A busy one is probed again.
const PROBE_TIMEOUT: Duration = Duration::from_millis(50);
/// nft takes a few milliseconds, or longer on a machine that is swapping.
const NFT_TIMEOUT: Duration = Duration::from_secs(2);

/// A state that a machine signals to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerSignal {
    /// The machine is waiting for [`PeerSignal::Call`].
    Ready,
    /// All machines must hold their clients now.
    Call,
    /// The machine holds its clients, and no request is in flight.
    Holds,
}

impl PeerSignal {
    /// Privileged ports that no service uses.
    const fn port(self) -> u16 {
        match self {
            PeerSignal::Ready => 377,
            PeerSignal::Call => 378,
            PeerSignal::Holds => 379,
        }
    }

    /// Whether the machine shows this sign. A machine whose service is down also refuses the connection, and has no clients to hold.
    pub async fn is_raised(self, at: SocketAddr) -> bool {
        let work = async {
            let (socket, any) = match at {
                SocketAddr::V4(_) => (TcpSocket::new_v4()?, IpAddr::from(Ipv4Addr::UNSPECIFIED)),
                SocketAddr::V6(_) => (TcpSocket::new_v6()?, IpAddr::from(Ipv6Addr::UNSPECIFIED)),
            };
            socket.set_reuseaddr(true)?;
            // Skip TIME_WAIT, so that the port is free for the next probe.
            socket.set_zero_linger()?;
            socket.bind((any, self.port()).into())?;
            socket.connect(at).await.map(drop)
        };
        match timeout(PROBE_TIMEOUT, work).await {
            Ok(Err(error)) => error.kind() == ErrorKind::ConnectionRefused,
            Ok(Ok(())) | Err(_) => false,
        }
    }
}

/// What the service does while its clients are held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceMode {
    /// New connections are accepted, because a dropped SYN is retransmitted only after a second.
    Pauses,
    /// New connections are refused, so that clients fail over at once. Acknowledgements pass, or the service could not send its last
    /// responses. Loopback clients are not held, because etcd may wait for them to disconnect before it notifies the others.
    Stops,
}

/// The nftables rules for one port. Initially no client is held and no sign is shown.
pub struct Gate {
    port: u16,
}

/// An active hold, which lasts for at most [`MAX_HOLD`].
pub struct Hold {
    since: Instant,
}

impl Gate {
    /// Installs the rules, replacing any that an earlier gate left.
    pub async fn open(port: u16, service: ServiceMode) -> Result<Self, Problem> {
        nft(&table(service)).await?;
        Ok(Gate { port })
    }

    pub async fn raise(&self, sign: PeerSignal, lasts: Duration) -> Result<(), Problem> {
        nft(&signal_script(self.port, sign, lasts)).await
    }

    pub async fn hold(&self) -> Result<Hold, Problem> {
        let since = Instant::now();
        nft(&hold_script(self.port)).await?;
        Ok(Hold { since })
    }

    /// Renews the hold for as long as this future is polled.
    pub async fn keep_holding(&self) -> Infallible {
        loop {
            tokio::time::sleep(RENEW_INTERVAL).await;
            if let Err(problem) = nft(&format!("{RELEASE}{}", hold_script(self.port))).await {
                tracing::warn!(%problem, "cannot renew the traffic pause; it may end early");
            }
        }
    }

    /// Releases the clients and clears all signs. Otherwise both expire in the kernel.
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

    /// Whether the action that needs the hold may still start.
    pub fn can_start(&self) -> bool {
        self.elapsed() < START_WINDOW
    }

    pub fn is_expired(&self) -> bool {
        self.elapsed() >= MAX_HOLD
    }

    /// How much longer peers may rely on the hold.
    pub fn remaining(&self) -> Duration {
        START_WINDOW.saturating_sub(self.elapsed())
    }
}

/// Drops the first packet of each new connection to the address for [`MAX_HOLD`]. Clients send it again after a second.
pub async fn hold_new_connections(address: IpAddr) -> Result<(), Problem> {
    let (family, kind) = match address {
        IpAddr::V4(_) => ("ip", "ipv4_addr"),
        IpAddr::V6(_) => ("ip6", "ipv6_addr"),
    };
    let longest = MAX_HOLD.as_millis();
    nft(&format!(
        "{ADMIT}\
table inet quorate_moving {{
    set moving {{ type {kind}; flags timeout; elements = {{ {address} timeout {longest}ms }}; }}
    chain arrivals {{
        type filter hook prerouting priority -310; policy accept;
        {family} daddr @moving tcp flags & (syn | ack) == syn drop
    }}
}}
"
    ))
    .await
}

pub async fn admit_new_connections() -> Result<(), Problem> {
    nft(ADMIT).await
}

/// This table is not a gate's, because the virtual IP may move during a transfer of etcd's leadership.
const ADMIT: &str = "add table inet quorate_moving\ndelete table inet quorate_moving\n";
const CLOSE: &str = "add table inet quorate\ndelete table inet quorate\n";
const RELEASE: &str = "flush set inet quorate held\nflush set inet quorate shown\n";

/// nft applies each script as one atomic transaction.
fn table(service: ServiceMode) -> String {
    let signs = [PeerSignal::Ready, PeerSignal::Call, PeerSignal::Holds]
        .map(|sign| sign.port().to_string());
    let signs = signs.join(", ");
    let [four, six] = EXEMPT;
    let four = four.ip();
    let port = six.port();
    let six = six.ip();
    let not_held = exemptions(service).join("\n        ");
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

fn exemptions(service: ServiceMode) -> Vec<String> {
    const NEW: &str = "tcp flags & (syn | ack) == syn";
    match service {
        ServiceMode::Pauses => vec![format!("{NEW} accept")],
        ServiceMode::Stops => vec![
            "ip daddr 127.0.0.0/8 accept".to_owned(),
            "ip6 daddr ::1 accept".to_owned(),
            format!("tcp dport @held {NEW} reject with tcp reset"),
            format!("ip length <= {} accept", IPV4_HEADER + BARE_SEGMENT),
            format!("ip6 length <= {BARE_SEGMENT} accept"),
        ],
    }
}

fn hold_script(port: u16) -> String {
    let longest = MAX_HOLD.as_millis();
    format!("add element inet quorate held {{ {port} timeout {longest}ms }}\n")
}

fn signal_script(port: u16, sign: PeerSignal, lasts: Duration) -> String {
    let sign = sign.port();
    let millis = lasts.as_millis().max(1);
    format!("add element inet quorate shown {{ {port} . {sign} timeout {millis}ms }}\n")
}

/// Each agent of the machine has its own table.
pub(crate) async fn nft(script: &str) -> Result<(), Problem> {
    let script = script.replace(
        "inet quorate",
        &format!("inet {}", Instance::current().filter_table()),
    );
    let tool = Tool::new("nft").args(["-f", "-"]).input(script);
    tool.timeout(NFT_TIMEOUT).ok().await.map(drop)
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
        // Every drop or reject rule must depend on a set whose elements expire.
        for table in [ServiceMode::Pauses, ServiceMode::Stops].map(table) {
            assert_eq!(rules(&table, "drop"), ["tcp dport @held drop"]);
            for rule in rules(&table, "reject") {
                let sets = ["tcp dport . tcp sport @shown ", "tcp dport @held "];
                assert!(sets.iter().any(|set| rule.contains(set)), "{rule}");
            }
            assert!(
                !table.contains("element"),
                "a new table must hold no client"
            );
            assert!(table.starts_with(CLOSE), "an earlier table stays: {table}");
        }
        assert_eq!(
            hold_script(2379),
            "add element inet quorate held { 2379 timeout 1000ms }\n"
        );
        assert_eq!(
            signal_script(2379, PeerSignal::Holds, START_WINDOW),
            "add element inet quorate shown { 2379 . 379 timeout 700ms }\n"
        );
        let own = [
            "ip saddr 127.0.23.79 accept",
            "ip6 saddr ::1 tcp sport 376 accept",
        ];
        assert_eq!(rules(&table(ServiceMode::Pauses), "saddr"), own);
        let none = signal_script(1, PeerSignal::Call, Duration::ZERO);
        assert!(
            none.contains("timeout 1ms"),
            "a zero timeout never expires: {none}"
        );
        assert!(START_WINDOW < MAX_HOLD);
    }
}
