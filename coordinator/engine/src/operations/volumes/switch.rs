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

impl Choice<'_> {
    /// Whether no node has reported the directory that the claim is to get.
    fn lacks_data(&self, cx: Inputs<'_>) -> bool {
        matches!(&self.to, MoveTarget::Existing(place) if cx.facts.volumes.directory(place).is_none())
    }

    fn into_move(self) -> VolumeMove {
        let Choice { claim, to, .. } = self;
        let is_left = |from: &Place| claim.source == VolumeSource::Own && Some(from) != to.place();
        VolumeMove {
            claim: claim.uid.clone(),
            from: claim.place().filter(is_left),
            to,
        }
    }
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
    let idle = admission.idle(&request.cluster);
    match idle.and_then(|_| choose(&seen, &record, request, &id)) {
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
    // This waits for the data, because the report that shows an import may still be on its way.
    let has_data = |seen: &Claims| {
        let choices = choose(seen, record, request, &id).unwrap_or_default();
        !choices.iter().any(|it| it.lacks_data(seen.inputs()))
    };
    let seen = Claims::awaited(admission.shared, record, has_data).await?;
    let choices = choose(&seen, record, request, &id)?;
    if let Some(Choice { claim, .. }) = choices.iter().find(|it| it.lacks_data(seen.inputs())) {
        let problem = refused(&claim.name, "no node has the imported data");
        return Err(problem.next("run the command again"));
    }
    let switch = VolumeSwitch {
        moves: choices.into_iter().map(Choice::into_move).collect(),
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

/// Chooses the data for each claim of the request. `new_id` names the directories that the operation makes.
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
    // A directory that a node already has stays on that node.
    let place = |claim: &Claim, id: &str| -> Result<Place, Problem> {
        let node = node_for(seen, record, claim, &named, &request.node)?;
        let new = (cx.desired.volumes).directory(claim, Some(id), DirectoryState::Staged, cx.now);
        let mut known = cx.facts.volumes.directories();
        let arrived = known.find(|(_, it)| it.path == new.path);
        Ok(new.on(arrived.map_or(&node, |(node, _)| node)))
    };
    let mut choices = Vec::new();
    let copy = None;
    match &request.to {
        Some(To::Copy(id)) => choices = copies(cx, &named, id)?,
        Some(To::Imported(id)) => {
            for &claim in &named {
                let to = MoveTarget::Existing(place(claim, id)?);
                choices.push(Choice { claim, to, copy });
            }
        }
        Some(To::Empty(_)) => {
            for &claim in &named {
                ensure_missing(cx, claim)?;
                let to = match request.node.is_empty() && can_start_in_place(cx, claim) {
                    true => MoveTarget::AsItIs,
                    false => MoveTarget::Empty(place(claim, new_id)?),
                };
                choices.push(Choice { claim, to, copy });
            }
        }
        None => {}
    }
    if choices.is_empty() {
        return Err(
            Problem::new(Code::MissingVolume, "the request names no claim")
                .next("quorate volume list"),
        );
    }
    for choice in &choices {
        ensure_stoppable(cx, choice.claim)?;
    }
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

/// Refuses a claim on a node that is cut off, because a pod may still run there and write to data that is then given up.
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

/// The `wanted` node, or else the claim's own or that of its pod. Failing those, it is the worker with the fewest volumes other than
/// `together`, so that the replicas of a database stay apart.
pub(super) fn node_for(
    seen: &Claims,
    record: &ClusterRecord,
    claim: &Claim,
    together: &[&Claim],
    wanted: &str,
) -> Result<NodeName, Problem> {
    let cx = seen.inputs();
    let can_take = |node: &NodeName| cx.facts.node(node).connected;
    if !wanted.is_empty() {
        let node = NodeName(wanted.to_owned());
        if !cx.desired.workload_nodes().any(|it| it.name == node) {
            return Err(not_a_node(wanted, &record.name));
        }
        if !can_take(&node) {
            let what = format!("the agent on {node} is not connected");
            return Err(refused(&claim.name, what).next("quorate node list"));
        }
        return Ok(node);
    }
    let users = seen.users(record).unwrap_or_default().iter();
    let of_pods = users
        .filter(|user| user.claim == claim.name)
        .map(|user| NodeName(user.node.clone()));
    if let Some(own) = claim.node.clone().into_iter().chain(of_pods).find(can_take) {
        return Ok(own);
    }
    let load = |node: &NodeName| {
        let others = bound(cx).filter(|it| it.is_on(node) && !together.contains(it));
        let disk = cx.facts.volumes.disks.get(node);
        (others.count(), Reverse(disk.and_then(|it| it.room_bytes)))
    };
    let workers = cx.desired.nodes.iter().filter(|node| node.worker);
    let candidates = workers.map(|node| node.name.clone()).filter(can_take);
    candidates.min_by_key(load).ok_or_else(|| {
        refused(&claim.name, "no worker can take the volume").next("name a node with --node")
    })
}

fn copy_id(directory: &Directory) -> &str {
    DirectoryPath::parse(&directory.path)
        .and_then(|path| path.id)
        .unwrap_or_default()
}

/// Chooses the local copies with this ID, or with the newest if it is empty. Without `named` claims, it takes all that have one.
fn copies<'a>(cx: Inputs<'a>, named: &[&'a Claim], id: &str) -> Result<Vec<Choice<'a>>, Problem> {
    let mut found = Vec::new();
    for (node, copy) in cx.facts.volumes.directories() {
        if copy.state == DirectoryState::Copy
            && let Some(claim) = bound(cx).find(|claim| claim.uid == copy.claim_uid)
            && (named.is_empty() || named.contains(&claim))
        {
            let (to, copy) = (MoveTarget::Existing(copy.on(node)), Some(copy));
            found.push(Choice { claim, to, copy });
        }
    }
    let id_of = |choice: &Choice<'a>| choice.copy.map_or("", copy_id);
    let id = match id {
        "" => found.iter().map(id_of).max().unwrap_or_default(),
        given => given,
    };
    found.retain(|choice| id_of(choice).eq_ignore_ascii_case(id));
    let absent = |at: &str| {
        Problem::new(Code::MissingVolume, "there is no such local copy")
            .at(at)
            .next("quorate volume list -o wide")
    };
    let has_copy = |claim: &Claim| found.iter().any(|choice| choice.claim == claim);
    if let Some(claim) = named.iter().find(|claim| !has_copy(claim)) {
        return Err(absent(&claim.name));
    }
    if found.is_empty() {
        return Err(absent(id));
    }
    if named.is_empty() {
        neighbors(cx, &found).try_for_each(|claim| ensure_no_copy(cx, claim, id))?;
    }
    Ok(found)
}

/// Refuses to leave out a claim that may have a copy with this ID on a node that has not reported it.
fn ensure_no_copy(cx: Inputs<'_>, claim: &Claim, id: &str) -> Result<(), Problem> {
    let Some(node) = unseen_holder(cx, claim).or_else(|| unconfirmed_holder(cx, claim, id)) else {
        return Ok(());
    };
    let what = format!(
        "{node} may have its copy and has not reported, so it would keep newer data than the others"
    );
    Err(refused(&claim.name, what)
        .next("try again when the node is back, or return only the claims that you name: quorate volume revert CLAIM..."))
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
    let new_node = choice.to.place().map(|place| &place.node);
    let node = new_node.or(choice.claim.node.as_ref());
    SwitchedVolume {
        claim: choice.claim.name.clone(),
        claim_uid: choice.claim.uid.0.clone(),
        node: node.cloned().unwrap_or_default().0,
        copy: choice.copy.map_or("", copy_id).to_owned(),
    }
}

fn warnings(cx: Inputs<'_>, users: &[ClaimUser], choices: &[Choice<'_>]) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(since) = choices.iter().filter_map(|it| Some(it.copy?.since)).min() {
        let all = Vec::from_iter(choices.iter().map(|it| it.claim.name.as_str())).join(", ");
        let since = rfc3339(i64::try_from(since.0).unwrap_or_default());
        warnings.push(format!(
            "everything that was written to {all} since {since} is lost"
        ));
        let others = Vec::from_iter(neighbors(cx, choices).map(|it| &it.name));
        if !others.is_empty() {
            warnings.push(format!("the data of {} stays as it is", named(&others)));
        }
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
    if !restarted.is_empty() {
        warnings.push(format!("the pods of {} that use this data are restarted, whatever their disruption budgets say", named(&restarted)));
    }
    warnings
}
