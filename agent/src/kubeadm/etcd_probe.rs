//! Probes the etcd static pod of this node through its metrics port on the loopback.

use super::config::Config;
use crate::etcd::metrics::METRICS_PORT;
use crate::net::http::plain_get;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

pub const TIMEOUT: Duration = Duration::from_secs(2);

/// The member ID of the etcd on this node, or `None` if it does not respond.
pub async fn running_member(config: &Config) -> Option<u64> {
    let answer = plain_get(config.loopback(), METRICS_PORT, "/metrics", TIMEOUT)
        .await
        .ok()?;
    server_id(&String::from_utf8_lossy(&answer.body))
}

/// Parses `etcd_server_id{server_id="8e9e05c52164694d"} 1`.
fn server_id(metrics: &str) -> Option<u64> {
    let line = metrics
        .lines()
        .find(|line| line.starts_with("etcd_server_id{"))?;
    let id = line.split('"').nth(1)?;
    u64::from_str_radix(id, 16).ok()
}

/// Probes etcd's `/health` once.
pub async fn health(config: &Config) -> Result<(), Problem> {
    let answer = plain_get(config.loopback(), METRICS_PORT, "/health", TIMEOUT).await?;
    match answer.success() {
        true => Ok(()),
        false => Err(Problem::new(Code::EtcdUnhealthy, "etcd is not healthy yet")
            .at(format!("port {METRICS_PORT}"))),
    }
}

/// Succeeds if this node's etcd responds, even if it is unhealthy.
pub async fn check_responds(config: &Config) -> Result<(), Problem> {
    plain_get(config.loopback(), METRICS_PORT, "/metrics", TIMEOUT)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_member_id_from_the_metrics() {
        let text =
            "# TYPE etcd_server_id gauge\netcd_server_id{server_id=\"8e9e05c52164694d\"} 1\n";
        assert_eq!(server_id(text), Some(0x8e9e_05c5_2164_694d));
        assert_eq!(server_id("etcd_server_version{}"), None);
    }
}
