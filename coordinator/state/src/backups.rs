//! What the coordinator knows of a cluster's backups. The location is the record of what has been backed up.

use quorate_planner::history::age::Observer;
use quorate_planner::history::{Data, History, Point, PointClaim, Snapshot};
use quorate_planner::model::{ClaimUid, Time};
use quorate_proto::v1::{BackupStatus, Problem, RestorePoint, SnapshotInfo, VolumeBackup};
use quorate_store::{Key, Kind};
use quorate_text::names::named;
use quorate_text::units::{bytes, rfc3339};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How a cluster came from a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    /// It tells two restores of the same point apart.
    pub id: String,
    /// The ID of the restore point, until the coordinator is restored.
    pub point: Option<String>,
    pub is_rehearsal: bool,
}

/// They are stored, so that each stays until a backup has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failures {
    pub point: Option<Problem>,
    pub claims: BTreeMap<ClaimUid, Problem>,
}

impl Failures {
    /// It is deleted with the cluster.
    pub fn key(cluster: &str) -> Key {
        Key::new(Kind::Source, &[cluster, "backup-failures"])
    }
}

/// The record of the secret from which nodes get the keys that name chunks. It reads no data. It is deleted with the cluster.
pub fn chunk_secret_key(cluster: &str) -> Key {
    Key::new(Kind::Source, &[cluster, "backup-chunk-secret"])
}

/// What the site that takes the restore points reports.
#[derive(Clone, Debug, Default)]
pub struct SiteReport {
    pub location: String,
    /// `None` until the location has been read.
    pub history: Option<Arc<History>>,
    pub failures: Failures,
    /// A point is due, and may be waiting for an operation.
    pub is_due: bool,
    pub progress: Option<Progress>,
    /// The size of the cluster's files at the location.
    pub stored_bytes: u64,
    /// The URL of a point's entry that cannot be read.
    pub unreadable: Option<String>,
    /// What the last heartbeat has found wrong with the location.
    pub notice: Option<Problem>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Such as "sending default/data".
    pub activity: String,
    pub sent_bytes: u64,
    /// It is 0 if that is unknown.
    pub total_bytes: u64,
}

pub fn snapshot_of(info: &SnapshotInfo) -> Snapshot {
    Snapshot {
        id: info.id.clone(),
        taken_unix_ms: info.taken_unix_ms,
        bytes: info.bytes,
        sha256: info.sha256.clone(),
        revision: info.revision,
        etcd_version: info.etcd_version.clone(),
    }
}

pub fn snapshot_info(snapshot: &Snapshot) -> SnapshotInfo {
    SnapshotInfo {
        id: snapshot.id.clone(),
        taken_unix_ms: snapshot.taken_unix_ms,
        bytes: snapshot.bytes,
        sha256: snapshot.sha256.clone(),
        revision: snapshot.revision,
        etcd_version: snapshot.etcd_version.clone(),
        location: String::new(),
    }
}

/// It is 0 if the time is unknown.
pub fn unix_ms(time: Option<Time>) -> i64 {
    time.and_then(|time| i64::try_from(time.0).ok())
        .unwrap_or_default()
}

pub fn volume_backup(claim: &PointClaim, data: &Data, observer: Observer<'_>) -> VolumeBackup {
    VolumeBackup {
        id: data.id.clone(),
        claim: claim.name.clone(),
        taken_unix_ms: unix_ms(observer.time_of_data(data)),
        bytes: data.bytes,
        consistency: data.consistency.to_string(),
        paused_ms: data.paused_ms,
        apart: data.is_apart,
        sent_bytes: data.sent_bytes,
    }
}

/// Describes a point for people.
pub fn restore_point(point: &Point, observer: Observer<'_>) -> RestorePoint {
    let application = point.application.clone().unwrap_or_default();
    let volume = |(claim, data)| volume_backup(claim, data, observer);
    RestorePoint {
        id: point.id.clone(),
        cluster: point.cluster.clone(),
        site: point.site.id.clone(),
        endpoint: point.site.endpoint.clone(),
        created_unix_ms: unix_ms(observer.time_of_point(point)),
        data_unix_ms: unix_ms(observer.oldest(point)),
        application: application.name,
        application_version: application.version,
        complete: point.is_complete(),
        gaps: gaps(point, observer),
        notes: notes(point),
        bytes: point.snapshot.bytes + point.data().map(|(_, data)| data.bytes).sum::<u64>(),
        volumes: point.data().map(volume).collect(),
    }
}

fn notes(point: &Point) -> Vec<String> {
    let apart = point.data().filter(|(_, data)| data.is_apart);
    let names = Vec::from_iter(apart.map(|(claim, _)| &claim.name));
    let note = || {
        format!(
            "the data of {} is of another instant than the rest of its application, because no common pause was possible",
            named(&names)
        )
    };
    Vec::from_iter((!names.is_empty()).then(note))
}

/// What keeps the point from being complete, in sentences.
pub fn gaps(point: &Point, observer: Observer<'_>) -> Vec<String> {
    let of_claim = |claim: &PointClaim| {
        let name = &claim.name;
        let what = match &claim.data {
            None => format!("it has no data of {name}"),
            Some(data) if data.is_damaged() => {
                return format!("the data of {name} has a pack that is missing or damaged");
            }
            Some(data) => {
                let time = rfc3339(unix_ms(observer.time_of_data(data)));
                format!("the data of {name} from {time} stands in")
            }
        };
        match &claim.failure {
            Some(cause) => format!("{what}: {cause}"),
            None => what,
        }
    };
    let of_cluster = [
        (point.archive.is_none(), "it has no snapshot of the cluster"),
        (point.claims_unknown, "the cluster's claims were unknown"),
    ];
    let of_cluster = of_cluster.into_iter().filter(|(applies, _)| *applies);
    let incomplete = point.claims.iter().filter(|claim| claim.is_incomplete());
    let of_cluster = of_cluster.map(|(_, gap)| gap.to_owned());
    of_cluster.chain(incomplete.map(of_claim)).collect()
}

pub trait ShowsProgress {
    /// Such as "sending default/data, 3 MiB". `None` unless a backup is running.
    fn progress(&self) -> Option<String>;
}

impl ShowsProgress for BackupStatus {
    fn progress(&self) -> Option<String> {
        let amount = match (self.uploaded_bytes, self.total_bytes) {
            (0, 0) => String::new(),
            (sent, 0) => format!(", {}", bytes(sent)),
            (sent, total) => format!(", {} of {}", bytes(sent.min(total)), bytes(total)),
        };
        (!self.activity.is_empty()).then(|| format!("{}{amount}", self.activity))
    }
}
