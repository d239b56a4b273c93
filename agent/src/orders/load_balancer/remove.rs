//! Stops the load balancer of a node that is being removed. HAProxy stays installed, with its original configuration.

use crate::context::Context;
use crate::haproxy::{self, CONFIG_FILE, UNIT, history};
use crate::host::{files, service};
use crate::state::markers;
use quorate_proto::v1::Problem;

pub async fn run(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    if markers::load(paths)?.load_balancer.is_empty() {
        return Ok(()); // quorate does not manage HAProxy on this node.
    }
    context.say("stopping this node's load balancer");
    service::stop_and_disable(UNIT).await?;
    history::restore_original(&paths.at(CONFIG_FILE))?;
    files::remove(&paths.at(haproxy::STATE_FILE))?;
    // Clear the markers last, so that an interrupted removal is resumed.
    markers::update(paths, |markers| {
        markers.load_balancer.clear();
        markers.stopped.clear();
    })
}
