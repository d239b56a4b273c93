//! Stops and starts a standalone etcd member. On shutdown, etcd transfers leadership by itself if another member can take it.

use crate::context::Context;
use crate::etcd::standalone::{health, ownership, unit};
use crate::host::service;
use quorate_proto::v1::Problem;
use std::time::{Duration, Instant};

/// A member with running peers responds within seconds. The wait is short, because this member may be the first to start.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(500);

pub async fn stop(context: &Context) -> Result<(), Problem> {
    ownership::require(context)?;
    context.say("stopping etcd");
    service::stop_and_disable(unit::name()).await
}

pub async fn start(context: &Context) -> Result<(), Problem> {
    ownership::require(context)?;
    context.say("starting etcd");
    service::reset_failed(unit::name()).await?;
    unit::start(&context.paths).await?;
    let client = health::client(context)?;
    let since = Instant::now();
    while since.elapsed() < START_TIMEOUT && client.status().await.is_err() {
        if let Some(failure) = unit::failure().await? {
            return Err(failure);
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
