//! Reads the backups of version 0.5.0 and earlier as restore points. Those releases kept two catalogs, and knew no sites:
//!
//! ```text
//! CLUSTER/ID.json, CLUSTER/ID.tar.age                         <- a backup of the cluster
//! CLUSTER/volumes/ID.json, CLUSTER/volumes/ID-UID.tar.age     <- the volumes that were copied at one instant
//! CLUSTER/artifacts/DIGEST-KEYS.age
//! ```
//!
//! Each entry of either kind becomes a point, with the newest snapshot and data up to its time. A cluster is one site, which has its ID.

use super::files::{Files, entries};
use super::layout::{self, ARTIFACTS, VOLUMES, time_ms};
use quorate_planner::history::{Content, Data, Point, PointClaim, Site};
use quorate_planner::model::{ClaimUid, Reading, Time};
use quorate_proto::v1::{Problem, SnapshotInfo, VolumeBackup};
use quorate_proto::volumes::is_uid;
use quorate_state::backups::snapshot_of;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

const FORMAT_VERSION: u32 = 1;

#[derive(Default, Deserialize)]
#[serde(default)]
struct ClusterEntry {
    format: u32,
    cluster: String,
    cluster_id: String,
    revision: u64,
    snapshot: SnapshotInfo,
    recipients: String,
    artifacts: Vec<String>,
    coordinator_packages: BTreeMap<String, String>,
    /// Version 0.4.0 and earlier do not list them.
    claims: Option<Vec<ClaimEntry>>,
    addons: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ClaimEntry {
    name: String,
    uid: String,
    node: String,
    is_on_disk: bool,
    left_out: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct VolumesEntry {
    format: u32,
    id: String,
    cluster_id: String,
    node: String,
    recipients: String,
    addons: String,
    /// By the claim's UID.
    volumes: BTreeMap<String, VolumeBackup>,
    paths: BTreeMap<String, String>,
}

pub(super) fn points(
    files: &dyn Files,
    cluster: &str,
    unreadable: &mut Vec<String>,
) -> Result<Vec<Point>, Problem> {
    let root = format!("{cluster}/");
    let backups = entries(files, &root, unreadable, |it: &ClusterEntry, name| {
        let mut digests = it.artifacts.iter().chain([&it.recipients]);
        it.format == FORMAT_VERSION
            && format!("{}/{}.json", it.cluster, it.snapshot.id) == name
            && digests.all(|digest| layout::is_digest(digest))
    })?;
    let folder = format!("{root}{VOLUMES}");
    let copies = entries(files, &folder, unreadable, |it: &VolumesEntry, name| {
        it.format == FORMAT_VERSION
            && format!("{folder}{}.json", it.id) == name
            && it.volumes.keys().all(|uid| is_uid(uid))
    })?;

    let backups = Vec::from_iter(backups.into_iter().map(of_cluster));
    let copies = Vec::from_iter(copies.iter().map(|entry| of_volumes(cluster, entry)));
    let with_snapshot = |copy: &Point| {
        let same = backups.iter().filter(|it| it.site == copy.site);
        let earlier = same.take_while(|it| it.number <= copy.number).last();
        earlier.map_or(copy.clone(), |backup| with_later_data(backup, copy))
    };
    let mut points = Vec::from_iter(copies.iter().map(with_snapshot));
    points.extend(backups.iter().cloned());
    for point in &mut points {
        add_data(point, &copies);
    }
    Ok(points)
}

fn at(ms: u64) -> Reading {
    Reading {
        wall: Time(ms),
        ..Reading::default()
    }
}

fn dated(id: &str, cluster: &str, cluster_id: &str) -> Point {
    let ms = time_ms(id).unwrap_or_default();
    Point {
        id: id.to_owned(),
        cluster: cluster.to_owned(),
        cluster_id: cluster_id.to_owned(),
        site: Site {
            id: cluster_id.to_owned(),
            ..Site::default()
        },
        number: ms,
        taken: at(ms),
        written: at(ms),
        ..Point::default()
    }
}

fn of_cluster(entry: ClusterEntry) -> Point {
    let (cluster, id, keys) = (&entry.cluster, &entry.snapshot.id, &entry.recipients);
    let artifact = |sha256: &String| {
        let path = format!("{cluster}/{ARTIFACTS}{sha256}-{keys}.age");
        (sha256.clone(), path)
    };
    let claim = |claim: &ClaimEntry| PointClaim {
        name: claim.name.clone(),
        uid: ClaimUid(claim.uid.clone()),
        node: claim.node.clone(),
        is_on_disk: claim.is_on_disk,
        left_out: Some(claim.left_out.clone()).filter(|why| !why.is_empty()),
        ..PointClaim::default()
    };
    Point {
        revision: entry.revision,
        addons: entry.addons,
        recipients: keys.clone(),
        snapshot: snapshot_of(&entry.snapshot),
        archive: Some(format!("{cluster}/{id}.tar.age")),
        artifacts: entry.artifacts.iter().map(artifact).collect(),
        coordinator_packages: entry.coordinator_packages,
        claims: entry.claims.iter().flatten().map(claim).collect(),
        claims_unknown: entry.claims.is_none(),
        entries: [format!("{cluster}/{id}.json")].into(),
        ..dated(id, cluster, &entry.cluster_id)
    }
}

fn of_volumes(cluster: &str, entry: &VolumesEntry) -> Point {
    let stem = format!("{cluster}/{VOLUMES}{}", entry.id);
    let claim = |(uid, backup): (&String, &VolumeBackup)| PointClaim {
        name: backup.claim.clone(),
        uid: ClaimUid(uid.clone()),
        is_on_disk: true,
        data: Some(Data {
            id: entry.id.clone(),
            site: entry.cluster_id.clone(),
            content: Content::Archive(format!("{stem}-{uid}.tar.age")),
            taken: at(backup.taken_unix_ms.unsigned_abs()),
            bytes: backup.bytes,
            sent_bytes: backup.bytes,
            consistency: backup.consistency.parse().unwrap_or_default(),
            paused_ms: backup.paused_ms,
            node: entry.node.clone(),
            path: entry.paths.get(uid).cloned(),
            addons: entry.addons.clone(),
            recipients: entry.recipients.clone(),
            entry: Some(format!("{stem}.json")),
            ..Data::default()
        }),
        ..PointClaim::default()
    };
    Point {
        claims: entry.volumes.iter().map(claim).collect(),
        entries: [format!("{stem}.json")].into(),
        ..dated(&entry.id, cluster, &entry.cluster_id)
    }
}

fn with_later_data(backup: &Point, copy: &Point) -> Point {
    let mut point = Point {
        id: copy.id.clone(),
        number: copy.number,
        written: copy.written,
        entries: &backup.entries | &copy.entries,
        ..backup.clone()
    };
    let is_new = |claim: &&PointClaim| backup.claim(&claim.uid).is_none();
    let later = |claim: &PointClaim| PointClaim {
        is_after_snapshot: !backup.claims_unknown,
        ..claim.clone()
    };
    (point.claims).extend(copy.claims.iter().filter(is_new).map(later));
    point
}

/// Gives each claim its newest data up to the time of the point. A point that does not list its claims gets all that have any.
fn add_data(point: &mut Point, copies: &[Point]) {
    let is_earlier = |copy: &&Point| copy.site == point.site && copy.number <= point.number;
    let mut newest = BTreeMap::new();
    for claim in copies.iter().filter(is_earlier).flat_map(|it| &it.claims) {
        newest.insert(&claim.uid, claim);
    }
    let listed = BTreeSet::from_iter(point.claims.iter().map(|claim| claim.uid.clone()));
    for claim in &mut point.claims {
        claim.data = newest.get(&claim.uid).and_then(|it| it.data.clone());
    }
    if point.claims_unknown {
        let unlisted = newest.into_values().filter(|it| !listed.contains(&it.uid));
        point.claims.extend(unlisted.cloned());
    }
}
