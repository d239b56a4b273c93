//! The provisioner of local volumes. It also ends the holds that no operation needs, and deletes directories whose time is up.
//!
//! ```text
//!   a claim is scheduled ─> make its directory ─> create its volume ─> in use
//!   the claim is deleted ─> retire the directory ─> keepDeleted passes ─> delete it ─> delete the volume
//! ```

#[cfg(test)]
mod tests;

use crate::health::volumes::{Data, data, has_left};
use crate::model::{
    ActiveOperation, Claim, ClaimChange, ClaimPhase, Directory, DirectoryChange, DirectoryState,
    Disk, Inputs, Listing, LocalClass, MAX_ATTEMPTS, NodeName, Release, Step, StepKind,
    VolumeSource,
};
use crate::safety::volumes::{is_carried, may_delete, user};

/// A claim waits this long for the agent of its node, which is more than a restart takes.
const SILENT_MS: u64 = 60_000;
/// Keeps an order small. The rest follows in the next one.
const MAX_CHANGES: usize = 50;

pub fn steps(cx: Inputs<'_>) -> Vec<Step> {
    let volumes = &cx.facts.volumes;
    let Some(listing) = volumes.listing.known() else {
        return Vec::new();
    };
    let of_disk = |(node, disk): (&NodeName, &Disk)| {
        let (node, changes) = (node.clone(), directory_changes(cx, node, disk)?);
        Some(Step::TendDirectories { node, changes })
    };
    let mut steps = Vec::from_iter(volumes.disks.iter().filter_map(of_disk));
    let via = || listing.via.clone();
    steps.extend(claim_changes(cx, listing).map(|changes| Step::TendClaims {
        via: via(),
        changes,
    }));
    if !holds_change(cx) {
        steps.extend(releases(cx).map(|releases| Step::ReleaseVolumes {
            via: via(),
            releases,
        }));
    }
    steps.retain(|step| cx.facts.may_try(step.kind(), step.subject(), cx.now));
    steps
}

/// Whether an order may still hold or release a volume.
pub fn holds_change(cx: Inputs<'_>) -> bool {
    let kinds = [StepKind::HoldVolumes, StepKind::ReleaseVolumes];
    cx.facts.running.iter().any(|run| kinds.contains(&run.kind))
}

/// Whether add-ons would miss the storage class, or data that is about to be released.
pub fn precede_addons(cx: Inputs<'_>) -> bool {
    let wanted = &cx.desired.volumes;
    let volumes = &cx.facts.volumes;
    match volumes.listing.known() {
        None => wanted.has_class || wanted.is_restoring,
        Some(listing) => {
            let is_due = listing.class == LocalClass::Absent || listing.class_predates_growth;
            (wanted.has_class && is_due) || (wanted.is_restoring && releases(cx).is_some())
        }
    }
}

/// Whether an apply has yet to bring the class, or to learn what has become of restored data.
pub fn are_unsettled(cx: Inputs<'_>) -> bool {
    let is_undecided = |claim: &Claim| claim.awaits_restore() && data(cx, claim) == Data::Unknown;
    let mut claims = cx.facts.volumes.claims().iter();
    precede_addons(cx) || (cx.desired.volumes.is_restoring && claims.any(is_undecided))
}

fn bounded<T>(changes: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(Vec::from_iter(changes.take(MAX_CHANGES))).filter(|changes| !changes.is_empty())
}

/// The claims that wait for a volume.
fn scheduled<'a>(cx: Inputs<'a>) -> impl Iterator<Item = &'a Claim> {
    let claims = cx.facts.volumes.claims().iter();
    claims.filter(move |it| it.phase == ClaimPhase::Scheduled && cx.desired.volumes.has_class)
}

fn first_directory(cx: Inputs<'_>, claim: &Claim) -> Directory {
    (cx.desired.volumes).directory(claim, None, DirectoryState::Staged, cx.now)
}

fn directory_changes(cx: Inputs<'_>, node: &NodeName, disk: &Disk) -> Option<Vec<DirectoryChange>> {
    let new = scheduled(cx)
        .filter(|claim| claim.is_on(node) && !cx.desired.is_being_removed(node))
        .map(|claim| first_directory(cx, claim))
        .filter(|it| cx.facts.volumes.directory(&it.on(node)).is_none());
    let existing = disk.directories.iter();
    let existing = existing.filter_map(|directory| change_of(cx, node, directory));
    bounded(new.map(DirectoryChange::Make).chain(existing))
}

