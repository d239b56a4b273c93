//! Stops the load balancer of a node that loses that role. HAProxy stays installed, with its original configuration.

use super::{priority, virtual_ip};
use crate::context::Context;
use crate::haproxy::Instance::Balancer;
use crate::haproxy::history;
use crate::host::{files, service};
use crate::keepalived::hand_over;
use crate::state::markers;
use quorate_proto::v1::Problem;

pub async fn run(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    hand_over::run(context).await;
    virtual_ip::remove(context).await?;
    priority::restore(paths).await?;
    if markers::load(paths)?.load_balancer.is_empty() {
        return Ok(()); // quorate does not manage HAProxy on this node.
    }
    context.say("stopping this node's load balancer");
    service::stop_and_disable(Balancer.unit()).await?;
    history::restore_original(&paths.at(Balancer.config_file()))?;
    files::remove(&paths.at(Balancer.state_file()))?;
    // Clear the markers last, so that an interrupted removal is resumed.
    markers::update(paths, |markers| {
        markers.load_balancer.clear();
        markers.stopped.clear();
    })
}
