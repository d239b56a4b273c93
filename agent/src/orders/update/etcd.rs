//! Updates the packages of a standalone etcd member.

use super::{attempt, node_files};
use crate::context::{Context, Done, Outcome};
use crate::etcd::standalone::{data_folder, health, ownership, quiesce, unit};
use crate::host::service;
use crate::orders::install::packages::installed::Installed;
use crate::orders::install::update::{self as software, Scope};
use crate::orders::membership::before_stop;
use crate::state::rollback::{Part, Rollback};
use quorate_proto::releases::Minor;
use quorate_proto::v1::{Code, Install, Problem, UpdateControlPlane};
use tokio::time::timeout;

const SERVER_PACKAGE: &str = "etcd-server";

pub async fn run(context: &Context, order: &UpdateControlPlane, install: &Install) -> Done {
    ownership::require(context)?;
    require_data(context)?;
    let rollback = Rollback::open(&context.paths, Part::ControlPlane)?;
    attempt::run(
        context,
        rollback,
        async |context, rollback| update(context, order, install, rollback).await,
        async |rollback| undo(context, rollback).await,
    )
    .await?;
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

async fn undo(context: &Context, rollback: &Rollback) -> Result<(), Problem> {
    rollback.restore_files()?;
    let installed = Installed::read().await?;
    let now = installed.version(SERVER_PACKAGE);
    let previous = rollback.record.packages.get(SERVER_PACKAGE);
    if let Some(previous) = previous.filter(|it| Some(it.as_str()) != now) {
        // A newer minor version that serves may have moved the cluster to its version, after which the earlier one refuses to start.
        if Minor::parse(previous) < now.and_then(Minor::parse)
            && matches!(timeout(super::ETCD_START, start(context)).await, Ok(Ok(())))
        {
            context.say("etcd keeps its new version, because it is never downgraded");
            return Ok(());
        }
        stop(context).await?;
    }
    software::restore(context, rollback).await?;
    start(context).await
}

pub async fn restart(context: &Context) -> Result<(), Problem> {
    require_data(context)?;
    stop(context).await?;
    start(context).await
}

fn require_data(context: &Context) -> Result<(), Problem> {
    if !data_folder(&context.paths).join("member").is_dir() {
        return Err(
            Problem::new(Code::EtcdUnhealthy, "etcd cannot be restarted safely")
                .because("its data is missing")
                .next("man quorate-recovery"),
        );
    }
    Ok(())
}

async fn stop(context: &Context) -> Result<(), Problem> {
    before_stop::wait_until_restart_is_safe(context).await?;
    context.say("stopping etcd");
    match service::is_active(unit::name()).await? {
        true => quiesce::stop(context).await,
        false => service::stop(unit::name()).await,
    }
}

async fn start(context: &Context) -> Result<(), Problem> {
    unit::start(&context.paths).await?;
    health::wait_serving(context, &health::client(context)?).await
}
