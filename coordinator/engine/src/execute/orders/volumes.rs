//! Builds the orders that change claims and directories.

use quorate_planner::model::{
    Claim, ClaimChange, ClaimPhase, Directory, DirectoryChange, DirectoryState, LocalClass, Place,
    Release, VolumeSource,
};
use quorate_proto::v1::order::Action;
use quorate_proto::v1::{self, ChangeClaims, ChangeDirectories, CopyVolumes, ReceiveVolume};
use quorate_spec::Spec;
use quorate_spec::volumes::DEFAULT_PAUSE_SECONDS;

pub fn change_directories(changes: &[DirectoryChange]) -> Action {
    let mut order = ChangeDirectories::default();
    for change in changes {
        match change {
            DirectoryChange::Make(new) => order.make.push(directory(new)),
            DirectoryChange::Mark(marked) => order.mark.push(directory(marked)),
            DirectoryChange::Delete(path) => order.delete.push(path.clone()),
        }
    }
    Action::ChangeDirectories(order)
}

pub fn change_claims(changes: &[ClaimChange]) -> Action {
    let mut order = ChangeClaims::default();
    for change in changes {
        match change {
            ClaimChange::SetClass(class) => order.set_local_class(match class {
                LocalClass::Absent => v1::LocalClass::Absent,
                LocalClass::Present => v1::LocalClass::Present,
                LocalClass::Default => v1::LocalClass::Default,
            }),
            ClaimChange::Provision(new, place) => order.provision.push(claim_at(new, Some(place))),
            ClaimChange::Reschedule(stuck) => order.reschedule.push(claim(stuck)),
            ClaimChange::Grow(grown) => order.grow.push(claim(grown)),
            ClaimChange::Forget(deleted) => order.forget.push(claim(deleted)),
        }
    }
    Action::ChangeClaims(order)
}

pub fn hold(claims: &[Claim]) -> Action {
    Action::ChangeClaims(ChangeClaims {
        hold: claims.iter().map(claim).collect(),
        ..ChangeClaims::default()
    })
}

pub fn release(releases: &[Release]) -> Action {
    let releases = releases.iter();
    Action::ChangeClaims(ChangeClaims {
        release: releases
            .map(|it| claim_at(&it.claim, it.to.as_ref()))
            .collect(),
        ..ChangeClaims::default()
    })
}

pub fn recreate(deleted: &Claim, place: &Place) -> Action {
    Action::ChangeClaims(ChangeClaims {
        recreate: vec![v1::Claim {
            definition: deleted.definition.clone(),
            ..claim_at(deleted, Some(place))
        }],
        ..ChangeClaims::default()
    })
}

pub fn carry(from: &Claim, to: &Directory) -> Action {
    Action::ReceiveVolume(ReceiveVolume {
        directory: Some(directory(to)),
        transfer: String::new(),
        from: Some(claim(from)),
        resumption: None,
    })
}

pub fn copy(spec: &Spec, copies: &[(Claim, Directory)]) -> Action {
    let copy = |(from, to): &(Claim, Directory)| v1::VolumeCopy {
        claim: Some(claim(from)),
        to: Some(directory(to)),
    };
    Action::CopyVolumes(CopyVolumes {
        volumes: copies.iter().map(copy).collect(),
        max_pause_ms: max_pause_ms(spec),
    })
}

pub fn back_up(spec: &Spec, claims: &[Claim], transfer: String) -> Action {
    Action::SendBackup(v1::SendBackup {
        claims: claims.iter().map(claim).collect(),
        max_pause_ms: max_pause_ms(spec),
        transfer,
    })
}

fn max_pause_ms(spec: &Spec) -> u32 {
    let settings = spec.volume_backups.as_ref();
    1_000 * settings.map_or(DEFAULT_PAUSE_SECONDS, |it| it.max_pause_seconds)
}

fn claim_at(of: &Claim, place: Option<&Place>) -> v1::Claim {
    claim(&Claim {
        node: place.map(|place| place.node.clone()),
        path: place.map(|place| place.path.clone()),
        ..of.clone()
    })
}

fn claim(claim: &Claim) -> v1::Claim {
    let phase = match claim.phase {
        ClaimPhase::Unbound => v1::ClaimPhase::Unbound,
        ClaimPhase::Scheduled => v1::ClaimPhase::Scheduled,
        ClaimPhase::Bound => v1::ClaimPhase::Bound,
        ClaimPhase::Deleted => v1::ClaimPhase::Deleted,
        ClaimPhase::Retained => v1::ClaimPhase::Retained,
    };
    let source = match claim.source {
        VolumeSource::Elsewhere => v1::VolumeSource::Unspecified,
        VolumeSource::Own => v1::VolumeSource::Own,
        VolumeSource::Path => v1::VolumeSource::Path,
        VolumeSource::Driver => v1::VolumeSource::Driver,
        VolumeSource::Block => v1::VolumeSource::Block,
    };
    v1::Claim {
        name: claim.name.clone(),
        uid: claim.uid.0.clone(),
        phase: phase.into(),
        storage_class: claim.storage_class.clone(),
        requested_bytes: claim.requested_bytes,
        source: source.into(),
        node: claim.node.clone().unwrap_or_default().0,
        path: claim.path.clone().unwrap_or_default(),
        volume_uid: claim.volume_uid.clone(),
        hold: claim.hold.as_ref().map(|hold| v1::Hold {
            id: hold.id.clone(),
            after_restore: hold.after_restore,
            stopped: hold.stopped,
        }),
        ..v1::Claim::default()
    }
}

pub fn directory(directory: &Directory) -> v1::VolumeDirectory {
    let state = match directory.state {
        DirectoryState::InUse => v1::DirectoryState::InUse,
        DirectoryState::Retired => v1::DirectoryState::Retired,
        DirectoryState::Copy => v1::DirectoryState::Copy,
        DirectoryState::Staged => v1::DirectoryState::Staged,
        DirectoryState::Restored => v1::DirectoryState::Restored,
        DirectoryState::Outgoing => v1::DirectoryState::Outgoing,
        DirectoryState::Abandoned => v1::DirectoryState::Abandoned,
    };
    v1::VolumeDirectory {
        path: directory.path.clone(),
        claim: directory.claim.clone(),
        claim_uid: directory.claim_uid.0.clone(),
        state: state.into(),
        since_unix_ms: i64::try_from(directory.since.0).unwrap_or(i64::MAX),
        used_bytes: directory.used_bytes,
        ..v1::VolumeDirectory::default()
    }
}
