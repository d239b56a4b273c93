//! Calls the health endpoint of the local kubelet.

use crate::net::http::plain_get;
use quorate_proto::v1::{Code, Problem};
use std::time::Duration;

pub const KUBELET_HEALTH_PORT: u16 = 10248;

/// Probes the kubelet's `/healthz` once.
pub async fn kubelet_health(within: Duration) -> Result<(), Problem> {
    let answer = plain_get("127.0.0.1", KUBELET_HEALTH_PORT, "/healthz", within).await?;
    match answer.success() {
        true => Ok(()),
        false => Err(Problem::new(
            Code::KubeletUnhealthy,
            format!("the kubelet's /healthz returned HTTP {}", answer.status),
        )),
    }
}
