//! Takes the load balancer of a node that leaves down. HAProxy stays installed, with the configuration that it had before.

use crate::context::Context;
use crate::haproxy::{self, CONFIG_FILE, UNIT, history};
use crate::host::{files, service};
use crate::state::markers;
use quorate_proto::v1::Problem;

pub async fn run(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    if markers::load(paths)?.load_balancer.is_empty() {
        return Ok(()); // whatever runs there is not ours
    }
    context.say("taking this node's load balancer down");
    service::stop_and_disable(UNIT).await?;
    history::restore_original(&paths.at(CONFIG_FILE))?;
    files::remove(&paths.at(haproxy::STATE_FILE))?;
    // Last: what was cut short is gone on with.
    markers::update(paths, |marks| {
        marks.load_balancer.clear();
        marks.stopped.clear();
    })
}
