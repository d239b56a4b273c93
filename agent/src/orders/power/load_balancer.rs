//! Stops and starts HAProxy without changing its configuration.

use crate::context::Context;
use crate::haproxy::Instance::Balancer;
use crate::host::service;
use crate::state::markers;
use quorate_proto::v1::Problem;

pub async fn stop(context: &Context) -> Result<(), Problem> {
    if is_managed(context)? {
        context.say("stopping HAProxy");
        service::stop_and_disable(Balancer.unit()).await?;
    }
    Ok(())
}

pub async fn start(context: &Context) -> Result<(), Problem> {
    if is_managed(context)? {
        context.say("starting HAProxy");
        service::bring_up(Balancer.unit()).await?;
    }
    Ok(())
}

/// HAProxy belongs to quorate only if quorate has configured it.
pub fn is_managed(context: &Context) -> Result<bool, Problem> {
    Ok(!markers::load(&context.paths)?.load_balancer.is_empty())
}
