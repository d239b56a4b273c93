//! Probes the etcd static pod of this node through its metrics port on the loopback.

use super::config::Config;
use crate::etcd::metrics::METRICS_PORT;
use crate::net::http::plain_get;
use quorate_proto::v1::Problem;
use std::time::Duration;

pub const ANSWER: Duration = Duration::from_secs(2);

/// The id of the etcd that answers on this host, or nothing if none does.
pub async fn running_member(config: &Config) -> Option<u64> {
    let answer = plain_get(config.loopback(), METRICS_PORT, "/metrics", ANSWER)
        .await
        .ok()?;
    server_id(&String::from_utf8_lossy(&answer.body))
}

/// From `etcd_server_id{server_id="8e9e05c52164694d"} 1`.
fn server_id(metrics: &str) -> Option<u64> {
    let line = metrics
        .lines()
        .find(|line| line.starts_with("etcd_server_id{"))?;
    let id = line.split('"').nth(1)?;
    u64::from_str_radix(id, 16).ok()
}

/// One question to the health endpoint of this node's etcd.
pub async fn health(config: &Config) -> Result<(), Problem> {
    let answer = plain_get(config.loopback(), METRICS_PORT, "/health", ANSWER).await?;
    match answer.success() {
        true => Ok(()),
        false => Err(Problem::new("etcd-unhealthy", "etcd is not healthy yet")
            .at(format!("port {METRICS_PORT}"))),
    }
}

/// Whether the etcd of this node runs, healthy or not.
pub async fn answers(config: &Config) -> Result<(), Problem> {
    plain_get(config.loopback(), METRICS_PORT, "/metrics", ANSWER)
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_id_among_the_metrics() {
        let text =
            "# TYPE etcd_server_id gauge\netcd_server_id{server_id=\"8e9e05c52164694d\"} 1\n";
        assert_eq!(server_id(text), Some(0x8e9e_05c5_2164_694d));
        assert_eq!(server_id("etcd_server_version{}"), None);
    }
}
