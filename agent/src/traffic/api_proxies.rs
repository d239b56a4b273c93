//! Closes the connections of this node's HAProxy processes to an API server whose machine is lost, or which stays unready.
//!
//! HAProxy's own checks only keep new connections away, and bring the server back. They need up to 5.2 s to notice a lost machine.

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
/// This outlasts an election or a stalled disk in etcd. A kubelet then still has time to renew its lease through another server.
const UNREADY_GRACE: Duration = Duration::from_secs(10);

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
    let servers = stats::parse(&table)?;
    for row in doubted(&servers) {
        let server = row.server.as_str();
        if !is_overdue(row) && !is_silent(row.address).await {
            continue;
        }
        for command in [
            format!("set server {API}/{server} health down"),
            format!("shutdown sessions server {API}/{server}"),
        ] {
            send_command(paths, instance, &command).await.ok()?;
        }
        tracing::info!(
            server,
            proxy = instance.unit(),
            check = row.detail(),
            "ended the connections to a failed control plane"
        );
        // The table is too old to tell whether another can be spared.
        break;
    }
    Some(())
}

fn is_overdue(server: &Row) -> bool {
    server.downtime().is_some_and(|time| time >= UNREADY_GRACE)
}

async fn is_silent(address: Option<SocketAddr>) -> bool {
    let Some(address) = address else { return false };
    let addresses = [address, SocketAddr::new(address.ip(), SECOND_PORT)];
    probe::knock(&addresses, ATTEMPTS_TO_CONFIRM).await.reach() == Reach::Silent
}

/// The servers that still get or have connections although their checks fail, provided that another is sound.
fn doubted(servers: &[Row]) -> Vec<&Row> {
    let has_other = servers.iter().any(|row| row.is_up() && !row.is_failing());
    let holds_clients = |row: &Row| row.downtime().is_some() && row.connections().0 > 0;
    servers
        .iter()
        .filter(|row| has_other && is_server_name(&row.server))
        .filter(|row| row.is_failing() || holds_clients(row))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unready_server_keeps_its_connections_for_ten_seconds() {
        let table = "# pxname,svname,type,check_status,status,lastchg\napi,a,2,L7STS,DOWN,9\napi,b,2,L7STS,DOWN,10\napi,c,2,L7STS,UP 2/3,10\n";
        let servers = stats::parse(table).unwrap();
        assert_eq!(
            Vec::from_iter(servers.iter().map(is_overdue)),
            [false, true, false]
        );
    }

    #[test]
    fn a_failing_server_is_doubted_only_beside_a_sound_one() {
        for (a, b, is_doubted) in [
            ("UP 2/3,* L4TOUT", "UP,L7OK", true),
            ("UP,L7OK", "UP,L7OK", false),
            ("DOWN,L4TOUT", "UP,L7OK", false),
            ("DOWN,L4TOUT,0,2", "UP,L7OK", true),
            ("DOWN,L7STS,10,0", "UP,L7OK", false),
            ("DOWN,L7STS,10,2", "DOWN,L7STS,10,2", false),
            ("UP,L7OK,10,2", "UP,L7OK", false),
            ("UP 2/3,L4TOUT", "UP 2/3,L4TOUT", false),
            ("UP 2/3,L4TOUT", "DOWN 1/2,L7OK", false),
        ] {
            let table = format!(
                "# pxname,svname,type,addr,status,check_status,lastchg,scur\napi,a,2,[2001:db8::1]:6443,{a}\napi,b,2,192.0.2.2:6443,{b}\n"
            );
            let servers = stats::parse(&table).unwrap();
            let expected = is_doubted.then_some("[2001:db8::1]:6443".parse().ok());
            assert_eq!(
                Vec::from_iter(doubted(&servers).iter().map(|row| row.address)),
                Vec::from_iter(expected),
                "{a} and {b}"
            );
        }
    }
}
