//! `quorate volume`.

use super::archives::{self, VolumeImport};
use super::change::Change;
use super::{Session, explain_version, resolve_cluster};
use crate::args::{DryRunArgs, PlacedClaimsArgs, RestoreVolumeArgs, VolumeCommand};
use crate::connect::{Api, Client, LONG};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::output::show;
use crate::render::volumes::StoredBackups;
use quorate_proto::v1::switch_volumes_request::To;
use quorate_proto::v1::{
    BackUpVolumesRequest, Code, ListVolumesRequest, PlanSwitchResponse, Problem,
    SwitchVolumesRequest, SwitchedVolume,
};
use quorate_setup::backup::blocking;
use quorate_setup::backup::source::Vault;
use quorate_setup::backup::storage::Storage;
use quorate_setup::backup::volumes::{Catalog, Stored};
use quorate_text::clean;
use quorate_text::units::{bytes, rfc3339};
use std::sync::Arc;
use std::time::Duration;

/// The coordinator limits each volume, and a cluster may have many.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3_600);

pub async fn run(session: &Session<'_>, command: VolumeCommand) -> Outcome<Exit> {
    run_command(session, command)
        .await
        .map_err(explain_version("volume"))
}

async fn run_command(session: &Session<'_>, command: VolumeCommand) -> Outcome<Exit> {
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
        VolumeCommand::Backup {
            claims,
            cluster,
            output,
        } => {
            let api = &session.open().await?;
            let cluster = resolve_cluster(api, cluster.cluster).await?;
            streams.note(format!("Backing up the volumes of {}.", clean(&cluster)));
            let request = BackUpVolumesRequest {
                cluster,
                claims: claims.clone(),
            };
            let done = api
                .within(BACKUP_TIMEOUT, Client::back_up_volumes, request)
                .await?;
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
            let location = archives::location(&from)?;
            let catalog =
                blocking(move || Catalog::read(&Storage::open(&location)?, &cluster, None)).await?;
            archives::warn_of_unreadable(streams, &catalog.unreadable);
            let mut backups = Vec::from_iter(catalog.stored().map(|it| it.backup.clone()));
            backups.reverse();
            show(streams, output.output, &StoredBackups { backups })
        }
        VolumeCommand::Restore(args) => restore(&session.open().await?, args).await,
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
            revert(api, request, &plan).await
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
    args: &DryRunArgs,
) -> Outcome<Exit> {
    let plan = api.long(Client::plan_switch, request.clone()).await?;
    let change = Change::planned(api, args);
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

async fn restore(api: &Api<'_>, args: RestoreVolumeArgs) -> Outcome<Exit> {
    let id = ulid::Ulid::generate().to_string();
    let request = request(api, &args.target, To::Imported(id.clone())).await?;
    let location = archives::location(&args.from)?;
    let identity = args.identity;
    let cluster = request.cluster.clone();
    let (vault, catalog) = blocking(move || {
        let vault = Vault::open(&location, &identity)?;
        let catalog = Catalog::read(&vault.storage, &cluster, None)?;
        Ok((Arc::new(vault), catalog))
    })
    .await?;
    archives::warn_of_unreadable(api.streams, &catalog.unreadable);

    let mut plan = api.long(Client::plan_switch, request.clone()).await?;
    let chosen: Vec<Stored<'_>> = (plan.volumes.iter())
        .map(|volume| choose(&catalog, &plan.cluster_id, volume, args.backup.as_deref()))
        .collect::<Result<_, _>>()?;
    plan.warnings.splice(..0, warnings(&plan, &chosen));
    let mut change = Change::planned(api, &args.target.plan);
    change.present_plan(&plan, &plan.refusals)?;
    change.confirm_typed("All writes since the backup are lost.", &request.cluster)?;

    for (volume, stored) in plan.volumes.iter().zip(chosen) {
        let import = VolumeImport {
            node: &volume.node,
            cluster_id: &plan.cluster_id,
            claim_uid: &volume.claim_uid,
            id: &id,
            restored_into: None,
        };
        archives::send_volume(api, &vault, stored, import).await?;
    }
    // The upload may have taken hours, and is not to be lost to an operation that has begun meanwhile.
    loop {
        match change
            .start(LONG, Client::switch_volumes, request.clone())
            .await
        {
            Err(failure) if change.wait_if_busy(&failure.problems).await? => {}
            response => return change.follow(response?).await,
        }
    }
}

/// A claim that was created again has another UID, so it is found by its name. That of an earlier cluster must be asked for by its ID.
fn choose<'a>(
    catalog: &'a Catalog,
    cluster_id: &str,
    volume: &SwitchedVolume,
    id: Option<&str>,
) -> Result<Stored<'a>, Problem> {
    let is_wanted = |it: &Stored<'_>| match id {
        Some(id) => it.entry.id.eq_ignore_ascii_case(id),
        None => it.entry.cluster_id == cluster_id,
    };
    let of_claim = catalog
        .stored()
        .filter(|it| it.backup.claim == volume.claim);
    of_claim.filter(is_wanted).last().ok_or_else(|| {
        Problem::new(
            Code::MissingBackup,
            "the location has no such backup of the claim",
        )
        .at(&volume.claim)
        .next("quorate volume backups --from LOCATION")
    })
}

fn warnings(plan: &PlanSwitchResponse, chosen: &[Stored<'_>]) -> Vec<String> {
    let mut warnings = Vec::new();
    for Stored { entry, backup, .. } in chosen {
        let claim = &backup.claim;
        let size = bytes(backup.bytes);
        let time = rfc3339(backup.taken_unix_ms);
        warnings.push(format!(
            "{claim} returns to its state at {time} (backup {}, {size})",
            entry.id
        ));
        warnings.extend(crate::render::volumes::partly_consistent(backup));
        let others = entry.volumes.values().map(|other| &other.claim);
        let apart =
            others.filter(|other| plan.volumes.iter().all(|volume| volume.claim != **other));
        warnings.extend(apart.map(|other| {
            format!("a pod uses {claim} together with {other}, which keeps its newer data")
        }));
    }
    warnings
}
