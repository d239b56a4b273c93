//! How much of a disk with volumes stays free. That depends on who else writes to it, and on when the kubelet acts.

use crate::etcd::standalone;
use crate::host::kubelet_settings::{self, KubeletSettings};
use crate::instance::Instance;
use crate::kubeadm::etcd_manifest;
use crate::kubernetes::claims::objects::bytes;
use crate::paths::Paths;
use rustix::fs::StatVfs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The distance between two levels is one part in so many of the disk.
const STEP_SHARE: u64 = 50;
/// The fastest writers need a good part of a second for this.
const MAX_STEP: u64 = 2 << 30;
/// This has room for a few of etcd's log files of 64 MiB, and for a copy of its database.
const MIN_SHARED_STEP: u64 = 512 << 20;
/// The floor precedes a threshold of eviction of at most one part in so many. Above a higher one, it would stop pods that have room.
const PRECEDED_SHARE: u64 = 20;
/// The kubelet's signals of disk pressure, with their default thresholds.
const NODEFS: (&str, &str) = ("nodefs.available", "10%");
const IMAGEFS: (&str, &str) = ("imagefs.available", "15%");
/// By default, the kubelet deletes unused images from this usage on.
const COLLECTION_PERCENT: u64 = 85;

/// Amounts of free space, in bytes and in rising order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Levels {
    /// Pods cannot write below it. It is 0 on a disk that has only volumes, where the file system itself refuses them.
    pub floor: u64,
    /// Below it, pods will soon get errors or be evicted.
    pub low: u64,
    /// A copy leaves this much. It is above `low`, so that a backup never costs an update's copy its place.
    pub reserve: u64,
}

/// Who writes to a file system besides the volumes.
#[derive(Clone, Copy, Default)]
pub struct Sharers {
    pub etcd: bool,
    /// The agent or the coordinator.
    quorate: bool,
    kubelet: bool,
    images: bool,
}

impl Sharers {
    pub fn of(paths: &Paths, device: u64) -> Sharers {
        let is_here = |path: &Path| path.metadata().is_ok_and(|it| it.dev() == device);
        let manifest = std::fs::read_to_string(paths.etcd_manifest()).ok();
        let of_pod = manifest.and_then(|it| etcd_manifest::data_dir(&it).ok());
        let standalone = [paths, &paths.of(Instance::Coordinator)].map(standalone::data_folder);
        let mut members = standalone.into_iter().chain(of_pod.map(|it| paths.at(&it)));
        Sharers {
            etcd: members.any(|it| is_here(&it.join("member"))),
            quorate: is_here(&paths.state()) || is_here(&paths.at("/var/lib/quorate")),
            kubelet: is_here(&paths.at("/var/lib/kubelet")),
            images: is_here(&paths.at("/var/lib/containerd")),
        }
    }

    fn any(self) -> bool {
        self.etcd || self.quorate || self.kubelet || self.images
    }
}

impl Levels {
    pub fn of(paths: &Paths, sharers: Sharers, disk: &StatVfs) -> Levels {
        let size = disk.f_blocks.saturating_mul(disk.f_frsize);
        Levels::new(size, sharers, &kubelet_settings::with_disk_flags(paths))
    }

    fn new(size: u64, sharers: Sharers, kubelet: &KubeletSettings) -> Levels {
        let min_step = if sharers.any() { MIN_SHARED_STEP } else { 0 };
        let step = (size / STEP_SHARE).clamp(min_step, MAX_STEP);
        let signals = [
            sharers.kubelet.then_some(NODEFS),
            sharers.images.then_some(IMAGEFS),
        ];
        let thresholds = signals.into_iter().flatten();
        let thresholds = thresholds.map(|signal| evicts_below(kubelet, signal, size));
        let eviction = thresholds.max().unwrap_or_default();
        // Unused images pile up until the kubelet deletes them. No pod may be refused for their room.
        let collection = collects_below(kubelet, size).filter(|_| sharers.images);
        let after_collection = collection.map_or(u64::MAX, |it| it.saturating_sub(step));
        let floor = match sharers.any() {
            false => 0,
            true if eviction > size / PRECEDED_SHARE => step.min(eviction),
            true => (eviction + step).min(after_collection).max(step),
        };
        let low = floor.max(eviction) + step;
        Levels {
            floor,
            low,
            reserve: low + step / 2,
        }
    }
}

pub fn free_bytes(disk: &StatVfs) -> u64 {
    disk.f_bavail.saturating_mul(disk.f_frsize)
}

