//! The lines of `quorate volume list`: one for each claim, and one for each directory that has lost its claim (pure).

use crate::agents::AgentStates;
use crate::api::backups::Known;
use crate::observe::{claims, volumes};
use quorate_planner::backups::{self, Mount};
use quorate_planner::health::volumes::{Data, data};
use quorate_planner::model::{
    Claim, ClaimPhase, Directory, DirectoryState, Inputs, NodeName, Place, Time, VolumeSource,
};
use quorate_planner::safety::volumes::{expiry, loss_of_directory, loss_of_volume, user};
use quorate_proto::v1::{ClaimUser, FileSystem, LocalCopy, VolumeDisk, VolumeLine, VolumeState};
use quorate_proto::volumes::DirectoryPath;
use quorate_state::ClusterRecord;

/// All that is known about a cluster's volumes.
pub struct Volumes<'a> {
    pub record: &'a ClusterRecord,
    pub cx: Inputs<'a>,
    pub backups: &'a Known,
    /// `None` if the pods are unknown.
    pub mounts: Option<Vec<Mount>>,
    agents: &'a AgentStates,
    users: &'a [ClaimUser],
}

impl<'a> Volumes<'a> {
    pub fn new(
        backups: &'a Known,
        record: &'a ClusterRecord,
        cx: Inputs<'a>,
        agents: &'a AgentStates,
    ) -> Self {
        let users = volumes::users(&record.spec, agents, cx.now);
        Volumes {
            record,
            cx,
            backups,
            mounts: users.map(claims::mounts),
            agents,
            users: users.unwrap_or_default(),
        }
    }

    pub fn lines(&self) -> Vec<VolumeLine> {
        let volumes = &self.cx.facts.volumes;
        let is_unclaimed = |(node, directory): &(&NodeName, &Directory)| {
            volumes.listing.known().is_some()
                && [DirectoryState::InUse, DirectoryState::Retired].contains(&directory.state)
                && user(self.cx, node, directory).is_none()
        };
        let unclaimed = volumes.directories().filter(is_unclaimed);
        let of_claims = volumes.claims().iter().map(|claim| self.of_claim(claim));
        of_claims
            .chain(unclaimed.map(|(node, it)| self.of_directory(node, it)))
            .collect()
    }

    pub fn state(&self, claim: &Claim) -> VolumeState {
        match claim.phase {
            ClaimPhase::Unbound | ClaimPhase::Scheduled => VolumeState::Pending,
            ClaimPhase::Deleted => VolumeState::Deleted,
            ClaimPhase::Retained => VolumeState::Retained,
            ClaimPhase::Bound if data(self.cx, claim) == Data::Missing => VolumeState::Missing,
            ClaimPhase::Bound if claim.hold.is_some() => VolumeState::Held,
            ClaimPhase::Bound => VolumeState::Bound,
        }
    }

    /// A hostPath volume without an affinity is where its pods run.
    pub fn place(&self, claim: &Claim) -> Option<Place> {
        let of_pods = || backups::source(self.cx, claim, self.mounts.as_ref()?).ok();
        Some(Place {
            node: claim.node.clone().or_else(of_pods)?,
            path: claim.path.clone().unwrap_or_default(),
        })
    }

    /// The bytes that a volume uses and its file system, as the node has last reported them, even if the node is down now.
    pub fn usage(&self, place: &Place) -> Option<(Option<u64>, FileSystem)> {
        let report = self.agents.get(&place.node.0)?.report.as_ref()?;
        let disk: &VolumeDisk = report.volumes.as_ref()?;
        let root = DirectoryPath::parse(&place.path).map(|it| it.root);
        let of_root = root.and_then(|root| disk.other_roots.get(root).copied());
        let own = disk.directories.iter().find(|it| it.path == place.path);
        let own = own.map(|it| (it.used_bytes, of_root.or(disk.file_system)));
        let other = disk.paths.iter().find(|it| it.path == place.path);
        let (used, file_system) = own.or(other.map(|it| (it.used_bytes, it.file_system)))?;
        Some((used, file_system.unwrap_or_default()))
    }

    fn of_claim(&self, claim: &Claim) -> VolumeLine {
        let volumes = &self.cx.facts.volumes;
        let place = self.place(claim);
        let is_live = claim.phase != ClaimPhase::Deleted && claim.phase != ClaimPhase::Retained;
        let directory = place.as_ref().and_then(|place| volumes.directory(place));
        let kept_until = directory.filter(|_| claim.phase == ClaimPhase::Deleted);
        VolumeLine {
            cluster: self.record.name.clone(),
            claim: claim.name.clone(),
            state: self.state(claim).to_string(),
            storage_class: claim.storage_class.clone(),
            provisioned: claim.source == VolumeSource::Own,
            requested_bytes: claim.requested_bytes,
            used_bytes: place.as_ref().and_then(|place| self.usage(place)?.0),
            workloads: claims::workloads(
                self.users
                    .iter()
                    .filter(|it| is_live && it.claim == claim.name),
            ),
            newest_backup: match is_live {
                true => self.backups.newest_of(&claim.uid),
                false => self.backups.last_of(&claim.uid),
            },
            copies: self.copies(claim),
            kept_until_unix_ms: kept_until
                .and_then(|it| expiry(self.cx, it))
                .map_or(0, unix_ms),
            problems: Vec::new(),
            loss: self.loss(claim).unwrap_or_default(),
            node: place.map(|place| place.node.0).unwrap_or_default(),
            path: claim.path.clone().unwrap_or_default(),
        }
    }

    fn loss(&self, claim: &Claim) -> Option<String> {
        let directories = self.cx.facts.volumes.directories();
        let mut own = directories.filter(|(_, it)| it.claim_uid == claim.uid);
        loss_of_volume(self.cx, claim)
            .or_else(|| own.find_map(|(node, it)| loss_of_directory(self.cx, node, it)))
    }

    fn copies(&self, claim: &Claim) -> Vec<LocalCopy> {
        let copy = |(_, directory): (&NodeName, &Directory)| {
            let is_copy =
                directory.claim_uid == claim.uid && directory.state == DirectoryState::Copy;
            Some(LocalCopy {
                id: DirectoryPath::parse(&directory.path)
                    .filter(|_| is_copy)?
                    .id?
                    .to_owned(),
                taken_unix_ms: unix_ms(directory.since),
                used_bytes: directory.used_bytes,
            })
        };
        let mut copies = Vec::from_iter(self.cx.facts.volumes.directories().filter_map(copy));
        copies.sort_by(|a, b| b.id.cmp(&a.id));
        copies
    }

    fn of_directory(&self, node: &NodeName, directory: &Directory) -> VolumeLine {
        let kept_until = expiry(self.cx, directory);
        let state = kept_until.map_or(VolumeState::Unclaimed, |_| VolumeState::Deleted);
        VolumeLine {
            cluster: self.record.name.clone(),
            claim: directory.claim.clone(),
            state: state.to_string(),
            node: node.0.clone(),
            path: directory.path.clone(),
            provisioned: true,
            used_bytes: directory.used_bytes,
            newest_backup: self.backups.last_of(&directory.claim_uid),
            kept_until_unix_ms: kept_until.map_or(0, unix_ms),
            loss: loss_of_directory(self.cx, node, directory).unwrap_or_default(),
            ..VolumeLine::default()
        }
    }
}

pub(super) fn unix_ms(time: Time) -> i64 {
    i64::try_from(time.0).unwrap_or(i64::MAX)
}
