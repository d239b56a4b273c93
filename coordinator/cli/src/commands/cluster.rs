//! `quorate cluster`.

pub mod firewall;
mod init;
pub mod restore;

use super::change::Change;
use super::snapshot::SNAPSHOT_TIMEOUT;
use super::{Session, recover, resolve_cluster};
use crate::args::{ClusterCommand, DryRunArgs};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::outside_files;
use quorate_proto::v1::{ExportClusterRequest, PowerRequest};
use quorate_text::{clean, clean_lines};
use std::path::Path;

pub async fn run(session: &Session<'_>, command: ClusterCommand) -> Outcome<Exit> {
    match command {
        ClusterCommand::Init(args) => init::run(session, &args).await,
        ClusterCommand::Restore(args) => restore::run(session, args).await,
        ClusterCommand::Recover(args) => recover::run(session, args).await,
        ClusterCommand::Export(cluster) => export(session, cluster.name()).await,
        ClusterCommand::Firewall(args) => firewall::run(session.streams, &args),
        ClusterCommand::Stop(args) => {
            let request = PowerRequest {
                cluster: args.cluster.name(),
                without_snapshot: args.no_snapshot,
                ..PowerRequest::default()
            };
            set(session, request, args.plan).await
        }
        ClusterCommand::Start(args) => {
            let request = PowerRequest {
                cluster: args.cluster.name(),
                on: true,
                ..PowerRequest::default()
            };
            set(session, request, args.plan).await
        }
        ClusterCommand::Forget(args) => {
            let request = PowerRequest {
                forget: args.cluster.name(),
                reset: args.reset,
                delete_volumes: args.delete_volumes,
                ..PowerRequest::default()
            };
            set(session, request, args.plan).await
        }
    }
}

async fn export(session: &Session<'_>, cluster: Option<String>) -> Outcome<Exit> {
    let api = &session.open().await?;
    let cluster = resolve_cluster(api, cluster).await?;
    let request = ExportClusterRequest { cluster };
    let response = api.call(Client::export_cluster, request).await?;
    let file = outside_files::with_note(&response.file, &response.other_author, Path::new("."));
    // A file must get the exact text, and a terminal no control characters.
    let is_terminal = session.streams.out_style(false).is_terminal();
    let text = match is_terminal {
        true => clean_lines(file.lines()),
        false => file,
    };
    session.streams.print(&text)?;
    Ok(Exit::Ok)
}

async fn set(session: &Session<'_>, request: PowerRequest, args: DryRunArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let plan = api.long(Client::plan_power, request.clone()).await?;
    let mut change = Change::planned(api, &args);
    change.present_plan(&plan, &plan.refusals)?;
    if plan.nothing_to_do {
        return Ok(Exit::Ok);
    }
    let name = clean(&plan.cluster);
    if plan.forget {
        let warning = match (request.reset, request.delete_volumes) {
            (true, true) => format!("This deletes {name} and its volumes."),
            (true, false) => format!("This deletes {name}."),
            (false, _) => format!("quorate will no longer manage {name}."),
        };
        change.confirm_typed(&warning, &plan.cluster)?;
    } else {
        let verb = if request.on { "Start" } else { "Stop" };
        change.confirm(&format!("{verb} {name}?"))?;
    }

    let response = change
        .start(SNAPSHOT_TIMEOUT, Client::set_power, request)
        .await?;
    change.follow(response).await
}
