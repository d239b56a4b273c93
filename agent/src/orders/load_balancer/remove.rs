//! Takes the load balancer of a node that leaves down. HAProxy stays installed, with the configuration that it had before.

use super::render::FILE;
use super::{UNIT, backups, health};
use crate::context::Context;
use crate::host::{files, service};
use crate::marks;
use quorate_proto::v1::Problem;

pub async fn run(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    if marks::load(paths)?.load_balancer.is_empty() {
        return Ok(()); // whatever runs there is not ours
    }
    context.say("taking this node's load balancer down");
    service::stop(UNIT).await?;
    if service::property(UNIT, "LoadState").await? == "loaded" {
        service::disable(UNIT).await?;
    }
    backups::restore_original(&paths.at(FILE))?;
    files::remove(&paths.at(health::FILE))?;
    // Last: what was cut short is gone on with.
    marks::update(paths, |marks| {
        marks.load_balancer.clear();
        marks.stopped.clear();
    })
}
