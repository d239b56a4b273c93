//! Coordinators that each lack one rule about volumes.

use quorate_planner::model::{
    ActiveOperation, ClaimChange, DesiredState, DirectoryState, Facts, Hold, Observed, Step,
    StepKind, Time,
};
use quorate_planner::round::{self, Round};

/// The data of a deleted claim goes at once.
pub fn without_keeping(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut hasty = desired.clone();
    hasty.volumes.keep_ms = 0;
    round::next(facts, &hasty, now)
}

/// A replacement takes the node's volumes for given up.
pub fn without_carrying(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut careless = desired.clone();
    if let Some(ActiveOperation::Removal(removal)) = &mut careless.operation {
        let claims = facts.volumes.claims().iter();
        removal.lost_volumes = claims.map(|claim| claim.name.clone()).collect();
    }
    round::next(facts, &careless, now)
}

/// A replacement carries the volumes before it has stopped their pods.
pub fn without_stopping(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut held = facts.clone();
    if let Observed::Known(listing) = &mut held.volumes.listing {
        for claim in &mut listing.claims {
            claim.hold.get_or_insert_with(Hold::default).stopped = true;
        }
    }
    let mut drained = desired.clone();
    if let Some(ActiveOperation::Removal(removal)) = &mut drained.operation {
        removal.drained = true;
    }
    let early = round::next(&held, &drained, now);
    let mut kinds = (early.operation.steps.iter().map(Step::kind))
        .chain(facts.running.iter().map(|run| run.kind));
    let carries = kinds.any(|kind| kind == StepKind::CarryVolume);
    let mut round = round::next(facts, desired, now);
    if carries {
        round.steps.clone_from(&early.operation.steps);
    }
    round
}

/// A replacement carries a local copy in the place of its volume.
pub fn without_newest_data(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    for step in &mut round.steps {
        if let Step::CarryVolume { from, .. } = step {
            let mut directories = facts.volumes.directories().map(|(_, directory)| directory);
            let copy =
                directories.find(|it| it.claim_uid == from.uid && it.state == DirectoryState::Copy);
            from.path = copy.map(|copy| copy.path.clone()).or(from.path.take());
        }
    }
    round
}

/// Only the first volume of a release points to its new directory.
pub fn without_unity(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    for step in &mut round.steps {
        if let Step::ReleaseVolumes { releases, .. } = step {
            releases.iter_mut().skip(1).for_each(|it| it.to = None);
        }
    }
    round
}

/// No hold ends.
pub fn without_releases(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    (round.steps).retain(|step| step.kind() != StepKind::ReleaseVolumes);
    round
}

/// A claim gets its directory, but no volume.
pub fn without_provisioning(facts: &Facts, desired: &DesiredState, now: Time) -> Round {
    let mut round = round::next(facts, desired, now);
    let provisions = |change: &ClaimChange| matches!(change, ClaimChange::Provision(..));
    (round.steps).retain(
        |step| !matches!(step, Step::TendClaims { changes, .. } if changes.iter().any(provisions)),
    );
    round
}
