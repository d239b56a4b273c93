//! Announces the virtual IP again and again, for the clients that have missed a move or have followed another holder during a partition.
//!
//! keepalived would do this whatever its priority. But a load balancer that is cut off holds the address too, and must not draw the clients
//! to itself, during the partition or just as it ends. The loop runs in `quorate-fence.service`.

use super::api_proxies;
use crate::haproxy::Instance;
use crate::haproxy::stats::Row;
use crate::keepalived;
use crate::net::neighbors;
use crate::paths::Paths;
use std::time::Duration;
use tokio::task::spawn_blocking;

const INTERVAL: Duration = Duration::from_secs(10);

/// Runs forever.
pub async fn run(paths: Paths) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(address) = keepalived::address(&paths) else {
            continue;
        };
        let servers = api_proxies::servers(&paths, Instance::Balancer).await;
        if servers.is_some_and(|servers| may_announce(&servers))
            // The kernel may take seconds to list the interfaces, which must not delay fencing.
            && let Ok(Err(error)) = spawn_blocking(move || neighbors::announce(address)).await
        {
            tracing::warn!(%address, %error, "cannot announce the virtual IP");
        }
    }
}

/// The other frontends still serve while the API is down everywhere.
fn may_announce(servers: &[Row]) -> bool {
    let answering = servers.iter().filter(|row| row.has_answered()).count();
    servers.iter().any(api_proxies::is_sound) || 2 * answering > servers.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::haproxy::stats;

    #[test]
    fn a_load_balancer_that_is_cut_off_stays_silent() {
        for (rows, expected) in [
            ("api,a,2,DOWN,L4TOUT\napi,b,2,UP,L7OK\n", true),
            ("api,a,2,DOWN,L4TOUT\napi,b,2,UP 2/3,L7STS\n", false),
            (
                "api,a,2,DOWN,L7STS\napi,b,2,DOWN,L4CON,Connection refused\n",
                true,
            ),
            (
                "api,a,2,DOWN,L7STS\napi,b,2,DOWN,L4CON,No route to host\n",
                false,
            ),
        ] {
            let table = format!("# pxname,svname,type,status,check_status,last_chk\n{rows}");
            assert_eq!(may_announce(&stats::parse(&table).unwrap()), expected);
        }
    }
}