/// A signal that `evictionHard` leaves out has no threshold.
fn evicts_below(kubelet: &KubeletSettings, (signal, default): (&str, &str), size: u64) -> u64 {
    let chosen = kubelet.eviction_hard.as_ref();
    let has_defaults = chosen.is_none() || kubelet.merge_default_eviction_settings;
    let hard = chosen.and_then(|it| it.get(signal)).map(String::as_str);
    let hard = hard.or(has_defaults.then_some(default));
    let soft = kubelet.eviction_soft.as_ref().and_then(|it| it.get(signal));
    let thresholds = hard.into_iter().chain(soft.map(String::as_str));
    let amounts = thresholds.map(|threshold| amount(threshold, size).min(size));
    amounts.max().unwrap_or_default()
}

fn amount(threshold: &str, size: u64) -> u64 {
    match threshold.strip_suffix('%') {
        // This turns the threshold off.
        Some("100") => 0,
        Some(percent) => (percent.parse::<f64>().unwrap_or(0.0) * (size / 100) as f64) as u64,
        None => bytes(threshold),
    }
}

/// `None` if the kubelet never deletes images for their room.
fn collects_below(kubelet: &KubeletSettings, size: u64) -> Option<u64> {
    let used = kubelet.image_gc_high_threshold_percent;
    let used = used.unwrap_or(COLLECTION_PERCENT);
    (used < 100).then(|| size / 100 * (100 - used))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{temp_paths, write_private};
    use crate::yaml::parse_yaml;

    const GIB: u64 = 1 << 30;
    const NEW_CLUSTER: &str = "evictionHard: {nodefs.available: 5%, imagefs.available: 5%}";
    const ONE_DISK: Sharers = Sharers {
        etcd: true,
        quorate: true,
        kubelet: true,
        images: true,
    };

    fn levels(size: u64, sharers: Sharers, kubelet: &str) -> Levels {
        Levels::new(
            size,
            sharers,
            &parse_yaml::<Option<_>>(kubelet)
                .unwrap()
                .unwrap_or_default(),
        )
    }

    #[test]
    fn pods_are_refused_after_images_are_collected_and_before_any_is_evicted() {
        for size in [8, 20, 100, 2_000].map(|it| it * GIB) {
            let Levels { floor, .. } = levels(size, ONE_DISK, NEW_CLUSTER);
            assert!(
                size / 20 + GIB / 4 < floor && floor < size * 15 / 100,
                "{size}"
            );
        }
    }

    #[test]
    fn a_flag_of_the_kubelet_replaces_the_thresholds_of_its_file() {
        let (_root, paths) = temp_paths();
        let flags = r#"KUBELET_KUBEADM_ARGS="--eviction-hard=memory.available<1Gi,nodefs.available<1% --v=1""#;
        write_private(&paths, "/var/lib/kubelet/config.yaml", NEW_CLUSTER);
        write_private(&paths, "/var/lib/kubelet/kubeadm-flags.env", flags);
        let kubelet = kubelet_settings::with_disk_flags(&paths);
        assert_eq!(Levels::new(100 * GIB, ONE_DISK, &kubelet).floor / GIB, 3);
    }

    #[test]
    fn the_levels_follow_the_kubelet_and_the_other_users_of_the_disk() {
        let etcd = Sharers {
            etcd: true,
            ..Sharers::default()
        };
        let images_elsewhere = Sharers {
            images: false,
            ..ONE_DISK
        };
        let never = "{evictionHard: {imagefs.available: 100%}, imageGCHighThresholdPercent: 100}";
        let soft = "{evictionHard: {}, evictionSoft: {nodefs.available: 3Gi}}";
        let merged = "{evictionHard: {}, mergeDefaultEvictionSettings: true}";
        for (sharers, kubelet, expected) in [
            (ONE_DISK, NEW_CLUSTER, [7, 9, 10]),
            (ONE_DISK, "{}", [2, 17, 18]),
            (ONE_DISK, merged, [2, 17, 18]),
            (images_elsewhere, "{}", [2, 12, 13]),
            (ONE_DISK, never, [2, 4, 5]),
            (ONE_DISK, soft, [5, 7, 8]),
            (etcd, "{}", [2, 4, 5]),
            (Sharers::default(), "{}", [0, 2, 3]),
        ] {
            let found = levels(100 * GIB, sharers, kubelet);
            let found = [found.floor, found.low, found.reserve].map(|it| it / GIB);
            assert_eq!(found, expected, "{kubelet}");
        }
    }
}
