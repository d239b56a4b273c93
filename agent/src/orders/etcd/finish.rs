//! Waits until the new member serves a linearizable read and passes its health check.

use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::{health, ownership, unit};
use crate::state::{markers, restored_keys};
use quorate_proto::v1::FinishMember;

pub async fn run(context: &Context, order: &FinishMember) -> Done {
    ownership::require(context)?;
    health::wait_serving(context, &health::client(context)?).await?;
    unit::remove_initial_peers(&context.paths)?;
    markers::update(&context.paths, |it| it.finished.clone_from(&order.digest))?;
    restored_keys::remove(&context.paths)?;
    Ok(Outcome::done())
}
