//! Makes local copies of volumes, points volumes to other directories, and carries them to a node's successor.
//!
//! A volume points elsewhere only once its claim's pods have ended, and only to a directory that its node reports as whole:
//!
//! ```text
//!   hold every claim ─> its pods end ─> (carry the data) ─> release every claim at its new place
//! ```

use super::{Operation, Planned};
use crate::controllers::volumes::holds_change;
use crate::health::volumes::{Data, data};
use crate::model::{
    Advance, Claim, ClaimPhase, Decision, Directory, DirectoryChange, DirectoryState, Inputs,
    MoveTarget, NodeName, Outcome, Release, Removal, Step, StepKind, VolumeCopy, VolumeMove,
    VolumeSource, VolumeSwitch, WaitReason,
};
use crate::rollout::attempt;
use crate::safety::volumes::{carried, successor};
use std::collections::BTreeMap;

impl Operation for VolumeCopy {
    /// A node that is down is left out. One whose copy has failed ends the operation once the others are done.
    fn next(&self, cx: Inputs<'_>) -> Decision {
        let volumes = &cx.facts.volumes;
        if volumes.listing.known().is_none() {
            return Decision::wait([WaitReason::ClaimsUnknown]);
        }
        let mut by_node = BTreeMap::<&NodeName, Vec<(Claim, Directory)>>::new();
        for claim in self.claims.iter().filter_map(|uid| volumes.claim(uid)) {
            let copy = (cx.desired.volumes).directory(
                claim,
                Some(&self.id),
                DirectoryState::Outgoing,
                cx.now,
            );
            if let Some(node) = claim.node.as_ref().filter(|_| can_be_copied(cx, claim)) {
                by_node.entry(node).or_default().push((claim.clone(), copy));
            }
        }
        let mut decision = Decision::default();
        for (node, copies) in by_node {
            decision.merge(copy_on(cx, node.clone(), copies).unwrap_or_default());
        }
        decision.advance_if_idle(Advance::Complete)
    }

    /// The add-ons of a failed version that has stayed would migrate the data meanwhile, and their failure would end the copy.
    fn allows_step(&self, _: Inputs<'_>, step: &Step) -> bool {
        step.kind() != StepKind::ApplyManifests
    }

    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        // An end between another node's copy and its mark would have that copy deleted.
        let may_lead_to_mark = |wait: &WaitReason| {
            *wait == WaitReason::ClaimsUnknown
                || matches!(
                    wait,
                    WaitReason::StateUnknown(node) | WaitReason::RetryLater { node, .. }
                        if cx.facts.failed(node).is_none()
                )
        };
        let progressing = planned.decision.waits.iter().any(may_lead_to_mark);
        Some(planned.outcome_of_failures(cx, progressing))
    }
}

/// A copy counts only once it is marked here. A node that is left out may make its copy later, of data that an update has changed by then.
fn copy_on(cx: Inputs<'_>, node: NodeName, copies: Vec<(Claim, Directory)>) -> Option<Decision> {
    let volumes = &cx.facts.volumes;
    let found = |(_, copy): &(Claim, Directory)| volumes.directory(&copy.on(&node));
    if let Some(made) = copies.iter().map(found).collect::<Option<Vec<_>>>() {
        let mark =
            |it: &Directory| DirectoryChange::Mark(it.marked(DirectoryState::Copy, it.since));
        let unmarked = made
            .into_iter()
            .filter(|it| it.state == DirectoryState::Outgoing);
        let changes = Vec::from_iter(unmarked.map(mark));
        return (!changes.is_empty())
            .then(|| attempt_or_wait(cx, Step::TendDirectories { node, changes }));
    }
    // If one copy is lacking, all are made again, because it would be of a later instant than the others.
    Some(if cx.facts.is_running(StepKind::CopyVolumes, &node) {
        Decision::wait([WaitReason::StepRunning(node)])
    } else if !volumes.disks.contains_key(&node) {
        Decision::wait([WaitReason::StateUnknown(node)])
    } else {
        attempt_or_wait(cx, Step::CopyVolumes { node, copies })
    })
}

pub fn can_be_copied(cx: Inputs<'_>, claim: &Claim) -> bool {
    let sources = [VolumeSource::Own, VolumeSource::Path, VolumeSource::Driver];
    let is_up = |node: &NodeName| {
        let known = cx.facts.node(node);
        known.connected || known.may_reconnect(cx.now)
    };
    claim.phase == ClaimPhase::Bound
        && claim.hold.is_none()
        && sources.contains(&claim.source)
        && claim.node.as_ref().is_some_and(is_up)
        && data(cx, claim) != Data::Missing
}

impl Operation for VolumeSwitch {
    fn next(&self, cx: Inputs<'_>) -> Decision {
        if cx.facts.volumes.listing.known().is_none() {
            return Decision::wait([WaitReason::ClaimsUnknown]);
        }
        let unmoved = Vec::from_iter(
            self.moves
                .iter()
                .filter_map(|it| Some((it, unmoved(cx, it)?))),
        );
        let release = |(planned, claim): &(&VolumeMove, &Claim)| Release {
            claim: (*claim).clone(),
            to: planned.to.place().cloned(),
        };
        let mut unready = unmoved.iter().filter(|_| !self.is_releasing);
        unready
            .find_map(|(planned, claim)| await_directory(cx, planned, claim))
            .or_else(|| hold(cx, unmoved.iter().map(|(_, claim)| *claim)))
            .or_else(|| self::release(cx, unmoved.iter().map(release).collect()))
            .or_else(|| self.moves.iter().find_map(|planned| retire(cx, planned)))
            .unwrap_or_default()
            .advance_if_idle(Advance::Complete)
    }

