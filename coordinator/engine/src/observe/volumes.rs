//! The claims, which one control plane reports, and the directories, which each node reports.

use super::sources::{Sources, fresh_report, kube_views};
use super::storage;
use crate::agents::AgentStates;
use quorate_planner::model::{
    Claim, ClaimPhase, ClaimUid, DesiredState, Directory, DirectoryState, Disk, Facts, Hold,
    Listing, LocalClass, NodeName, Observed, PathContent, PathFacts, Time, VolumeFacts,
    VolumeSource,
};
use quorate_planner::safety::volumes::MIN_UNUSED_MS;
use quorate_proto::v1::{self, ClaimUser, FileSystem, VolumeDisk, VolumeWatch};
use quorate_proto::volumes::DirectoryPath;
use quorate_spec::Spec;
use std::collections::{BTreeMap, BTreeSet};

pub fn facts(sources: &Sources<'_>) -> VolumeFacts {
    let mut views = kube_views(sources).into_iter();
    let listing = views.find_map(|(agent, kube)| {
        let listing = kube.storage.as_ref()?.claims.as_ref()?;
        Some(listing_of(NodeName(agent.name.clone()), listing))
    });
    let roots = roots(sources.desired, listing.iter().flat_map(|it| &it.claims));
    let mut disks = BTreeMap::new();
    for agent in sources.agents.values() {
        let name = || NodeName(agent.name.clone());
        // A directory is absent only if the node has looked where it would be.
        let has_looked = |disk: &&VolumeDisk| {
            let watched = disk.watch.as_ref().filter(|_| disk.known);
            watched.is_some_and(|watch| roots.iter().all(|root| watch.roots.contains(root)))
        };
        let disk = fresh_report(sources, agent).and_then(|report| report.volumes.as_ref());
        disks.extend(disk.filter(has_looked).map(|disk| (name(), disk_of(disk))));
    }
    VolumeFacts {
        listing: listing.map_or(Observed::Unknown, Observed::Known),
        disks,
        clock_doubt_ms: (sources.clock)
            .doubt_ms(sources.desired.volumes.keep_ms.max(MIN_UNUSED_MS)),
    }
}

/// The pods that mount claims. `None` if they are unknown.
pub fn users<'a>(spec: &Spec, agents: &'a AgentStates, now: Time) -> Option<&'a [ClaimUser]> {
    Some(&storage::view(spec, agents, now)?.users.as_ref()?.users)
}

/// What the nodes are to report.
pub struct Watches<'a> {
    roots: Vec<String>,
    claims: &'a [Claim],
    users: &'a [ClaimUser],
    is_needed: bool,
}

impl<'a> Watches<'a> {
    /// `None` while the claims are unknown. The nodes then go on as they were told.
    pub fn new(facts: &'a Facts, desired: &DesiredState, users: &'a [ClaimUser]) -> Option<Self> {
        let claims = &facts.volumes.listing.known()?.claims;
        let is_on_disk = |claim: &Claim| claim.source != VolumeSource::Elsewhere;
        Some(Watches {
            roots: roots(desired, claims),
            claims,
            users,
            is_needed: desired.volumes.has_class || claims.iter().any(is_on_disk),
        })
    }

    pub fn of(&self, node: &str) -> Option<VolumeWatch> {
        let runs_here = |claim: &Claim| {
            let mut users = self.users.iter();
            users.any(|user| user.claim == claim.name && user.node == node)
        };
        let may_be_here = |claim: &&Claim| match &claim.node {
            Some(own) => own.0 == node,
            None => claim.awaits_restore() || runs_here(claim),
        };
        let others = self
            .claims
            .iter()
            .filter(|it| it.source == VolumeSource::Path);
        let paths = others.filter(may_be_here).filter_map(|it| it.path.clone());
        self.is_needed.then(|| VolumeWatch {
            roots: self.roots.clone(),
            paths: Vec::from_iter(BTreeSet::from_iter(paths)),
        })
    }
}

/// The root for new directories, and those of volumes from before the cluster file named it.
fn roots<'a>(desired: &DesiredState, claims: impl IntoIterator<Item = &'a Claim>) -> Vec<String> {
    let own = claims
        .into_iter()
        .filter(|it| it.source == VolumeSource::Own);
    let earlier = own.filter_map(|claim| Some(DirectoryPath::parse(claim.path.as_ref()?)?.root));
    let earlier = BTreeSet::from_iter(earlier.filter(|root| *root != desired.volumes.root));
    let all = [desired.volumes.root.as_str()].into_iter().chain(earlier);
    all.map(str::to_owned).collect()
}

