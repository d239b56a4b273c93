//! The predicted effects of the steps on claims and directories.

use crate::model::{
    Claim, ClaimChange, ClaimPhase, DesiredState, Directory, DirectoryChange, Disk, Hold, Listing,
    NodeName, Observed, Place, Release, VolumeFacts, VolumeSource,
};

/// Assumes that the claims can be listed, and that a node which has not reported its disk has nothing on it.
pub fn assume_known(volumes: &mut VolumeFacts, desired: &DesiredState) {
    if let (Observed::Unknown, Some(first)) = (&volumes.listing, desired.control_planes().next()) {
        volumes.listing = Observed::Known(Listing {
            via: first.name.clone(),
            ..Listing::default()
        });
    }
    let has_volumes = |node: &NodeName| volumes.claims().iter().any(|claim| claim.is_on(node));
    let new = desired.nodes.iter().map(|node| node.name.clone());
    let new = Vec::from_iter(new.filter(|node| !has_volumes(node)));
    for node in new {
        volumes.disks.entry(node).or_default();
    }
}

pub fn change_directories(volumes: &mut VolumeFacts, node: &NodeName, changes: &[DirectoryChange]) {
    for change in changes {
        match change {
            DirectoryChange::Make(it) | DirectoryChange::Mark(it) => put(volumes, node, it),
            DirectoryChange::Delete(path) => disk(volumes, node)
                .directories
                .retain(|it| it.path != *path),
        }
    }
}

pub fn put(volumes: &mut VolumeFacts, node: &NodeName, directory: &Directory) {
    let directories = &mut disk(volumes, node).directories;
    directories.retain(|it| it.path != directory.path);
    directories.push(directory.clone());
}

pub fn change_claims(volumes: &mut VolumeFacts, changes: &[ClaimChange]) {
    let Observed::Known(listing) = &mut volumes.listing else {
        return;
    };
    for change in changes {
        match change {
            ClaimChange::SetClass(class) => {
                listing.class = *class;
                listing.class_predates_growth = false;
            }
            ClaimChange::Grow(claim) => edit(listing, claim, |it| it.awaits_growth = false),
            ClaimChange::Provision(claim, place) => edit(listing, claim, |it| point(it, place)),
            ClaimChange::Reschedule(claim) => {
                edit(listing, claim, |it| it.phase = ClaimPhase::Unbound)
            }
            ClaimChange::Forget(claim) => listing.claims.retain(|it| it.uid != claim.uid),
        }
    }
}

pub fn hold(volumes: &mut VolumeFacts, claims: &[Claim]) {
    let Observed::Known(listing) = &mut volumes.listing else {
        return;
    };
    for claim in claims {
        edit(listing, claim, |it| {
            it.hold.get_or_insert_with(Hold::default).stopped = true
        });
    }
}

pub fn release(volumes: &mut VolumeFacts, releases: &[Release]) {
    let Observed::Known(listing) = &mut volumes.listing else {
        return;
    };
    for Release { claim, to } in releases {
        edit(listing, claim, |it| {
            it.hold = None;
            to.iter().for_each(|place| point(it, place));
        });
    }
}

fn disk<'a>(volumes: &'a mut VolumeFacts, node: &NodeName) -> &'a mut Disk {
    volumes.disks.entry(node.clone()).or_default()
}

fn edit(listing: &mut Listing, claim: &Claim, change: impl FnMut(&mut Claim)) {
    let same = listing.claims.iter_mut().filter(|it| it.uid == claim.uid);
    same.for_each(change);
}

fn point(claim: &mut Claim, place: &Place) {
    claim.phase = ClaimPhase::Bound;
    claim.source = VolumeSource::Own;
    claim.node = Some(place.node.clone());
    claim.path = Some(place.path.clone());
}
