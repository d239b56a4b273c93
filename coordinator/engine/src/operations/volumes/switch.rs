//! Plans and admits the pointing of volumes to an imported backup, a local copy or an empty directory.

use crate::observe::claims::{self, Claims, namespace};
use crate::operations::admission::Admission;
use crate::operations::refusals::not_a_node;
use quorate_planner::backups::bound;
use quorate_planner::health::volumes::{Data, data, has_left};
use quorate_planner::model::{
    ActiveOperation, Claim, Directory, DirectoryState, Inputs, MoveTarget, NodeName, PathContent,
    Place, VolumeMove, VolumeSource, VolumeSwitch,
};
use quorate_proto::v1::switch_volumes_request::To;
use quorate_proto::v1::{
    ApplyResponse, ClaimUser, Code, PlanSwitchResponse, Problem, SwitchVolumesRequest,
    SwitchedVolume,
};
use quorate_proto::volumes::{DirectoryPath, partly_consistent};
use quorate_state::{ClusterRecord, OperationKind};
use quorate_text::names::named;
use quorate_text::units::{duration, rfc3339};
use std::cmp::Reverse;
use std::time::Duration;

/// One claim of the request.
struct Choice<'a> {
    claim: &'a Claim,
    to: MoveTarget,
    /// The local copy that it returns to.
    copy: Option<&'a Directory>,
}

pub async fn plan(
    admission: &Admission<'_>,
    request: &SwitchVolumesRequest,
) -> Result<PlanSwitchResponse, Problem> {
    let record = admission.shared.cluster_entry(&request.cluster)?.value;
    let seen = Claims::awaited(admission.shared, &record, |_| true).await?;
    let mut plan = PlanSwitchResponse {
        cluster: record.name.clone(),
        cluster_id: record.id.clone(),
        ..PlanSwitchResponse::default()
    };
    let id = admission.shared.new_id().to_string();
    match (admission.idle(&request.cluster)).and_then(|_| choose(&seen, &record, request, &id)) {
        Err(refusal) => plan.refusals.push(refusal),
        Ok(choices) => {
            let users = seen.users(&record).unwrap_or_default();
            plan.warnings = warnings(seen.inputs(), users, &choices);
            plan.volumes = choices.iter().map(describe).collect();
        }
    }
    Ok(plan)
}

pub async fn begin(
    admission: &Admission<'_>,
    request: &SwitchVolumesRequest,
) -> Result<ApplyResponse, Problem> {
    let entry = admission.idle(&request.cluster)?;
    let record = &entry.value;
    let id = admission.shared.new_id().to_string();
    // The report that shows an import may still be on its way.
    let lacking = |seen: &Claims| {
        let choices = choose(seen, record, request, &id).ok()?;
        let is_absent = |to: &MoveTarget| matches!(to, MoveTarget::Existing(place) if seen.seen.facts.volumes.directory(place).is_none());
        Some(
            choices
                .iter()
                .find(|it| is_absent(&it.to))?
                .claim
                .name
                .clone(),
        )
    };
    let seen = Claims::awaited(admission.shared, record, |seen| lacking(seen).is_none()).await?;
    if let Some(claim) = lacking(&seen) {
        return Err(refused(&claim, "no node has the imported data").next("run the command again"));
    }
    let planned = |choice: Choice<'_>| VolumeMove {
        claim: choice.claim.uid.clone(),
        from: (choice.claim.place()).filter(|from| {
            choice.claim.source == VolumeSource::Own && Some(from) != choice.to.place()
        }),
        to: choice.to,
    };
    let switch = VolumeSwitch {
        moves: choose(&seen, record, request, &id)?
            .into_iter()
            .map(planned)
            .collect(),
        is_releasing: false,
    };
    let record = record.with(ActiveOperation::VolumeSwitch(switch));
    admission
        .start(OperationKind::VolumeSwitch, record, entry.revision)
        .await
}

fn refused(claim: &str, what: impl Into<String>) -> Problem {
    Problem::new(Code::RefusedVolume, what).at(claim)
}

