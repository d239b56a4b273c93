//! What becomes of the volumes on a node that leaves the cluster, and when a directory may be deleted.

use crate::health::volumes::{Data, data, has_left};
use crate::model::{
    Claim, ClaimPhase, ClaimUid, Directory, DirectoryState, Inputs, NodeName, PathContent, Removal,
    StepKind, Time, VolumeSource, WaitReason,
};
use std::collections::BTreeSet;
use std::path::Path;

/// A copy or an import may wait this long for a person, however soon the data of deleted claims goes.
pub const MIN_UNUSED_MS: u64 = 24 * 3_600_000;

/// The node to which the removal carries volumes, and the ID of their new directories.
pub fn successor(removal: &Removal) -> Option<(&NodeName, &str)> {
    let successor = removal.replacement.as_ref().filter(|_| !removal.dead)?;
    Some((successor, removal.carry_id.as_deref()?))
}

/// Whether the claim has yet to move to the node's successor.
pub fn is_carried(cx: Inputs<'_>, removal: &Removal, claim: &Claim) -> bool {
    let can_be_read = match claim.source {
        VolumeSource::Own | VolumeSource::Path => true,
        VolumeSource::Elsewhere | VolumeSource::Driver | VolumeSource::Block => false,
    };
    let path = claim
        .place()
        .and_then(|place| cx.facts.volumes.path(&place));
    successor(removal).is_some()
        && claim.is_on(&removal.node)
        && claim.phase == ClaimPhase::Bound
        && can_be_read
        && !claim.awaits_restore()
        && !removal.lost_volumes.contains(&claim.name)
        && data(cx, claim) != Data::Missing
        && path.is_none_or(|it| it.content != PathContent::Absent)
}

pub fn carried<'a>(cx: Inputs<'a>, removal: &Removal) -> Vec<&'a Claim> {
    let claims = cx.facts.volumes.claims().iter();
    claims.filter(|it| is_carried(cx, removal, it)).collect()
}

/// Whether volumes may have yet to follow those that point to the successor. None can follow to a successor that is lost.
pub fn has_volumes_to_release(cx: Inputs<'_>, removal: &Removal) -> bool {
    let facts = cx.facts;
    let can_receive = successor(removal).is_some_and(|(node, _)| {
        let known = facts.node(node);
        known.connected || known.may_reconnect(cx.now)
    });
    let mut running = facts.running.iter();
    let is_unknown = facts.volumes.listing.known().is_none()
        || running.any(|run| run.kind == StepKind::ReleaseVolumes);
    can_receive && (is_unknown || !carried(cx, removal).is_empty())
}

/// The claims whose only copy is a directory of quorate's on the node, and that are neither carried nor given up.
pub fn only_copies(cx: Inputs<'_>, removal: &Removal) -> BTreeSet<String> {
    let volumes = &cx.facts.volumes;
    if removal.rejoin.is_some() || volumes.listing.known().is_none() {
        return BTreeSet::new();
    }
    let staying = volumes
        .claims()
        .iter()
        .filter(|claim| claim.is_on(&removal.node) && !is_carried(cx, removal, claim));
    let directories = volumes
        .directories()
        .filter(|(node, _)| **node == removal.node);
    let names = staying.filter_map(|claim| loss_of_volume(cx, claim));
    let names = names.chain(directories.filter_map(|(node, it)| loss_of_directory(cx, node, it)));
    names
        .filter(|name| !removal.lost_volumes.contains(name))
        .collect()
}

/// The name by which a person gives up the volume. `None` if no data in a directory of quorate's goes with its node.
pub fn loss_of_volume(cx: Inputs<'_>, claim: &Claim) -> Option<String> {
    // Any other missing directory may be on a disk that is not mounted.
    let is_gone = claim.node.as_ref().is_some_and(|node| has_left(cx, node))
        || (claim.awaits_restore() && data(cx, claim) == Data::Missing);
    let has_data =
        claim.source == VolumeSource::Own && claim.phase != ClaimPhase::Deleted && !is_gone;
    has_data.then(|| loss_name(cx, &claim.name, &claim.uid))
}

