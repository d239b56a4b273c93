//! `quorate volume restore`: gives claims the data of a backup, and creates those again that were deleted.

use crate::args::RestoreVolumeArgs;
use crate::commands::archives::{self, VolumeImport};
use crate::commands::change::Change;
use crate::commands::resolve_cluster;
use crate::commands::restore_points::{self, Candidate, Opened};
use crate::connect::{Api, Client, LONG};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::render::volumes::partly_consistent;
use quorate_planner::history::choice::{self, Choice, Stored};
use quorate_planner::history::{History, Identity, Point, PointClaim};
use quorate_planner::model::Time;
use quorate_proto::v1::switch_volumes_request::To;
use quorate_proto::v1::{
    Claim, Code, ListVolumesRequest, PlanSwitchResponse, Problem, RecreateClaimRequest,
    SwitchVolumesRequest, VolumeLine, VolumeState,
};
use quorate_setup::backup::blocking;
use quorate_state::backups::unix_ms;
use quorate_system::clock;
use quorate_text::clean;
use quorate_text::units::{bytes, rfc3339};
use std::collections::BTreeSet;

pub async fn run(api: &Api<'_>, args: RestoreVolumeArgs) -> Outcome<Exit> {
    let target = &args.target;
    let cluster = resolve_cluster(api, target.cluster.cluster.clone()).await?;
    let site = restore_points::identity(api, &cluster).await?;
    let opened = restore_points::open(
        api.streams,
        &args.from,
        &args.identity,
        Some(cluster.clone()),
    )
    .await?;
    let lines = volumes(api, &cluster).await?;
    let existing = existing_claims(&lines);
    let mut chosen = Vec::new();
    for name in full_names(&target.claims, &existing, &opened.history)? {
        chosen.push(choose(api, &opened, &site, &name, &args).await?);
    }
    let (live, deleted): (Vec<Stored<'_>>, Vec<_>) =
        (chosen.iter().copied()).partition(|it| existing.contains(&it.claim.name));

    let id = ulid::Ulid::generate().to_string();
    let node = target.node.clone().unwrap_or_default();
    let switch = SwitchVolumesRequest {
        cluster: cluster.clone(),
        claims: live.iter().map(|it| it.claim.name.clone()).collect(),
        node: node.clone(),
        to: Some(To::Imported(id.clone())),
    };
    let recreation = |stored: &Stored<'_>, dry_run| RecreateClaimRequest {
        cluster: cluster.clone(),
        claim: Some(as_it_was(stored)),
        node: node.clone(),
        imported: id.clone(),
        dry_run,
    };
    let mut plan = match live.is_empty() {
        true => PlanSwitchResponse {
            cluster: cluster.clone(),
            cluster_id: site.cluster_id.clone(),
            ..PlanSwitchResponse::default()
        },
        false => api.long(Client::plan_switch, switch.clone()).await?,
    };
    for stored in &deleted {
        let placed = api.long(Client::recreate_claim, recreation(stored, true));
        plan.volumes.push(placed.await?);
        let name = &stored.claim.name;
        (plan.warnings).push(format!("{name} was deleted, and is created again"));
    }
    plan.warnings.splice(..0, warnings(&chosen));
    (plan.warnings).extend(chosen.iter().filter_map(|it| kept_on_node(&lines, it)));
    let mut change = Change::planned(api, &target.plan);
    change.present_plan(&plan, &plan.refusals)?;
    change.confirm_typed("All writes since the backup are lost.", &cluster)?;

    for stored in &chosen {
        for volume in plan
            .volumes
            .iter()
            .filter(|it| it.claim == stored.claim.name)
        {
            let import = VolumeImport {
                node: &volume.node,
                cluster_id: &plan.cluster_id,
                claim_uid: &volume.claim_uid,
                id: &id,
                restored_into: None,
            };
            archives::send_volume(api, &opened.vault, *stored, import).await?;
        }
    }
    for stored in &deleted {
        let volume = (api.long(Client::recreate_claim, recreation(stored, false))).await?;
        let done = format!(
            "{} is back with its data, on {}.",
            volume.claim, volume.node
        );
        api.streams.note(clean(&done));
    }
    if live.is_empty() {
        return Ok(Exit::Ok);
    }
    // The upload may have taken hours, and is not to be lost to an operation that has begun meanwhile.
    loop {
        match change
            .start(LONG, Client::switch_volumes, switch.clone())
            .await
        {
            Err(failure) if change.wait_if_busy(&failure.problems).await? => {}
            response => return change.follow(response?).await,
        }
    }
}

async fn volumes(api: &Api<'_>, cluster: &str) -> Outcome<Vec<VolumeLine>> {
    let request = ListVolumesRequest {
        cluster: cluster.to_owned(),
    };
    let list = api.long(Client::list_volumes, request).await?;
    match list.unknown.is_empty() {
        true => Ok(list.volumes),
        false => Err(Failure::all(Exit::Failure, list.unknown)),
    }
}

fn existing_claims(lines: &[VolumeLine]) -> BTreeSet<String> {
    let gone = [
        VolumeState::Deleted,
        VolumeState::Retained,
        VolumeState::Unclaimed,
    ];
    let exists = |line: &&VolumeLine| line.state().is_some_and(|state| !gone.contains(&state));
    lines
        .iter()
        .filter(exists)
        .map(|it| it.claim.clone())
        .collect()
}