/// `new_id` names the directories that the operation makes.
fn choose<'a>(
    seen: &'a Claims,
    record: &ClusterRecord,
    request: &SwitchVolumesRequest,
    new_id: &str,
) -> Result<Vec<Choice<'a>>, Problem> {
    let cx = seen.inputs();
    let mut named: Vec<&Claim> = (request.claims.iter())
        .map(|name| claims::find(cx, name))
        .collect::<Result<_, _>>()?;
    named.sort_by_key(|claim| &claim.uid);
    named.dedup();
    let new_place = |claim: &Claim, id: &str| {
        let node = node_for(seen, record, claim, &named, &request.node)?;
        let new = (cx.desired.volumes).directory(claim, Some(id), DirectoryState::Staged, cx.now);
        let mut known = cx.facts.volumes.directories();
        let arrived = known.find(|(_, it)| it.path == new.path);
        Ok::<_, Problem>(new.on(arrived.map_or(&node, |(node, _)| node)))
    };
    let each = |target: &dyn Fn(&Claim) -> Result<MoveTarget, Problem>| {
        let choice = |claim: &&'a Claim| {
            Ok(Choice {
                claim,
                to: target(claim)?,
                copy: None,
            })
        };
        named
            .iter()
            .map(choice)
            .collect::<Result<Vec<_>, Problem>>()
    };
    let choices = match &request.to {
        Some(To::Copy(id)) => copies(cx, &named, id)?,
        Some(To::Imported(id)) => each(&|claim| new_place(claim, id).map(MoveTarget::Existing))?,
        Some(To::Empty(_)) => each(&|claim| {
            ensure_missing(cx, claim)?;
            match request.node.is_empty() && can_start_in_place(cx, claim) {
                true => Ok(MoveTarget::AsItIs),
                false => new_place(claim, new_id).map(MoveTarget::Empty),
            }
        })?,
        None => Vec::new(),
    };
    if choices.is_empty() {
        return Err(
            Problem::new(Code::MissingVolume, "the request names no claim")
                .next("quorate volume list"),
        );
    }
    choices
        .iter()
        .try_for_each(|choice| ensure_stoppable(cx, choice.claim))?;
    Ok(choices)
}

fn ensure_missing(cx: Inputs<'_>, claim: &Claim) -> Result<(), Problem> {
    let is_dead = |node| cx.facts.out_of_service.contains_key(node);
    match data(cx, claim) == Data::Missing || claim.node.as_ref().is_some_and(is_dead) {
        true => Ok(()),
        false => Err(refused(&claim.name, "its data is not known to be missing")
            .next("quorate volume list; to empty a volume that has data, delete its claim")),
    }
}

/// Another provisioner's volume stays where its owner has put it, if a pod can start there.
fn can_start_in_place(cx: Inputs<'_>, claim: &Claim) -> bool {
    let exists = |place: Place| {
        cx.facts
            .volumes
            .path(&place)
            .is_some_and(|it| it.content != PathContent::Absent)
    };
    claim.awaits_restore() && claim.source == VolumeSource::Path && claim.place().is_none_or(exists)
}

/// A pod on a node that is cut off may still run, and would write to data that is then given up.
fn ensure_stoppable(cx: Inputs<'_>, claim: &Claim) -> Result<(), Problem> {
    if [VolumeSource::Elsewhere, VolumeSource::Block].contains(&claim.source) {
        return Err(
            refused(&claim.name, "its volume is no file system on a node's disk")
                .next("restore it with the tools of its storage system"),
        );
    }
    let may_run_unseen = |node: &&NodeName| {
        !claim.awaits_restore()
            && !cx.facts.node(node).connected
            && !has_left(cx, node)
            && !cx.facts.out_of_service.contains_key(*node)
    };
    let Some(node) = claim.node.as_ref().filter(may_run_unseen) else {
        return Ok(());
    };
    let command = match cx.desired.node(node) {
        Some(_) => format!(
            "quorate node remove {node} --dead --lose-volume {}",
            claim.name
        ),
        None => format!("kubectl delete node {node}"),
    };
    let what = format!("{node} cannot be reached, and its pods may still run");
    Err(refused(&claim.name, what).next(format!("if it will not come back: {command}")))
}