fn change_of(cx: Inputs<'_>, node: &NodeName, directory: &Directory) -> Option<DirectoryChange> {
    if may_delete(cx, node, directory) && !is_wanted(cx, node, directory) {
        return Some(DirectoryChange::Delete(directory.path.clone()));
    }
    let claim = user(cx, node, directory).filter(|claim| claim.hold.is_none())?;
    let state = match claim.phase {
        ClaimPhase::Deleted if claim.source == VolumeSource::Own => DirectoryState::Retired,
        ClaimPhase::Bound | ClaimPhase::Retained => DirectoryState::InUse,
        ClaimPhase::Deleted | ClaimPhase::Unbound | ClaimPhase::Scheduled => return None,
    };
    let is_due = ![state, DirectoryState::Abandoned].contains(&directory.state);
    is_due.then(|| DirectoryChange::Mark(directory.marked(state, cx.now)))
}

/// Whether the running operation is about to keep the directory as a copy, or to point a volume to it.
fn is_wanted(cx: Inputs<'_>, node: &NodeName, directory: &Directory) -> bool {
    if let Some(ActiveOperation::VolumeCopy(copy)) = &cx.desired.operation {
        return directory.state == DirectoryState::Outgoing && directory.path.ends_with(&copy.id);
    }
    let Some(ActiveOperation::VolumeSwitch(switch)) = &cx.desired.operation else {
        return false;
    };
    let place = directory.on(node);
    switch.moves.iter().any(|it| it.to.place() == Some(&place))
}

fn claim_changes(cx: Inputs<'_>, listing: &Listing) -> Option<Vec<ClaimChange>> {
    let class = match (listing.class, listing.has_other_default) {
        _ if !cx.desired.volumes.has_class => None,
        (LocalClass::Absent, false) => Some(LocalClass::Default),
        (LocalClass::Absent | LocalClass::Default, true) => Some(LocalClass::Present),
        (LocalClass::Present, _) | (LocalClass::Default, false) => {
            listing.class_predates_growth.then_some(listing.class)
        }
    };
    let class = class.map(ClaimChange::SetClass).into_iter();
    let new = scheduled(cx).filter_map(|claim| provision(cx, claim));
    let gone = listing.claims.iter().filter(|claim| is_gone(cx, claim));
    let grown = listing.claims.iter().filter(|claim| is_to_grow(claim));
    bounded(
        class
            .chain(new)
            .chain(grown.cloned().map(ClaimChange::Grow))
            .chain(gone.cloned().map(ClaimChange::Forget)),
    )
}

fn provision(cx: Inputs<'_>, claim: &Claim) -> Option<ClaimChange> {
    let facts = cx.facts;
    let node = claim.node.as_ref()?;
    let place = first_directory(cx, claim).on(node);
    let is_made = facts.volumes.directory(&place).is_some();
    let failure = facts.failure(StepKind::TendDirectories, node);
    let cannot_serve = cx.desired.node(node).is_none()
        || cx.desired.is_being_removed(node)
        || facts.node(node).is_silent(SILENT_MS, cx.now)
        || (!is_made && failure.is_some_and(|it| it.attempts >= MAX_ATTEMPTS));
    match cannot_serve {
        true => Some(ClaimChange::Reschedule(claim.clone())),
        false => is_made.then(|| ClaimChange::Provision(claim.clone(), place)),
    }
}

/// A held claim grows once it has a volume again. Other volumes are left to their own provisioners.
fn is_to_grow(claim: &Claim) -> bool {
    claim.awaits_growth
        && claim.phase == ClaimPhase::Bound
        && claim.source == VolumeSource::Own
        && claim.hold.is_none()
}

/// Whether only the volume's object is left of a deleted claim.
fn is_gone(cx: Inputs<'_>, claim: &Claim) -> bool {
    let is_ours = claim.source == VolumeSource::Own && claim.hold.is_none();
    let has_no_data = claim.place().is_some_and(|place| {
        let disk = cx.facts.volumes.disks.get(&place.node);
        let lacks = |disk: &Disk| disk.directories.iter().all(|it| it.path != place.path);
        has_left(cx, &place.node) || disk.is_some_and(lacks)
    });
    claim.phase == ClaimPhase::Deleted && is_ours && has_no_data
}

fn releases(cx: Inputs<'_>) -> Option<Vec<Release>> {
    let release = |claim: &Claim| {
        let to = match (claim.awaits_restore(), claim.phase, data(cx, claim)) {
            (true, ClaimPhase::Bound, Data::Restored(place)) => Some(place),
            (true, ClaimPhase::Bound, Data::Missing | Data::Unknown) => return None,
            _ => None,
        };
        let claim = claim.clone();
        Some(Release { claim, to })
    };
    let claims = cx.facts.volumes.claims().iter();
    let held = claims.filter(|claim| claim.hold.is_some() && !is_held_by_operation(cx, claim));
    bounded(held.filter_map(release))
}

fn is_held_by_operation(cx: Inputs<'_>, claim: &Claim) -> bool {
    if let Some(ActiveOperation::VolumeSwitch(switch)) = &cx.desired.operation {
        return claim.phase == ClaimPhase::Bound
            && switch.moves.iter().any(|it| it.claim == claim.uid);
    }
    (cx.desired.removal()).is_some_and(|removal| is_carried(cx, removal, claim))
}