/// Like [`loss_of_volume`], for a directory that no volume points to and that may be all that is left of a claim's data.
pub fn loss_of_directory(cx: Inputs<'_>, node: &NodeName, directory: &Directory) -> Option<String> {
    let was_in_use = directory.state == DirectoryState::InUse;
    // After etcd was rolled back, a claim may have no volume yet, or one that points to where its data used to be.
    let is_last = |claim: &Claim| match claim.phase {
        ClaimPhase::Unbound | ClaimPhase::Scheduled => was_in_use,
        ClaimPhase::Bound | ClaimPhase::Retained => {
            directory.state != DirectoryState::Abandoned && data(cx, claim) == Data::Missing
        }
        ClaimPhase::Deleted => false,
    };
    let claim = cx.facts.volumes.claim(&directory.claim_uid);
    (claim.map_or(was_in_use, is_last) && user(cx, node, directory).is_none())
        .then(|| loss_name(cx, &directory.claim, &directory.claim_uid))
}

/// Naming the loss of a former claim must not give up the data of a later one with the same name.
fn loss_name(cx: Inputs<'_>, name: &str, uid: &ClaimUid) -> String {
    let volumes = &cx.facts.volumes;
    let is_former = volumes
        .claim(uid)
        .is_none_or(|it| it.phase == ClaimPhase::Retained);
    let mut claims = volumes.claims().iter();
    match is_former && claims.any(|claim| claim.name == name && claim.uid != *uid) {
        true => format!("{name}@{}", uid.0),
        false => name.to_owned(),
    }
}

/// The other claims whose directory is, contains or lies in that of this claim. They no longer share files once it has moved.
pub fn sharers<'a>(cx: Inputs<'a>, claim: &Claim) -> Vec<&'a Claim> {
    let overlaps = |other: &&Claim| {
        let paths = claim.path.as_ref().zip(other.path.as_ref());
        let is_nested =
            |(a, b): (&String, &String)| Path::new(a).starts_with(b) || Path::new(b).starts_with(a);
        other.uid != claim.uid
            && other.phase == ClaimPhase::Bound
            && other.node == claim.node
            && paths.is_some_and(is_nested)
    };
    cx.facts.volumes.claims().iter().filter(overlaps).collect()
}

/// Why the node may not leave yet.
pub fn removal_blocker(cx: Inputs<'_>, removal: &Removal) -> Option<WaitReason> {
    let volumes = &cx.facts.volumes;
    if removal.rejoin.is_some() || removal.is_irreversible() {
        return None;
    }
    if volumes.listing.known().is_none() {
        let may_have_volumes = match volumes.disks.get(&removal.node) {
            Some(disk) => !disk.directories.is_empty() || !disk.paths.is_empty(),
            None => cx.desired.volumes.has_class,
        };
        let is_carrying = removal.carries_volumes && !removal.dead;
        let is_overridden = removal.without_storage && !cx.desired.volumes.has_class;
        let waits = is_carrying || (may_have_volumes && !is_overridden);
        return waits.then_some(WaitReason::ClaimsUnknown);
    }
    let claims = Vec::from_iter(only_copies(cx, removal));
    if !claims.is_empty() {
        let node = removal.node.clone();
        return Some(WaitReason::OnlyCopies { node, claims });
    }
    lacks_room(cx, removal).filter(|_| !removal.drained)
}

/// The pods go down with the drain, so their data must fit before that.
fn lacks_room(cx: Inputs<'_>, removal: &Removal) -> Option<WaitReason> {
    let volumes = &cx.facts.volumes;
    let (node, _) = successor(removal)?;
    let places = Vec::from_iter(carried(cx, removal).into_iter().filter_map(Claim::place));
    places.first()?;
    let Some(disk) = volumes.disks.get(node) else {
        return Some(WaitReason::StateUnknown(node.clone()));
    };
    let needed: u64 = places.iter().filter_map(|it| volumes.used_bytes(it)).sum();
    (needed > disk.room_bytes?).then(|| WaitReason::NoRoomForVolumes {
        node: node.clone(),
        mebibytes: needed.div_ceil(1 << 20),
    })
}

