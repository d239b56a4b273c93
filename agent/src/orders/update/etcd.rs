//! Updates the packages of a standalone etcd member.

use super::{attempt, node_files};
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::{data_folder, health, ownership, quiesce, unit};
use crate::host::service;
use crate::orders::install::update::{self as software, Scope};
use crate::state::rollback::{Part, Rollback};
use quorate_proto::v1::{Install, Problem, UpdateControlPlane};

const SERVER_PACKAGE: &str = "etcd-server";

pub async fn run(context: &Context, order: &UpdateControlPlane, install: &Install) -> Done {
    ownership::require(context)?;
    if !data_folder(&context.paths).join("member").is_dir() {
        return Err(
            Problem::new("etcd-unhealthy", "etcd cannot be restarted safely")
                .because("its data is missing")
                .next("man quorate-recovery"),
        );
    }
    let mut rollback = Rollback::open(&context.paths, Part::ControlPlane)?;
    let limited = attempt::context(context);
    let updated = Box::pin(update(&limited, order, install, &mut rollback)).await;
    if let Err(problem) = updated {
        context.say(format!("rolling back: {problem}"));
        let undone = Box::pin(undo(context, &rollback)).await;
        return Err(attempt::failure(context, rollback, problem, undone));
    }
    rollback.discard()?;
    node_files::record(context, order.files.as_ref())?;
    // No other order follows on such a node.
    crate::orders::install::finish(context, install)?;
    Ok(Outcome::done())
}

async fn update(
    context: &Context,
    order: &UpdateControlPlane,
    install: &Install,
    rollback: &mut Rollback,
) -> Result<(), Problem> {
    node_files::update(context, order.files.as_ref(), rollback)?;
    software::keep(context, install, Scope::All, rollback).await?;
    // The package's own restart would fail the requests in flight.
    if rollback.record.packages.contains_key(SERVER_PACKAGE) {
        stop(context).await?;
    }
    software::install(context, install, Scope::All, rollback).await?;
    start(context).await
}

/// etcd itself refuses to start with an older minor version once the cluster has moved to the newer one.
async fn undo(context: &Context, rollback: &Rollback) -> Result<(), Problem> {
    rollback.restore_files()?;
    if rollback.record.packages.contains_key(SERVER_PACKAGE) {
        stop(context).await?;
    }
    software::restore(context, rollback).await?;
    start(context).await
}

async fn stop(context: &Context) -> Result<(), Problem> {
    context.say("stopping etcd");
    match service::active_state(unit::NAME).await? == "active" {
        true => quiesce::stop(context).await,
        false => service::stop(unit::NAME).await,
    }
}

async fn start(context: &Context) -> Result<(), Problem> {
    unit::start(&context.paths).await?;
    health::wait_serving(context, &health::client(context)?).await
}
