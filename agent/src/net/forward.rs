//! Lets the kernel pass the new connections that other machines open to a local port on to another server.

use super::traffic_pause::nft;
use quorate_proto::v1::Problem;
use std::net::SocketAddr;

pub const TABLE: &str = "forward-by-quorate";
/// The kernel stops forwarding after this time, even if the agent has died. It allows an API server to stop and to start.
const LONGEST: &str = "5m";

pub async fn begin(port: u16, to: SocketAddr) -> Result<(), Problem> {
    let family = if to.is_ipv4() { "ip" } else { "ip6" };
    let peer = to.ip();
    nft(&format!(
        "add table inet {TABLE}
delete table inet {TABLE}
table inet {TABLE} {{
    set ports {{ type inet_service; flags timeout; elements = {{ {port} timeout {LONGEST} }}; }}
    chain arrivals {{
        type nat hook prerouting priority -110;
        tcp dport @ports fib daddr type local dnat {family} to {to}
    }}
    chain departures {{
        type nat hook postrouting priority 90;
        {family} daddr {peer} meta l4proto tcp ct status dnat ct original proto-dst @ports masquerade
    }}
}}
"
    ))
    .await
}

/// The chains stay, because the kernel translates the open connections only while it has such a chain.
pub async fn end() {
    if let Err(problem) = nft(&format!("flush set inet {TABLE} ports\n")).await {
        tracing::debug!(%problem, "no forwarding was ended");
    }
}
