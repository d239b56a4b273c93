//! Where the data of a claim is.

use crate::model::{
    Claim, ClaimPhase, DirectoryState, Inputs, NodeName, PathContent, PathFacts, Place,
    VolumeSource,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    /// The data is in the place that the volume points to.
    InPlace,
    /// A restore has brought it to this directory.
    Restored(Place),
    Missing,
    Unknown,
}

pub fn data(cx: Inputs<'_>, claim: &Claim) -> Data {
    match claim.phase {
        ClaimPhase::Unbound | ClaimPhase::Scheduled => Data::Unknown,
        ClaimPhase::Bound if claim.awaits_restore() => after_restore(cx, claim),
        ClaimPhase::Bound | ClaimPhase::Deleted | ClaimPhase::Retained => in_place(cx, claim),
    }
}

/// The path of another provisioner may be created only when a pod starts, so its absence proves nothing.
fn in_place(cx: Inputs<'_>, claim: &Claim) -> Data {
    let volumes = &cx.facts.volumes;
    if claim.node.as_ref().is_some_and(|node| has_left(cx, node)) {
        return Data::Missing;
    }
    let Some(place) = claim.place() else {
        return Data::Unknown;
    };
    let exists = |it: PathFacts| it.content != PathContent::Absent;
    if volumes.directory(&place).is_some() || volumes.path(&place).is_some_and(exists) {
        Data::InPlace
    } else if claim.source == VolumeSource::Own && volumes.disks.contains_key(&place.node) {
        Data::Missing
    } else {
        Data::Unknown
    }
}

pub fn has_left(cx: Inputs<'_>, node: &NodeName) -> bool {
    cx.desired.node(node).is_none() && !cx.facts.orphaned_nodes.contains_key(node)
}

/// The backup's data wins over what a node still has, because a person has asked for it. Storage that all nodes share wins over the
/// backup, which would tie the volume to one of them.
fn after_restore(cx: Inputs<'_>, claim: &Claim) -> Data {
    let volumes = &cx.facts.volumes;
    let nodes = Vec::from_iter(cx.desired.workload_nodes().map(|node| &node.name));
    let may_report = |node: &&NodeName| cx.facts.node(node).enrolled;
    // If something else has replaced the placeholder, a pod may have filled the path since.
    let is_untouched = claim.hold.as_ref().is_some_and(|hold| hold.stopped);
    let contents = |node: &NodeName| {
        let path = claim.path.clone().filter(|_| is_untouched)?;
        let node = node.clone();
        Some(volumes.path(&Place { node, path })?.content)
    };
    let is_shared = claim.node.is_none()
        && nodes
            .iter()
            .all(|it| contents(it) == Some(PathContent::Data));
    if (nodes.iter().copied().filter(may_report)).any(|node| !volumes.disks.contains_key(node)) {
        return Data::Unknown;
    }
    let restored = volumes
        .directories()
        .filter(|(_, it)| it.claim_uid == claim.uid && it.state == DirectoryState::Restored)
        .max_by_key(|(_, it)| it.since)
        .filter(|_| !(is_shared && nodes.len() > 1));
    let is_found = claim.place().is_some_and(|place| {
        volumes.directory(&place).is_some() || contents(&place.node) == Some(PathContent::Data)
    });
    match restored {
        Some((node, directory)) => Data::Restored(directory.on(node)),
        None if is_found || is_shared => Data::InPlace,
        None => Data::Missing,
    }
}
