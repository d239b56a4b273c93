//! `quorate volume restore`: gives claims the data of a backup, and creates those again that were deleted.

use crate::args::RestoreVolumeArgs;
use crate::commands::archives::name_lost_files;
use crate::commands::change::Change;
use crate::commands::resolve_cluster;
use crate::commands::restore_points::{self, Candidate, Opened};
use crate::connect::{Api, Client};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use quorate_planner::history::choice::{self, Choice, Stored};
use quorate_planner::history::{History, Identity, Point};
use quorate_planner::model::Time;
use quorate_proto::v1::{
    Code, ListVolumesRequest, PlanSwitchResponse, Problem, RecreateClaimRequest,
    SwitchVolumesRequest, SwitchedVolume, VolumeLine,
};
use quorate_setup::backup::blocking;
use quorate_setup::backup::import::{self, Gaps, Imported};
use quorate_setup::backup::restore_volumes::{
    Plan, Request, Restorer, ensure_opens, existing_claims, time,
};
use quorate_system::clock;
use quorate_text::clean;
use quorate_text::units::bytes;
use std::collections::BTreeSet;

const AFTER_DAMAGE: &str =
    "choose another restore point with --backup ID: quorate backups list --from LOCATION
or restore the rest, with zeros in place of what is lost: quorate volume restore --partial";

impl Restorer for Api<'_> {
    async fn plan_switch(&self, request: SwitchVolumesRequest) -> Outcome<PlanSwitchResponse> {
        self.long(Client::plan_switch, request).await
    }

    async fn recreate_claim(&self, request: RecreateClaimRequest) -> Outcome<SwitchedVolume> {
        self.long(Client::recreate_claim, request).await
    }
}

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
    ensure_opens(&opened.vault, &chosen).await?;

    let gaps = Gaps::of(args.partial);
    let request = Request {
        site: &site,
        lines: &lines,
        chosen: &chosen,
        node: target.node.as_deref().unwrap_or_default(),
        gaps,
    };
    let plan = Plan::new(api, &request).await?;
    let change = Change::planned(api, &target.plan);
    change.present_plan(&plan.shown, &plan.shown.refusals)?;
    change.confirm_typed("All writes since the backup are lost.", &cluster)?;

    let id = match plan.import(api, &opened.vault).await? {
        Imported::All { id, damage } => {
            name_lost_files(api.streams, &damage, gaps);
            id
        }
        Imported::Refused(damage) => {
            name_lost_files(api.streams, &damage, gaps);
            return Err(import::refusal().next(AFTER_DAMAGE).into());
        }
    };
    let announce = |done: String| api.streams.note(clean(&done));
    plan.recreate(api, &id, announce).await?;
    match plan.switch(&id) {
        // The upload may have taken hours, and is not to be lost to an operation that has begun meanwhile.
        Some(switch) => change.run_when_idle(Client::switch_volumes, switch).await,
        None => Ok(Exit::Ok),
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
    let ensure_opens = |stored: Stored<'_>| vault.ensure_opens_data(stored.data);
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
        let description = format!("the data {whose}, {}, {}", time(data), bytes(data.bytes));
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