fn disk_of(disk: &VolumeDisk) -> Disk {
    let path = |it: &v1::VolumePath| {
        let content = match it.content() {
            v1::PathContent::Unspecified => return None,
            v1::PathContent::Absent => PathContent::Absent,
            v1::PathContent::Empty => PathContent::Empty,
            v1::PathContent::Data => PathContent::Data,
        };
        let used_bytes = it.used_bytes;
        Some((
            it.path.clone(),
            PathFacts {
                content,
                used_bytes,
            },
        ))
    };
    let room = |it: &FileSystem| it.free_bytes.saturating_sub(it.reserve_bytes);
    Disk {
        directories: disk.directories.iter().filter_map(directory_of).collect(),
        paths: disk.paths.iter().filter_map(path).collect(),
        room_bytes: disk.file_system.as_ref().map(room),
        is_low: (disk.file_system).is_some_and(|it| it.free_bytes < it.low_bytes),
    }
}

fn directory_of(directory: &v1::VolumeDirectory) -> Option<Directory> {
    let state = match directory.state() {
        // A state of a later release is no reason to delete anything.
        v1::DirectoryState::Unspecified | v1::DirectoryState::InUse => DirectoryState::InUse,
        v1::DirectoryState::Retired => DirectoryState::Retired,
        v1::DirectoryState::Copy => DirectoryState::Copy,
        v1::DirectoryState::Staged => DirectoryState::Staged,
        v1::DirectoryState::Restored => DirectoryState::Restored,
        v1::DirectoryState::Outgoing => DirectoryState::Outgoing,
        v1::DirectoryState::Abandoned => DirectoryState::Abandoned,
    };
    Some(Directory {
        claim_uid: ClaimUid(DirectoryPath::parse(&directory.path)?.claim_uid.to_owned()),
        path: directory.path.clone(),
        claim: directory.claim.clone(),
        state,
        since: Time(directory.since_unix_ms.unsigned_abs()),
        used_bytes: directory.used_bytes,
        is_unpaused_copy: directory.consistency() == v1::Consistency::Command,
    })
}

fn listing_of(via: NodeName, listing: &v1::ClaimListing) -> Listing {
    Listing {
        via,
        claims: listing.claims.iter().map(claim_of).collect(),
        class: match listing.local_class() {
            v1::LocalClass::Absent => LocalClass::Absent,
            v1::LocalClass::Present => LocalClass::Present,
            v1::LocalClass::Default => LocalClass::Default,
        },
        has_other_default: listing.other_default,
        class_predates_growth: listing.class_predates_growth,
    }
}

pub fn claim_of(claim: &v1::Claim) -> Claim {
    let unless_empty = |text: &String| Some(text.clone()).filter(|it| !it.is_empty());
    Claim {
        name: claim.name.clone(),
        uid: ClaimUid(claim.uid.clone()),
        phase: match claim.phase() {
            v1::ClaimPhase::Unbound => ClaimPhase::Unbound,
            v1::ClaimPhase::Scheduled => ClaimPhase::Scheduled,
            v1::ClaimPhase::Bound => ClaimPhase::Bound,
            v1::ClaimPhase::Deleted => ClaimPhase::Deleted,
            v1::ClaimPhase::Retained | v1::ClaimPhase::Unspecified => ClaimPhase::Retained,
        },
        source: match claim.source() {
            v1::VolumeSource::Unspecified => VolumeSource::Elsewhere,
            v1::VolumeSource::Own => VolumeSource::Own,
            v1::VolumeSource::Path => VolumeSource::Path,
            v1::VolumeSource::Driver => VolumeSource::Driver,
            v1::VolumeSource::Block => VolumeSource::Block,
        },
        node: unless_empty(&claim.node).map(NodeName),
        path: unless_empty(&claim.path),
        volume_uid: claim.volume_uid.clone(),
        definition: claim.definition.clone(),
        hold: claim.hold.as_ref().map(|hold| Hold {
            id: hold.id.clone(),
            after_restore: hold.after_restore,
            stopped: hold.stopped,
        }),
        storage_class: claim.storage_class.clone(),
        requested_bytes: claim.requested_bytes,
        awaits_growth: claim.awaits_growth,
        is_shared: claim.shared,
        refusal: unless_empty(&claim.refusal),
    }
}
