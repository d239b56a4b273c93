//! `quorate volume`.

mod restore;

use super::change::Change;
use super::{Session, resolve_cluster, restore_points};
use crate::args::{PlacedClaimsArgs, VolumeCommand};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::show;
use crate::render::volumes::StoredBackups;
use quorate_proto::v1::switch_volumes_request::To;
use quorate_proto::v1::{
    BackUpVolumesRequest, GrowVolumeRequest, ListVolumesRequest, Problem, StatusRequest,
    SwitchVolumesRequest,
};
use quorate_state::backups::ShowsProgress;
use quorate_text::clean;
use quorate_text::units::bytes;
use std::convert::Infallible;
use std::time::Duration;

/// The coordinator limits each volume, and a cluster may have many.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3_600);
const NARRATION_INTERVAL: Duration = Duration::from_secs(2);

pub async fn run(session: &Session<'_>, command: VolumeCommand) -> Outcome<Exit> {
    let streams = session.streams;
    match command {
        VolumeCommand::List { cluster, output } => {
            let request = ListVolumesRequest {
                cluster: cluster.cluster.unwrap_or_default(),
            };
            let list = session
                .open()
                .await?
                .long(Client::list_volumes, request)
                .await?;
            show(streams, output.output, &list)?;
            ok_unless(list.unknown)
        }
        VolumeCommand::Grow {
            claim,
            size,
            cluster,
        } => {
            let api = &session.open().await?;
            let cluster = resolve_cluster(api, cluster.cluster).await?;
            let request = GrowVolumeRequest {
                cluster,
                claim,
                size,
            };
            let grown = api.long(Client::grow_volume, request).await?;
            let size = bytes(grown.requested_bytes);
            streams.note(format!("{} now asks for {size}.", clean(&grown.claim)));
            Ok(Exit::Ok)
        }
        VolumeCommand::Backup {
            claims,
            check,
            cluster,
            output,
        } => {
            let api = &session.open().await?;
            let cluster = resolve_cluster(api, cluster.cluster).await?;
            streams.note(format!("Backing up the volumes of {}.", clean(&cluster)));
            let request = BackUpVolumesRequest {
                cluster,
                claims: claims.clone(),
                check,
            };
            let cluster = request.cluster.clone();
            let done = tokio::select! {
                done = api.within(BACKUP_TIMEOUT, Client::back_up_volumes, request) => done?,
                never = narrate(api, cluster) => match never {},
            };
            show(streams, output.output, &done)?;
            let refused = done.left_out.into_iter().filter(|_| !claims.is_empty());
            ok_unless(done.problems.into_iter().chain(refused).collect())
        }
        VolumeCommand::Backups {
            from,
            cluster,
            output,
        } => {
            let cluster = match cluster.cluster {
                Some(name) => name,
                None => resolve_cluster(&session.open().await?, None).await?,
            };
            let (_, catalog) = restore_points::read(streams, &from, Some(cluster)).await?;
            show(streams, output.output, &StoredBackups::of(&catalog.history))
        }
        VolumeCommand::Restore(args) => restore::run(&session.open().await?, args).await,
        VolumeCommand::Revert {
            claims,
            copy,
            cluster,
            plan,
        } => {
            let api = &session.open().await?;
            let request = SwitchVolumesRequest {
                cluster: resolve_cluster(api, cluster.cluster).await?,
                claims,
                node: String::new(),
                to: Some(To::Copy(copy.unwrap_or_default())),
            };
            revert(api, request, Change::planned(api, &plan)).await
        }
        VolumeCommand::Prune(args) => super::prune::run(&session.open().await?, args).await,
        VolumeCommand::AcceptEmpty(args) => {
            let api = &session.open().await?;
            let request = request(api, &args, To::Empty(true)).await?;
            let plan = api.long(Client::plan_switch, request.clone()).await?;
            let change = Change::planned(api, &args.plan);
            change.present_plan(&plan, &plan.refusals)?;
            change.confirm_typed("Their pods start without their data.", &request.cluster)?;
            change.run(Client::switch_volumes, request).await
        }
    }
}

/// Says what the running backup does, whenever that changes.
async fn narrate(api: &Api<'_>, cluster: String) -> Infallible {
    let mut said = String::new();
    loop {
        tokio::time::sleep(NARRATION_INTERVAL).await;
        let request = StatusRequest {
            cluster: cluster.clone(),
            ..StatusRequest::default()
        };
        let status = api.call(Client::status, request).await.unwrap_or_default();
        for backups in status.clusters.into_iter().filter_map(|it| it.backups) {
            if let Some(progress) = backups.progress().filter(|_| backups.activity != said) {
                api.streams.note(format!("  {}", clean(&progress)));
                said = backups.activity;
            }
        }
    }
}

fn ok_unless(problems: Vec<Problem>) -> Outcome<Exit> {
    match problems.is_empty() {
        true => Ok(Exit::Ok),
        false => Err(Failure::all(Exit::Failure, problems)),
    }
}

async fn request(api: &Api<'_>, args: &PlacedClaimsArgs, to: To) -> Outcome<SwitchVolumesRequest> {
    Ok(SwitchVolumesRequest {
        cluster: resolve_cluster(api, args.cluster.cluster.clone()).await?,
        claims: args.claims.clone(),
        node: args.node.clone().unwrap_or_default(),
        to: Some(to),
    })
}

/// Returns volumes to a local copy, once the person has seen what is lost.
pub async fn revert(
    api: &Api<'_>,
    mut request: SwitchVolumesRequest,
    change: Change<'_>,
) -> Outcome<Exit> {
    let plan = api.long(Client::plan_switch, request.clone()).await?;
    change.present_plan(&plan, &plan.refusals)?;
    change.confirm_typed("All writes since the copy are lost.", &request.cluster)?;
    // A newer copy may have been made since the plan.
    request.to = plan
        .volumes
        .first()
        .map(|volume| To::Copy(volume.copy.clone()));
    request.claims = plan
        .volumes
        .into_iter()
        .map(|volume| volume.claim)
        .collect();
    change.run(Client::switch_volumes, request).await
}