    fn outcome(&self, cx: Inputs<'_>, planned: Planned<'_>) -> Option<Outcome> {
        Some(planned.outcome_of_failures(cx, false))
    }
}

/// The move's claim, unless it has arrived or was deleted.
fn unmoved<'a>(cx: Inputs<'a>, planned: &VolumeMove) -> Option<&'a Claim> {
    let claim = cx.facts.volumes.claim(&planned.claim)?;
    let is_there = (planned.to.place()).is_none_or(|to| claim.place().as_ref() == Some(to));
    (claim.phase == ClaimPhase::Bound && (claim.hold.is_some() || !is_there)).then_some(claim)
}

/// A deletion that was ordered before the operation may still remove the directory.
fn await_directory(cx: Inputs<'_>, planned: &VolumeMove, claim: &Claim) -> Option<Decision> {
    let volumes = &cx.facts.volumes;
    let place = planned.to.place()?;
    let node = place.node.clone();
    if cx.facts.is_running(StepKind::TendDirectories, &node) {
        return Some(Decision::wait([WaitReason::StepRunning(node)]));
    }
    if !volumes.disks.contains_key(&node) {
        return Some(Decision::wait([WaitReason::StateUnknown(node)]));
    }
    if volumes.directory(place).is_some() {
        return None;
    }
    Some(match planned.to {
        MoveTarget::Empty(_) => {
            let empty = Directory {
                path: place.path.clone(),
                ..(cx.desired.volumes).directory(claim, None, DirectoryState::Staged, cx.now)
            };
            let changes = vec![DirectoryChange::Make(empty)];
            attempt_or_wait(cx, Step::TendDirectories { node, changes })
        }
        MoveTarget::Existing(_) | MoveTarget::AsItIs => {
            let claim = claim.name.clone();
            Decision::wait([WaitReason::DirectoryAbsent { node, claim }])
        }
    })
}

/// The directory that a person has replaced. On a node that is down it stays in use, and so is never deleted.
fn retire(cx: Inputs<'_>, planned: &VolumeMove) -> Option<Decision> {
    let volumes = &cx.facts.volumes;
    let from = planned.from.as_ref()?;
    let node = from.node.clone();
    if cx.facts.node(&node).is_unreported() {
        return Some(Decision::wait([WaitReason::StateUnknown(node)]));
    }
    let directory = volumes.directory(from)?;
    let has_moved = volumes.claim(&planned.claim)?.place().as_ref() == planned.to.place();
    (has_moved && directory.state == DirectoryState::InUse).then(|| {
        let retired = directory.marked(DirectoryState::Retired, cx.now);
        let changes = vec![DirectoryChange::Mark(retired)];
        attempt_or_wait(cx, Step::TendDirectories { node, changes })
    })
}

/// The stage of a removal that moves the node's volumes to its successor, one after the other.
pub(super) fn carry(cx: Inputs<'_>, removal: &Removal) -> Option<Decision> {
    let (node, id) = successor(removal)?;
    let claims = carried(cx, removal);
    let target = |claim: &Claim| Directory {
        used_bytes: claim
            .place()
            .and_then(|it| cx.facts.volumes.used_bytes(&it)),
        ..(cx.desired.volumes).directory(claim, Some(id), DirectoryState::Staged, cx.now)
    };
    let transfer = |claim: &&Claim| {
        let node = node.clone();
        let from = (*claim).clone();
        let to = Box::new(target(claim));
        if !cx.facts.volumes.disks.contains_key(&node) {
            return Some(Decision::wait([WaitReason::StateUnknown(node)]));
        }
        let is_due = cx.facts.volumes.directory(&to.on(&node)).is_none();
        is_due.then(|| {
            attempt_or_wait(
                cx,
                Step::CarryVolume {
                    node,
                    from: Box::new(from),
                    to,
                },
            )
        })
    };
    let arrival = |claim: &&Claim| Release {
        claim: (*claim).clone(),
        to: Some(target(claim).on(node)),
    };
    hold(cx, claims.iter().copied())
        .or_else(|| claims.iter().find_map(transfer))
        .or_else(|| release(cx, claims.iter().map(arrival).collect()))
}

/// `None` once the pods of all claims have ended.
fn hold<'a>(cx: Inputs<'_>, claims: impl Iterator<Item = &'a Claim>) -> Option<Decision> {
    let via = cx.facts.volumes.listing.known()?.via.clone();
    if holds_change(cx) {
        return Some(Decision::wait([WaitReason::StepRunning(via)]));
    }
    let in_use = |claim: &&Claim| !claim.hold.as_ref().is_some_and(|hold| hold.stopped);
    let claims = Vec::from_iter(claims.filter(in_use).cloned());
    (!claims.is_empty()).then(|| attempt_or_wait(cx, Step::HoldVolumes { via, claims }))
}

fn release(cx: Inputs<'_>, releases: Vec<Release>) -> Option<Decision> {
    let via = cx.facts.volumes.listing.known()?.via.clone();
    (!releases.is_empty()).then(|| attempt_or_wait(cx, Step::ReleaseVolumes { via, releases }))
}

/// Unlike [`attempt`], it is never idle, so that a step that is running does not count as done.
fn attempt_or_wait(cx: Inputs<'_>, step: Step) -> Decision {
    let node = step.subject().clone();
    attempt(cx, vec![step]).then(|| Decision::wait([WaitReason::StepRunning(node)]))
}
