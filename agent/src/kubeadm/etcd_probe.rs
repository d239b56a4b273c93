//! Probes the etcd static pod of this node through its metrics port.

use crate::etcd::metrics::Metrics;
use crate::paths::Paths;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(2);

/// The member ID of the etcd on this node, or `None` if it does not respond.
pub async fn running_member(paths: &Paths) -> Option<u64> {
    server_id(&Metrics::of(paths).text(TIMEOUT).await.ok()?)
}

/// Parses `etcd_server_id{server_id="8e9e05c52164694d"} 1`.
fn server_id(metrics: &str) -> Option<u64> {
    let line = metrics
        .lines()
        .find(|line| line.starts_with("etcd_server_id{"))?;
    let id = line.split('"').nth(1)?;
    u64::from_str_radix(id, 16).ok()
}

/// Probes etcd's `/health` once. A full database does not count, because the member still votes and serves reads.
pub async fn health(paths: &Paths) -> Result<(), Problem> {
    let answer = Metrics::of(paths)
        .get("/health?exclude=NOSPACE", TIMEOUT)
        .await?;
    match answer.success() {
        true => Ok(()),
        false => Err(Problem::new(Code::EtcdUnhealthy, "etcd is not healthy yet").at("/health")),
    }
}

/// Succeeds if this node's etcd responds, even if it is unhealthy.
pub async fn check_responds(paths: &Paths) -> Result<(), Problem> {
    Metrics::of(paths).text(TIMEOUT).await.map(drop)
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