/// The volume that points to the directory.
pub fn user<'a>(cx: Inputs<'a>, node: &NodeName, directory: &Directory) -> Option<&'a Claim> {
    let points_here = |claim: &&Claim| {
        claim.path.as_ref() == Some(&directory.path)
            && claim.node.as_ref().is_none_or(|own| own == node)
    };
    let users = cx.facts.volumes.claims().iter().filter(points_here);
    users.min_by_key(|claim| claim.phase == ClaimPhase::Deleted)
}

/// When the directory's time is up. `None` if it has no such time.
pub fn expiry(cx: Inputs<'_>, directory: &Directory) -> Option<Time> {
    let keep_ms = cx.desired.volumes.keep_ms;
    match directory.state {
        DirectoryState::InUse | DirectoryState::Outgoing | DirectoryState::Abandoned => None,
        DirectoryState::Retired => Some(directory.since.plus(keep_ms)),
        DirectoryState::Copy | DirectoryState::Staged | DirectoryState::Restored => {
            Some(directory.since.plus(keep_ms.max(MIN_UNUSED_MS)))
        }
    }
}

/// Whether no volume needs the directory, and it is not what is left of a claim's data.
fn is_dispensable(cx: Inputs<'_>, node: &NodeName, directory: &Directory) -> bool {
    let volumes = &cx.facts.volumes;
    let is_given_up = |claim: &Claim| claim.phase == ClaimPhase::Deleted && claim.hold.is_none();
    if volumes.listing.known().is_none() {
        return false;
    }
    if let Some(claim) = user(cx, node, directory) {
        let is_retired = [DirectoryState::Retired, DirectoryState::Abandoned];
        if !is_given_up(claim) || !is_retired.contains(&directory.state) {
            return false;
        }
    }
    let has_other_data = volumes
        .claim(&directory.claim_uid)
        .is_none_or(|claim| is_given_up(claim) || (claim.hold.is_none() && has_data(cx, claim)));
    has_other_data || directory.state == DirectoryState::Abandoned
}

/// Whether the directory is due for deletion.
pub fn may_delete(cx: Inputs<'_>, node: &NodeName, directory: &Directory) -> bool {
    let volumes = &cx.facts.volumes;
    let has_expired =
        expiry(cx, directory).is_some_and(|time| time.plus(volumes.clock_doubt_ms) <= cx.now);
    let is_low = volumes.disks.get(node).is_some_and(|disk| disk.is_low);
    let is_due = match directory.state {
        DirectoryState::InUse => false,
        DirectoryState::Abandoned | DirectoryState::Outgoing => true,
        // A copy must not be the reason why pods fail.
        DirectoryState::Copy => has_expired || is_low,
        DirectoryState::Retired | DirectoryState::Staged | DirectoryState::Restored => has_expired,
    };
    is_due && is_dispensable(cx, node, directory)
}

/// Why data that no pod uses stays until its [`expiry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    Replaced,
    BeforeUpdate,
    Imported,
    ClaimDeleted,
}

/// `None` unless only its time keeps the directory, so that a person may delete it sooner.
pub fn kept(cx: Inputs<'_>, node: &NodeName, directory: &Directory) -> Option<Kept> {
    let claim = cx.facts.volumes.claim(&directory.claim_uid);
    let has_claim = claim.is_some_and(|it| it.phase == ClaimPhase::Bound);
    let why = match (directory.state, has_claim) {
        (DirectoryState::Retired, true) => Kept::Replaced,
        (DirectoryState::Copy, true) => Kept::BeforeUpdate,
        (DirectoryState::Staged | DirectoryState::Restored, true) => Kept::Imported,
        (DirectoryState::Retired | DirectoryState::Copy, false) => Kept::ClaimDeleted,
        // Its claim may be yet to come.
        (DirectoryState::Staged | DirectoryState::Restored, false) => return None,
        (DirectoryState::InUse | DirectoryState::Outgoing | DirectoryState::Abandoned, _) => {
            return None;
        }
    };
    is_dispensable(cx, node, directory).then_some(why)
}

/// No report shows the data of a driver's volume, or of one that is not tied to a node. Nothing suggests that it is lost.
fn has_data(cx: Inputs<'_>, claim: &Claim) -> bool {
    match data(cx, claim) {
        Data::InPlace => true,
        Data::Unknown => claim.phase == ClaimPhase::Bound && claim.place().is_none(),
        Data::Restored(_) | Data::Missing => false,
    }
}
