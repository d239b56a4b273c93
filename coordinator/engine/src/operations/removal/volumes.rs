//! What a removal says about the volumes on the node.

use super::command;
use crate::observe::{Observation, View};
use crate::operations::pinned;
use crate::operations::volumes::split_warning;
use crate::shared::Shared;
use quorate_planner::health::volumes::{Data, data};
use quorate_planner::model::{Claim, ClaimPhase, Inputs, Removal, StepKind, VolumeSource};
use quorate_planner::safety::volumes::{carried, only_copies, successor};
use quorate_proto::v1::{Code, Problem};
use quorate_state::ClusterRecord;
use quorate_text::names::named;
use quorate_text::units::bytes;

pub fn refusals(cx: Inputs<'_>, removal: &Removal) -> Vec<Problem> {
    let node = &removal.node.0;
    let mut refusals = Vec::new();
    let claims = Vec::from_iter(only_copies(cx, removal));
    if !claims.is_empty() {
        let give_up = format!(
            "to give that data up: {}{} --lose-volume {}",
            command::resume(removal),
            if removal.dead { " --dead" } else { "" },
            claims.join(",")
        );
        let next = match removal.dead {
            true => format!(
                "{give_up}\nthen bring it back from a backup: quorate volume restore CLAIM --from LOCATION --identity KEY"
            ),
            false if successor(removal).is_some() => give_up,
            false => format!(
                "to carry it to another machine: quorate node replace {node} NEW\n{give_up}"
            ),
        };
        let what = format!("{node} has the only copy of {}", named(&claims));
        let mut problem = Problem::new(Code::RefusedVolume, what).at(node).next(next);
        let is_absent = |it: &&Claim| {
            it.is_on(&removal.node) && claims.contains(&it.name) && data(cx, it) == Data::Missing
        };
        if let Some(claim) = cx.facts.volumes.claims().iter().find(is_absent) {
            let path = claim.path.as_deref().unwrap_or_default();
            problem = problem.because(format!(
                "{path} is missing, and may be on a disk that is not mounted"
            ));
        }
        refusals.push(problem);
    }
    refusals
}

pub fn warnings(
    shared: &Shared,
    record: &ClusterRecord,
    seen: &Observation,
    removal: &Removal,
) -> Vec<String> {
    let cx = seen.inputs();
    let node = &removal.node;
    if removal.rejoin.is_some() {
        return Vec::new();
    }
    let mut warnings = Vec::new();
    if cx.facts.volumes.listing.known().is_none() && cx.desired.volumes.has_class {
        warnings.push(format!("the volumes on {node} are unknown, and the removal waits until an API server lists them"));
    }
    let moving = carried(cx, removal);
    let names =
        |claims: &[&Claim]| Vec::from_iter(claims.iter().map(|it| it.name.clone())).join(", ");
    if let Some((new, _)) = successor(removal).filter(|_| !moving.is_empty()) {
        let places = moving.iter().filter_map(|claim| claim.place());
        let size = bytes(
            places
                .filter_map(|it| cx.facts.volumes.used_bytes(&it))
                .sum(),
        );
        warnings.push(format!(
            "the data of {} ({size}) moves to {new}, and its pods are down until it has arrived",
            names(&moving)
        ));
    }
    warnings.extend(moving.iter().filter_map(|claim| split_warning(cx, claim)));
    let stays = |claim: &&Claim| {
        claim.is_on(node) && !moving.contains(claim) && data(cx, claim) != Data::Missing
    };
    let (used, released): (Vec<&Claim>, _) = (cx.facts.volumes.claims().iter().filter(stays))
        .filter(|claim| claim.phase != ClaimPhase::Scheduled)
        .partition(|claim| claim.phase == ClaimPhase::Bound);
    if !used.is_empty() {
        warnings.push(format!(
            "the data of {} stays on the disk of {node}, and its pods cannot start until you restore it, accept an empty volume or delete the claim",
            names(&used)
        ));
    }
    let of_others = used.iter().filter(|it| it.source == VolumeSource::Path);
    let of_others = Vec::from_iter(of_others.copied());
    if !of_others.is_empty() {
        warnings.push(format!(
            "on a new machine named {node}, the pods of {} can start with empty directories; restore their data before they are used",
            names(&of_others)
        ));
    }
    if !released.is_empty() {
        let names = names(&released);
        warnings.push(format!(
            "the data of the deleted claims {names} leaves the cluster with {node}"
        ));
    }
    let down = pinned::workloads(shared, record, seen, node);
    warnings.extend((!down.is_empty()).then(|| format!("{} will be down", named(&down))));
    warnings
}

/// The error of a running removal that has given up moving a volume.
pub fn failed_carry(view: &View, removal: &Removal) -> Option<Problem> {
    view.operation
        .as_ref()
        .filter(|_| view.membership_lock.is_none())?;
    let kinds = [StepKind::HoldVolumes, StepKind::CarryVolume];
    let mut failures = view.facts.failures.iter();
    let failure = failures.find(|it| kinds.contains(&it.kind) && it.is_exhausted())?;
    let node = &removal.node.0;
    let what = format!("the volumes of {node} have not moved, so it returns to service with them");
    let problem = Problem::new(Code::OperationFailed, what)
        .at(node)
        .because(&failure.last_error);
    Some(problem.next(format!("fix the cause, then: {}", command::resume(removal))))
}
