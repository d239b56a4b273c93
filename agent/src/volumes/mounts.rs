//! Finds the kubelet's mounts of volumes in the kernel's table.

use crate::host::files;
use quorate_proto::v1::Problem;
use quorate_proto::volumes::DirectoryPath;
use std::path::{Path, PathBuf};

/// The fields of a line. The source is the mounted directory, as a path within its file system.
const SOURCE: usize = 3;
const MOUNT_POINT: usize = 4;
const OPTIONS: usize = 5;

/// One of quorate's volumes, as the kubelet has mounted it for a pod.
#[derive(Debug, PartialEq, Eq)]
pub struct PodMount {
    pub pod_uid: String,
    pub point: PathBuf,
}

pub struct Mounts(String);

impl Mounts {
    pub fn read() -> Result<Self, Problem> {
        Mounts::from_table("/proc/thread-self/mountinfo")
    }

    /// The mounts as they are outside a service's sandbox, in which those that existed at its start are read-only.
    pub fn of_host() -> Result<Self, Problem> {
        Mounts::from_table("/proc/1/mountinfo")
    }

    fn from_table(path: &str) -> Result<Self, Problem> {
        let table = files::read(Path::new(path))?;
        Ok(Mounts(String::from_utf8_lossy(&table).into_owned()))
    }

    fn column(&self, field: usize) -> impl Iterator<Item = &str> {
        let lines = self.0.lines();
        lines.filter_map(move |line| line.split(' ').nth(field))
    }

    /// Whether the directory, or a part of it, is mounted somewhere. Links and mounts can change all of its path but its name.
    pub fn use_directory(&self, directory: &DirectoryPath) -> bool {
        let path = directory.to_string();
        let name = Path::new(&path).file_name();
        let is_of_another_cluster = |source: &Path| {
            let parsed = source.to_str().and_then(DirectoryPath::parse);
            parsed.is_some_and(|it| it.cluster_id() != directory.cluster_id())
        };
        self.column(SOURCE)
            .flat_map(|source| Path::new(source).ancestors())
            .any(|source| source.file_name() == name && !is_of_another_cluster(source))
    }

    /// The mounts through which pods can write to quorate's volumes.
    pub fn writable_volumes(&self) -> impl Iterator<Item = PodMount> {
        self.0.lines().filter_map(|line| {
            let field = |index| line.split(' ').nth(index);
            DirectoryPath::parse(field(SOURCE)?)?;
            let point = field(MOUNT_POINT)?;
            let (pod, _) = point.split_once("/volumes/kubernetes.io~local-volume/")?;
            let (_, pod_uid) = pod.rsplit_once("/pods/")?;
            field(OPTIONS)?.starts_with("rw").then(|| PodMount {
                pod_uid: pod_uid.to_owned(),
                point: unescaped(point),
            })
        })
    }

    /// Where a CSI driver has mounted a PersistentVolume for a pod, under any root directory of the kubelet.
    pub fn of_driver(&self, pod_uid: &str, volume: &str) -> Option<PathBuf> {
        let end = format!("/pods/{pod_uid}/volumes/kubernetes.io~csi/{volume}/mount");
        let found = self.column(MOUNT_POINT).find(|it| it.ends_with(&end))?;
        Some(unescaped(found))
    }
}

fn unescaped(point: &str) -> PathBuf {
    point.replace("\\040", " ").into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volumes::testing::{CLUSTER, UID};

    #[test]
    fn a_directory_is_used_if_any_part_of_it_is_mounted() {
        let path = format!("/data/{CLUSTER}/{UID}");
        let directory = DirectoryPath::parse(&path).unwrap();
        for (source, is_used) in [
            (path.clone(), true),
            (format!("/{UID}/sub/path"), true),
            (format!("{path}.{CLUSTER}"), false),
            (format!("/data/01JB0000000000000000000009/{UID}"), false),
            ("/".to_owned(), false),
        ] {
            let mounts = Mounts(format!("9 1 8:1 {source} /mnt rw - ext4 /dev/a rw\n"));
            assert_eq!(mounts.use_directory(&directory), is_used, "{source}");
        }
    }

    #[test]
    fn only_a_writable_mount_of_an_own_volume_counts_for_its_pod() {
        let point = "/k/pods/p/volumes/kubernetes.io~local-volume/v";
        let own = format!("/{CLUSTER}/{UID}");
        for (source, at, options, counts) in [
            (own.as_str(), point, "rw,relatime", true),
            (own.as_str(), point, "ro,relatime", false),
            (own.as_str(), "/mnt", "rw", false),
            ("/disks/a", point, "rw", false),
        ] {
            let mounts = Mounts(format!(
                "9 1 8:1 {source} {at} {options} - ext4 /dev/a rw\n"
            ));
            let expected = counts.then(|| PodMount {
                pod_uid: "p".to_owned(),
                point: point.into(),
            });
            assert_eq!(mounts.writable_volumes().next(), expected, "{source} {at}");
        }
    }

    #[test]
    fn the_mount_of_a_driver_is_found_by_pod_and_volume() {
        let point = "/k/pods/p/volumes/kubernetes.io~csi/v/mount";
        let mounts = Mounts(format!("9 1 8:1 / {point} rw - ext4 /dev/a rw\n"));
        assert_eq!(mounts.of_driver("p", "v"), Some(point.into()));
        assert_eq!(mounts.of_driver("q", "v"), None);
    }
}
