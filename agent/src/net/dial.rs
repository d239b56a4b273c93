//! Tells whether a TCP port accepts connections, refuses them, or does not answer.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Allows for a slow network and one retransmission.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The resolver tries the second name server after five seconds.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DialResult {
    Accepted,
    Refused,
    NoResponse(String),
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