/// The claim's own node, or else the worker with the fewest other volumes, so that the replicas of a database stay apart.
pub(super) fn node_for(
    seen: &Claims,
    record: &ClusterRecord,
    claim: &Claim,
    together: &[&Claim],
    wanted: &str,
) -> Result<NodeName, Problem> {
    let cx = seen.inputs();
    let volumes = &seen.seen.facts.volumes;
    let can_take = |node: &NodeName| cx.facts.node(node).connected;
    let mut nodes = cx.desired.workload_nodes().map(|node| &node.name);
    if !wanted.is_empty() {
        let node = nodes
            .find(|node| node.0 == wanted)
            .ok_or_else(|| not_a_node(wanted, &record.name))?;
        let unfit = || {
            refused(&claim.name, format!("the agent on {node} is not connected"))
                .next("quorate node list")
        };
        return can_take(node).then(|| node.clone()).ok_or_else(unfit);
    }
    let users = seen.users(record).unwrap_or_default().iter();
    let of_pod = users
        .filter(|user| user.claim == claim.name)
        .map(|user| NodeName(user.node.clone()));
    let own = claim.node.clone().into_iter().chain(of_pod).find(can_take);
    let load = |node: &&NodeName| {
        let others = bound(cx).filter(|it| it.is_on(node) && !together.contains(it));
        (
            others.count(),
            Reverse(volumes.disks.get(*node).and_then(|disk| disk.room_bytes)),
        )
    };
    let workers = cx
        .desired
        .nodes
        .iter()
        .filter(|node| node.worker)
        .map(|node| &node.name);
    own.or_else(|| {
        workers
            .filter(|node| can_take(node))
            .min_by_key(load)
            .cloned()
    })
    .ok_or_else(|| {
        refused(&claim.name, "no worker can take the volume").next("name a node with --node")
    })
}

fn copy_id(directory: &Directory) -> &str {
    DirectoryPath::parse(&directory.path)
        .and_then(|path| path.id)
        .unwrap_or_default()
}

/// The copies with this ID, or with the newest. Without `named` claims, all that have one.
fn copies<'a>(cx: Inputs<'a>, named: &[&'a Claim], id: &str) -> Result<Vec<Choice<'a>>, Problem> {
    let volumes = &cx.facts.volumes;
    let of_claim = |(node, copy): (&'a NodeName, &'a Directory)| {
        let claim = bound(cx).find(|claim| claim.uid == copy.claim_uid)?;
        let is_wanted =
            copy.state == DirectoryState::Copy && (named.is_empty() || named.contains(&claim));
        is_wanted.then(|| Choice {
            claim,
            to: MoveTarget::Existing(copy.on(node)),
            copy: Some(copy),
        })
    };
    let mut found = Vec::from_iter(volumes.directories().filter_map(of_claim));
    let newest = found
        .iter()
        .filter_map(|choice| choice.copy)
        .map(copy_id)
        .max();
    let id = if id.is_empty() {
        newest.unwrap_or_default()
    } else {
        id
    };
    found.retain(|choice| {
        choice
            .copy
            .is_some_and(|copy| copy_id(copy).eq_ignore_ascii_case(id))
    });
    let has_copy = |claim: &Claim| found.iter().any(|choice| choice.claim == claim);
    let absent = |at: &str| {
        Problem::new(Code::MissingVolume, "there is no such local copy")
            .at(at)
            .next("quorate volume list -o wide")
    };
    if let Some(claim) = named.iter().find(|claim| !has_copy(claim)) {
        return Err(absent(&claim.name));
    }
    let holder = |claim| unseen_holder(cx, claim).or_else(|| unconfirmed_holder(cx, claim, id));
    let unseen = neighbors(cx, &found).find_map(|claim| Some((claim, holder(claim)?)));
    if let Some((claim, node)) = unseen.filter(|_| named.is_empty()) {
        let what = format!(
            "{node} may have its copy and has not reported, so it would keep newer data than the others"
        );
        return Err(refused(&claim.name, what)
            .next("try again when the node is back, or return only the claims that you name: quorate volume revert CLAIM..."));
    }
    match found.is_empty() {
        true => Err(absent(id)),
        false => Ok(found),
    }
}

/// A node that may have a copy of the claim, and whose disk is unknown. A volume that has got other data may have come from any node.
fn unseen_holder<'a>(cx: Inputs<'a>, claim: &'a Claim) -> Option<&'a NodeName> {
    let volumes = &cx.facts.volumes;
    let path = claim.path.as_deref().and_then(DirectoryPath::parse);
    let may_have_moved = path.is_some_and(|path| path.id.is_some());
    let others = cx.desired.workload_nodes().map(|node| &node.name);
    let keeps_copies = |node: &NodeName| {
        let known = cx.facts.node(node);
        known.enrolled || !known.liveness.has_no_object
    };
    let others = others.filter(|node| may_have_moved && keeps_copies(node));
    let mut holders = claim.node.iter().chain(others);
    holders.find(|node| !volumes.disks.contains_key(*node) && !has_left(cx, node))
}

/// A node that has made the claim's copy, and has not reported since whether it has kept it.
fn unconfirmed_holder<'a>(cx: Inputs<'a>, claim: &Claim, id: &str) -> Option<&'a NodeName> {
    let is_unconfirmed = |copy: &Directory| {
        copy.claim_uid == claim.uid
            && copy.state == DirectoryState::Outgoing
            && copy_id(copy).eq_ignore_ascii_case(id)
    };
    let mut directories = cx.facts.volumes.directories();
    let (node, _) = directories.find(|(_, copy)| is_unconfirmed(copy))?;
    Some(node)
}

