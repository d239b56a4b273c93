//! Tells this node's HAProxy processes that the machine of an API server is lost, which ends the watches that hang on it.
//!
//! HAProxy's own checks need up to 5.2 s, because they must be patient with a busy server. They also bring the server back.

use super::probe::{self, ATTEMPTS_TO_CONFIRM, Reach, SECOND_PORT};
use crate::haproxy::Instance;
use crate::haproxy::config::{API, is_server_name};
use crate::haproxy::socket::send_command;
use crate::haproxy::stats::{self, Row};
use crate::paths::Paths;
use crate::state::markers;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::sleep;

const ROUND: Duration = Duration::from_millis(400);
const ROUND_WITHOUT_PROXY: Duration = Duration::from_secs(5);

/// Runs forever.
pub async fn run(paths: Paths) {
    tokio::join!(
        watch(&paths, Instance::LocalProxy),
        watch(&paths, Instance::Balancer)
    );
}

async fn watch(paths: &Paths, instance: Instance) {
    loop {
        let is_ours =
            markers::load(paths).is_ok_and(|markers| !instance.marker(&markers).is_empty());
        while is_ours && round(paths, instance).await.is_some() {
            sleep(ROUND).await;
        }
        sleep(ROUND_WITHOUT_PROXY).await;
    }
}

/// `None` if the process does not answer or has no API frontend.
async fn round(paths: &Paths, instance: Instance) -> Option<()> {
    // The numbers select all servers.
    let table = send_command(paths, instance, &format!("show stat {API} 4 -1"))
        .await
        .ok()?;
    for (server, address) in doubted(&stats::parse(&table)?) {
        let addresses = [address, SocketAddr::new(address.ip(), SECOND_PORT)];
        if probe::knock(&addresses, ATTEMPTS_TO_CONFIRM).await.reach() != Reach::Silent {
            continue;
        }
        let command = format!("set server {API}/{server} health down");
        send_command(paths, instance, &command).await.ok()?;
        tracing::info!(
            server,
            proxy = instance.unit(),
            "ended the connections to a silent control plane"
        );
        // The table is too old to tell whether another can be spared.
        break;
    }
    Some(())
}

/// The servers that still get connections although their last check failed, provided that another is sound.
fn doubted(servers: &[Row]) -> Vec<(&str, SocketAddr)> {
    let has_other = servers.iter().any(|row| row.is_up() && !row.is_failing());
    servers
        .iter()
        .filter(|row| has_other && row.is_failing() && is_server_name(&row.server))
        .filter_map(|row| Some((row.server.as_str(), row.address?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_server_is_doubted_only_beside_a_sound_one() {
        for (a, b, is_doubted) in [
            ("UP 2/3,* L4TOUT", "UP,L7OK", true),
            ("UP,L7OK", "UP,L7OK", false),
            ("DOWN,L4TOUT", "UP,L7OK", false),
            ("UP 2/3,L4TOUT", "UP 2/3,L4TOUT", false),
            ("UP 2/3,L4TOUT", "DOWN 1/2,L7OK", false),
        ] {
            let table = format!(
                "# pxname,svname,type,addr,status,check_status\napi,a,2,[2001:db8::1]:6443,{a}\napi,b,2,192.0.2.2:6443,{b}\n"
            );
            let expected = is_doubted.then_some(("a", "[2001:db8::1]:6443".parse().unwrap()));
            assert_eq!(
                doubted(&stats::parse(&table).unwrap()),
                Vec::from_iter(expected),
                "{a} and {b}"
            );
        }
    }
}