/// The data of a deleted claim that its node still has is newer than any backup.
fn kept_on_node(lines: &[VolumeLine], stored: &Stored<'_>) -> Option<String> {
    let is_kept = |line: &&VolumeLine| {
        line.state() == Some(VolumeState::Deleted) && stored.data.path.as_ref() == Some(&line.path)
    };
    let VolumeLine {
        claim, node, path, ..
    } = lines.iter().find(is_kept)?;
    Some(format!(
        "{node} still has the data of {claim} as it was at its deletion, in {path}; to use that instead, see: man quorate-volumes"
    ))
}

/// A name without a namespace must fit only one claim, whether that exists or has only backups.
fn full_names(
    given: &[String],
    existing: &BTreeSet<String>,
    history: &History,
) -> Result<BTreeSet<String>, Problem> {
    let backed_up = history.points().iter().flat_map(Point::data);
    let known = BTreeSet::from_iter(backed_up.map(|(claim, _)| &claim.name).chain(existing));
    let full_name = |name: &String| restore_points::full_name(name, &known);
    given.iter().map(full_name).collect()
}

async fn choose<'a>(
    api: &Api<'_>,
    opened: &'a Opened,
    site: &Identity,
    name: &str,
    args: &RestoreVolumeArgs,
) -> Outcome<Stored<'a>> {
    let missing = || {
        let what = "the location has no such backup of the claim";
        (Problem::new(Code::MissingBackup, what).at(name))
            .next("quorate volume backups --from LOCATION")
    };
    let id = match &args.backup {
        Some(id) => id.clone(),
        None => {
            let (reading, site, claim) = (opened.clone(), site.clone(), name.to_owned());
            let (what, mut options) = blocking(move || candidates(&reading, &site, &claim)).await?;
            let is_unattended = args.target.plan.change.yes;
            let chosen = match what {
                Some(what) => restore_points::ask(api.streams, &what, &options, is_unattended)?,
                None if options.is_empty() => return Err(missing().into()),
                None => 0,
            };
            options.swap_remove(chosen).id
        }
    };
    Ok(choice::of_claim_by_id(&opened.history, name, &id).ok_or_else(missing)?)
}

/// Also returns why the person has to choose, if they have to. It blocks.
fn candidates(
    Opened { vault, history }: &Opened,
    site: &Identity,
    name: &str,
) -> Result<(Option<String>, Vec<Candidate>), Problem> {
    let now = Time(clock::unix_ms().unsigned_abs());
    let ensure_opens = |stored: Stored<'_>| vault.ensure_opens(&stored.data.archive);
    let describe = |stored: Stored<'_>, is_latest: bool| {
        let Stored { point, data, .. } = stored;
        let whose = match (point.cluster_id == site.cluster_id, is_latest) {
            (false, _) => format!("of another cluster at {}", point.site.endpoint),
            (true, true) => "of the latest claim of that name".to_owned(),
            (true, false) => "from before the claim was deleted".to_owned(),
        };
        // A point's ID serves all claims of a command, but a point of version 0.5.0 can have two of one name.
        let by_point = choice::of_claim_by_id(history, name, &point.id);
        let id = match by_point.is_some_and(|it| it.data == data) {
            true => point.id.clone(),
            false => data.id.clone(),
        };
        let description = format!("the data {whose}, {}, {}", time(stored), bytes(data.bytes));
        Candidate { id, description }
    };
    let opens = |stored: Stored<'_>| ensure_opens(stored).is_ok();
    Ok(match choice::of_claim(history, site, name, now, opens) {
        Choice::None => (None, Vec::new()),
        Choice::Locked(stored) | Choice::One(stored) => {
            ensure_opens(stored).map(|()| (None, vec![describe(stored, true)]))?
        }
        Choice::Ask(all) => {
            let what = format!("the location has backups of an earlier claim named {name}");
            let latest = all
                .iter()
                .rfind(|it| it.point.cluster_id == site.cluster_id);
            let is_latest =
                |it: &Stored<'_>| latest.is_some_and(|last| last.claim.uid == it.claim.uid);
            let options = all.iter().map(|it| describe(*it, is_latest(it)));
            (Some(what), options.collect())
        }
    })
}

fn time(stored: Stored<'_>) -> String {
    rfc3339(unix_ms(Some(stored.data.taken.wall)))
}

fn as_it_was(Stored { claim, data, .. }: &Stored<'_>) -> Claim {
    Claim {
        name: claim.name.clone(),
        uid: claim.uid.0.clone(),
        storage_class: claim.storage_class.clone(),
        requested_bytes: claim.requested_bytes,
        definition: claim.definition.clone(),
        node: data.node.clone(),
        ..Claim::default()
    }
}

fn warnings(chosen: &[Stored<'_>]) -> Vec<String> {
    let mut warnings = Vec::new();
    for stored @ Stored { point, claim, data } in chosen {
        let name = &claim.name;
        let (time, size) = (time(*stored), bytes(data.bytes));
        warnings.push(format!(
            "{name} returns to its state at {time} (backup {}, {size})",
            data.id
        ));
        warnings.extend(partly_consistent(*stored));
        let is_left = |other: &&PointClaim| chosen.iter().all(|it| it.claim.name != other.name);
        let together = point.data().filter(|(_, other)| other.id == data.id);
        warnings.extend(
            together
                .map(|(other, _)| other)
                .filter(is_left)
                .map(|other| {
                    let other = &other.name;
                    format!("a pod uses {name} together with {other}, which keeps its newer data")
                }),
        );
    }
    warnings
}