/// The other claims in the namespaces of the chosen ones.
fn neighbors<'a>(cx: Inputs<'a>, choices: &[Choice<'a>]) -> impl Iterator<Item = &'a Claim> {
    bound(cx).filter(move |claim| {
        choices
            .iter()
            .any(|it| namespace(&it.claim.name) == namespace(&claim.name))
            && choices.iter().all(|it| it.claim != *claim)
    })
}

fn describe(choice: &Choice<'_>) -> SwitchedVolume {
    let node = choice
        .to
        .place()
        .map(|place| &place.node)
        .or(choice.claim.node.as_ref());
    SwitchedVolume {
        claim: choice.claim.name.clone(),
        claim_uid: choice.claim.uid.0.clone(),
        node: node.cloned().unwrap_or_default().0,
        copy: choice.copy.map(copy_id).unwrap_or_default().to_owned(),
    }
}

fn warnings(cx: Inputs<'_>, users: &[ClaimUser], choices: &[Choice<'_>]) -> Vec<String> {
    let names =
        |claims: &mut dyn Iterator<Item = &Claim>| Vec::from_iter(claims.map(|it| it.name.clone()));
    let mut warnings = Vec::new();
    if let Some(since) = choices.iter().filter_map(|it| Some(it.copy?.since)).min() {
        let all = names(&mut choices.iter().map(|it| it.claim)).join(", ");
        let since = rfc3339(i64::try_from(since.0).unwrap_or_default());
        warnings.push(format!(
            "everything that was written to {all} since {since} is lost"
        ));
        let others = names(&mut neighbors(cx, choices));
        warnings.extend(
            (!others.is_empty()).then(|| format!("the data of {} stays as it is", named(&others))),
        );
    }
    let unpaused = choices
        .iter()
        .filter(|it| it.copy.is_some_and(|copy| copy.is_unpaused_copy));
    warnings.extend(unpaused.map(|it| partly_consistent(&it.claim.name)));
    let moving = choices.iter().filter(|it| it.to != MoveTarget::AsItIs);
    warnings.extend(moving.filter_map(|it| super::split_warning(cx, it.claim)));
    let keep = duration(Duration::from_millis(cx.desired.volumes.keep_ms));
    for Choice { claim, to, .. } in choices {
        let name = &claim.name;
        match (claim.source, claim.place().filter(|_| data(cx, claim) == Data::InPlace)) {
            (VolumeSource::Own, Some(Place { node, path })) => {
                warnings.push(format!("the present data of {name} stays for {keep} on {node}, in {path}"));
            }
            (VolumeSource::Own, None) => {}
            _ if *to == MoveTarget::AsItIs => {}
            _ => warnings.push(format!("{name} gets a directory of quorate's, and its former volume is left as it is, for you to delete")),
        }
    }
    let is_running = |user: &&ClaimUser| {
        !user.node.is_empty() && choices.iter().any(|it| it.claim.name == user.claim)
    };
    let restarted = claims::workloads(users.iter().filter(is_running));
    warnings.extend((!restarted.is_empty()).then(|| {
        format!("the pods of {} that use this data are restarted, whatever their disruption budgets say", named(&restarted))
    }));
    warnings
}
