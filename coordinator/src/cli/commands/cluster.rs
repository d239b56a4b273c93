//! `quorate cluster stop`, `quorate cluster start` and `quorate cluster forget`.

use super::Session;
use super::change::Change;
use super::snapshot::SNAPSHOT_TIMEOUT;
use crate::cli::args::{ClusterCommand, DryRunArgs};
use crate::cli::connect::{LONG, call};
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::cli::text::clean;
use quorate_proto::v1::PowerRequest;

pub async fn run(session: &Session<'_>, command: ClusterCommand) -> Outcome<Exit> {
    match command {
        ClusterCommand::Stop(args) => {
            let request = PowerRequest {
                cluster: args.cluster,
                without_snapshot: args.no_snapshot,
                ..PowerRequest::default()
            };
            set(session, request, args.plan).await
        }
        ClusterCommand::Start(args) => {
            let request = PowerRequest {
                cluster: args.cluster,
                on: true,
                ..PowerRequest::default()
            };
            set(session, request, args.plan).await
        }
        ClusterCommand::Forget(args) => {
            let request = PowerRequest {
                forget: args.cluster,
                reset: args.reset,
                ..PowerRequest::default()
            };
            set(session, request, args.plan).await
        }
    }
}

async fn set(session: &Session<'_>, request: PowerRequest, args: DryRunArgs) -> Outcome<Exit> {
    let (context, mut client) = session.open().await?;
    let plan = call(&context, LONG, client.plan_power(request.clone())).await?;
    let mut change = Change::new(session.console, &context, &client, &args.change);
    if let Some(exit) = change.present_plan(&plan, &plan.refusals, args.dry_run())? {
        return Ok(exit);
    }
    if plan.nothing_to_do {
        return Ok(Exit::Ok);
    }
    let name = clean(&plan.cluster);
    if plan.forget {
        let warning = format!("quorate will no longer manage {name}.");
        change.confirm_typed(&warning, &plan.cluster)?;
    } else {
        let verb = if request.on { "Start" } else { "Stop" };
        change.confirm(&format!("{verb} {name}?"))?;
    }
    let request = client.set_power(request);
    let response = change.start(SNAPSHOT_TIMEOUT, request).await?;
    change.follow(response).await
}
