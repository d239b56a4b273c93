//! Reads what is quick to read about volumes. It blocks.

use crate::etcd::standalone;
use crate::host::files;
use crate::instance::Instance;
use crate::kubeadm::etcd_manifest;
use crate::paths::Paths;
use crate::volumes::{directories, room};
use quorate_proto::v1::{FileSystem, PathContent, VolumeDirectory, VolumePath};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The daemon's sandbox has its own.
const PRIVATE: [&str; 2] = ["/tmp", "/var/tmp"];

#[derive(Default)]
pub struct Roots {
    pub directories: Vec<VolumeDirectory>,
    pub file_system: Option<FileSystem>,
}

/// `None` if a root cannot be read.
pub fn roots(paths: &Paths, roots: &[String]) -> Option<Roots> {
    let mut found = Roots::default();
    for root in roots {
        if !is_visible(paths, root) {
            return None;
        }
        let listed = directories::list(paths, root);
        let warn =
            |failure: &_| tracing::debug!(root, ?failure, "cannot list the directories of volumes");
        found.directories.extend(listed.inspect_err(warn).ok()?);
    }
    let first = roots.first();
    found.file_system = first.and_then(|root| file_system(&paths.at(root), &etcd_devices(paths)));
    Some(found)
}

pub fn paths(paths: &Paths, watched: &[String]) -> Vec<VolumePath> {
    let etcd = std::cell::LazyCell::new(|| etcd_devices(paths));
    let view = |path: &String| {
        let place = is_visible(paths, path).then(|| paths.at(path));
        VolumePath {
            path: path.clone(),
            content: place.as_deref().map(content).unwrap_or_default().into(),
            used_bytes: None,
            file_system: place.and_then(|it| file_system(&it, &etcd)),
        }
    };
    watched.iter().map(view).collect()
}

/// False if it is in a private directory, or behind a link that leads nowhere and so may lead there.
fn is_visible(paths: &Paths, path: &str) -> bool {
    let place = paths.at(path);
    let nearest = place.ancestors().find(|it| it.symlink_metadata().is_ok());
    let Some(resolved) = nearest.and_then(|it| it.canonicalize().ok()) else {
        return false;
    };
    let is_private = |it: &Path| {
        PRIVATE
            .iter()
            .any(|private| it.starts_with(paths.at(private)))
    };
    !is_private(&place) && !is_private(&resolved)
}

fn content(path: &Path) -> PathContent {
    let first = path.read_dir().and_then(|mut entries| {
        let found = entries.find(|it| !it.as_ref().is_ok_and(|it| it.file_name() == "lost+found"));
        found.transpose()
    });
    match first.map_err(|error| error.kind()) {
        Ok(Some(_)) => PathContent::Data,
        Ok(None) => PathContent::Empty,
        // A hostPath volume can be one file.
        Err(ErrorKind::NotADirectory) if path.exists() => PathContent::Data,
        Err(ErrorKind::NotFound | ErrorKind::NotADirectory) => PathContent::Absent,
        Err(_) => PathContent::Unspecified,
    }
}

fn file_system(path: &Path, etcd_devices: &[u64]) -> Option<FileSystem> {
    let folder = files::nearest_existing(path.to_owned());
    Some(FileSystem {
        holds_etcd: etcd_devices.contains(&folder.metadata().ok()?.dev()),
        ..room::file_system(&rustix::fs::statvfs(&folder).ok()?)
    })
}

/// The devices that hold etcd's data: for a control plane's member, a standalone member, and a member of the coordinators' etcd.
fn etcd_devices(paths: &Paths) -> Vec<u64> {
    let manifest = std::fs::read_to_string(paths.etcd_manifest()).ok();
    let of_pod = manifest.and_then(|it| etcd_manifest::data_dir(&it).ok());
    let standalone = [paths, &paths.of(Instance::Coordinator)].map(standalone::data_folder);
    let folders = standalone.into_iter().chain(of_pod.map(|it| paths.at(&it)));
    let members = folders.filter_map(|it| it.join("member").metadata().ok());
    members.map(|it| it.dev()).collect()
}
