//! Reads what is quick to read about volumes. It blocks.

use crate::host::files;
use crate::paths::Paths;
use crate::volumes::directories;
use crate::volumes::levels::{Levels, Sharers, free_bytes};
use quorate_proto::v1::{FileSystem, PathContent, VolumeDirectory, VolumePath};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The daemon's sandbox has its own.
const PRIVATE: [&str; 2] = ["/tmp", "/var/tmp"];

#[derive(Default)]
pub struct Roots {
    pub directories: Vec<VolumeDirectory>,
    /// By root.
    pub file_systems: BTreeMap<String, FileSystem>,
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
        let disk = file_system(paths, &paths.at(root));
        found.file_systems.extend(disk.map(|it| (root.clone(), it)));
    }
    Some(found)
}

pub fn paths(paths: &Paths, watched: &[String]) -> Vec<VolumePath> {
    let view = |path: &String| {
        let place = is_visible(paths, path).then(|| paths.at(path));
        VolumePath {
            path: path.clone(),
            content: place.as_deref().map(content).unwrap_or_default().into(),
            used_bytes: None,
            file_system: place.and_then(|it| file_system(paths, &it)),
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

fn file_system(paths: &Paths, path: &Path) -> Option<FileSystem> {
    let folder = files::nearest_existing(path.to_owned());
    let sharers = Sharers::of(paths, folder.metadata().ok()?.dev());
    let disk = rustix::fs::statvfs(&folder).ok()?;
    let levels = Levels::of(paths, sharers, &disk);
    let used = disk.f_blocks.saturating_sub(disk.f_bfree);
    Some(FileSystem {
        used_bytes: used.saturating_mul(disk.f_frsize),
        free_bytes: free_bytes(&disk),
        holds_etcd: sharers.etcd,
        floor_bytes: levels.floor,
        low_bytes: levels.low,
        reserve_bytes: levels.reserve,
        // Some file systems count no inodes.
        out_of_inodes: disk.f_files > 0 && disk.f_favail == 0,
    })
}
