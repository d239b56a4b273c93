//! The problems of volumes that lack room (pure).

use super::kept;
use super::lines::Volumes;
use quorate_planner::model::{Claim, ClaimPhase, Place, VolumeSource};
use quorate_proto::v1::{Code, FileSystem, Problem};
use quorate_text::units::bytes;

/// A smaller volume is not what fills a disk, whose own condition says that it is full.
const NOTABLE_SHARE: u64 = 20;
/// The warning comes when less than one part in so many is free. Many kubelets evict pods soon after.
const LOW_SHARE: u64 = 6;
/// A file system refuses writes before its last byte is gone, and other writers free a little now and then.
const NEXT_TO_NOTHING: u64 = 16 << 20;

pub fn outgrown(volumes: &Volumes<'_>, claim: &Claim) -> Option<Problem> {
    let place = volumes.place(claim)?;
    let used = volumes.usage(&place)?.0?;
    (used > claim.requested_bytes).then(|| {
        let what = format!(
            "{} uses {} on {}, and has asked for {}",
            claim.name,
            bytes(used),
            place.node,
            bytes(claim.requested_bytes)
        );
        Problem::new(Code::VolumeOutgrown, what)
            .because("a volume is limited only by its disk")
            .next(advice_on_growth(claim, &volumes.record.name))
    })
}

/// The class of a volume that quorate has not made may not let it grow.
fn advice_on_growth(claim: &Claim, cluster: &str) -> String {
    let name = &claim.name;
    match claim.source == VolumeSource::Own {
        true => format!("raise its size in the chart's settings, or with Enlarge under Volumes in the console, or: quorate volume grow {name} SIZE --cluster {cluster}"),
        false => "delete data that you do not need, or enlarge the claim if its storage class allows that".to_owned(),
    }
}

/// What the volume uses together with what its disk has free.
pub fn largest_size(volumes: &Volumes<'_>, claim: &Claim) -> Option<u64> {
    let (used, disk) = volumes.usage(&volumes.place(claim)?)?;
    (size(&disk) > 0).then_some(used?.saturating_add(disk.free_bytes))
}

/// The volume is full, or it fills its disk.
pub fn of_disk(volumes: &Volumes<'_>, claim: &Claim) -> Option<Problem> {
    let place = volumes.place(claim)?;
    let (used, disk) = volumes.usage(&place)?;
    let problem = full(claim, &place, &disk).or_else(|| low(claim, &place, used?, &disk))?;
    let cluster = &volumes.record.name;
    Some(kept::advise(problem, volumes.cx, cluster, &place.node.0))
}

fn size(disk: &FileSystem) -> u64 {
    disk.used_bytes.saturating_add(disk.free_bytes)
}

fn full(claim: &Claim, Place { node, path }: &Place, disk: &FileSystem) -> Option<Problem> {
    let is_own = claim.source == VolumeSource::Own;
    let floor = if is_own { disk.floor_bytes } else { 0 };
    let slack = NEXT_TO_NOTHING.min(size(disk) / 100);
    let free = bytes(disk.free_bytes);
    let cause = if disk.out_of_inodes {
        format!("its disk on {node} has no inode for another file")
    } else if disk.free_bytes >= floor.saturating_add(slack) {
        return None;
    } else if floor > 0 {
        let floor = bytes(floor);
        format!(
            "its disk on {node} has {free} free, and the node keeps the last {floor} for itself"
        )
    } else {
        format!("its disk on {node} has {free} free")
    };
    let what = format!(
        "the volume {} is full, so its pods cannot write",
        claim.name
    );
    let problem = Problem::new(Code::VolumeFull, what).because(cause);
    let mut next = format!(
        "enlarge the disk, or delete files that you do not need; the volume is {path} on {node}"
    );
    if floor > 0 {
        next += "\na database needs room to start and to delete rows: first delete other files on that disk, such as /var/lib/quorate-agent/spare-room";
    }
    (claim.phase == ClaimPhase::Bound).then(|| problem.next(next))
}

fn low(claim: &Claim, place: &Place, used: u64, disk: &FileSystem) -> Option<Problem> {
    let is_low = disk.free_bytes < disk.low_bytes.max(size(disk) / LOW_SHARE);
    let is_notable = used >= disk.used_bytes / NOTABLE_SHARE;
    let may_grow = match claim.phase == ClaimPhase::Bound {
        true => claim.requested_bytes.saturating_sub(used),
        false => 0,
    };
    let name = &claim.name;
    let node = &place.node;
    let free = bytes(disk.free_bytes);
    let of_etcd = match disk.holds_etcd {
        true => " that also has etcd's data",
        false => "",
    };
    let what = if is_low && is_notable {
        format!(
            "{name} uses {} of a disk on {node}{of_etcd}, and only {free} is free",
            bytes(used)
        )
    } else if disk.holds_etcd && may_grow > disk.free_bytes {
        format!(
            "{name} may grow by {} on a disk on {node}{of_etcd}, and only {free} is free",
            bytes(may_grow)
        )
    } else {
        return None;
    };
    let next = format!(
        "enlarge the disk, or carry the volumes to a larger machine: quorate node replace {node} NEW"
    );
    Some(Problem::new(Code::VolumeDiskLow, what).next(next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::model::NodeName;

    #[test]
    fn a_volume_is_full_at_its_floor_or_at_the_end_of_its_disk() {
        const GIB: u64 = 1 << 30;
        let place = Place {
            node: NodeName("n1".to_owned()),
            path: "/data".to_owned(),
        };
        let disk = |free_bytes, floor_bytes| FileSystem {
            used_bytes: 10 * GIB,
            free_bytes,
            floor_bytes,
            ..FileSystem::default()
        };
        let without_inodes = FileSystem {
            out_of_inodes: true,
            ..disk(GIB, 0)
        };
        for (source, disk, is_full) in [
            (VolumeSource::Own, disk(0, 0), true),
            (VolumeSource::Own, disk(GIB, 0), false),
            (VolumeSource::Own, disk(GIB, GIB), true),
            (VolumeSource::Own, disk(2 * GIB, GIB), false),
            (VolumeSource::Own, without_inodes, true),
            (VolumeSource::Own, FileSystem::default(), false),
            (VolumeSource::Path, disk(GIB, GIB), false),
            (VolumeSource::Path, disk(4096, GIB), true),
        ] {
            let claim = Claim {
                phase: ClaimPhase::Bound,
                source,
                ..Claim::default()
            };
            assert_eq!(full(&claim, &place, &disk).is_some(), is_full, "{disk:?}");
        }
    }
}
