//! Destroys this machine's TCP connections to a dead peer. Writers that are blocked on full socket buffers then fail at once instead of
//! waiting for the kernel's timeout.

use crate::host::tool::Tool;
use quorate_proto::v1::Problem;
use std::net::IpAddr;
use std::time::Duration;

/// Enough to start a transient unit. `ss` itself takes milliseconds.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Kills connections with this port at either end. `ss` runs in its own unit, because the daemon may not close other programs' sockets.
pub async fn kill_connections(peer: IpAddr, port: u16) -> Result<(), Problem> {
    Tool::new("systemd-run")
        .args(["--quiet", "--no-ask-password", "--wait", "--collect"])
        .arg("--description=quorate ends connections with a lost machine")
        .args(["--", "ss"])
        .args(arguments(peer, port))
        .timeout(TIMEOUT)
        .ok()
        .await
        .map(drop)
}

fn arguments(peer: IpAddr, port: u16) -> Vec<String> {
    let peer = match peer {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    };
    let filter = format!("dst {peer} and ( sport = :{port} or dport = :{port} )");
    let words = ["--kill", "--tcp", "--no-header"].into_iter();
    words.chain(filter.split(' ')).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{ErrorKind, Write};
    use std::net::{TcpListener, TcpStream};

    #[test]
    #[ignore = "needs root"]
    fn only_connections_of_that_peer_and_port_are_killed() {
        assert!(nix::unistd::geteuid().is_root(), "this test needs root");
        for host in ["127.0.0.1", "::1"] {
            let pair = || {
                let listener = TcpListener::bind((host, 0)).unwrap();
                let address = listener.local_addr().unwrap();
                let stream = TcpStream::connect(address).unwrap();
                (stream, listener.accept().unwrap().0, address)
            };
            let (mut lost, _served, address) = pair();
            let (mut other, _kept, _) = pair();
            let killed = std::process::Command::new("ss")
                .args(arguments(address.ip(), address.port()))
                .output()
                .unwrap();
            assert!(killed.status.success(), "{killed:?}");
            let ended = lost.write_all(b"x").unwrap_err().kind();
            let expected = [ErrorKind::ConnectionAborted, ErrorKind::ConnectionReset];
            assert!(expected.contains(&ended), "{host}: {ended}");
            other.write_all(b"x").unwrap();
        }
    }
}
