//! Reports the cluster's certificates on this node. A file is parsed only when it changes; otherwise a report costs one `stat` per file.

mod inspect;
mod locations;

use crate::paths::Paths;
use locations::Source;
use quorate_proto::v1::CertificateInfo;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// Identifies a version of a file: inode, modification time and size.
type Stamp = (u64, i64, i64, u64);

/// For each certificate file, the stamps of the file, its key and its CA, and the cached result.
#[derive(Debug, Default)]
pub struct CertificateCache {
    cached: BTreeMap<PathBuf, (Vec<Option<Stamp>>, Option<CertificateInfo>)>,
}

impl CertificateCache {
    pub fn view(&mut self, paths: &Paths) -> Vec<CertificateInfo> {
        let sources = locations::node_sources(paths);
        self.cached
            .retain(|path, _| sources.iter().any(|it| it.path == *path));
        sources
            .iter()
            .filter_map(|source| self.info_of(source))
            .collect()
    }

    /// Returns `None` if the file does not exist or has no certificate of its own.
    fn info_of(&mut self, source: &Source) -> Option<CertificateInfo> {
        let stamps: Vec<Option<Stamp>> = source.inputs().into_iter().map(stamp).collect();
        if stamps.first().copied().flatten().is_none() {
            self.cached.remove(&source.path);
            return None;
        }
        match self.cached.get(&source.path) {
            Some((cached, info)) if *cached == stamps => info.clone(),
            Some(_) | None => {
                let info = source.holds_certificate().then(|| inspect::inspect(source));
                self.cached
                    .insert(source.path.clone(), (stamps, info.clone()));
                info
            }
        }
    }
}

fn stamp(path: &std::path::Path) -> Option<Stamp> {
    let meta = fs::metadata(path).ok()?;
    Some((meta.ino(), meta.mtime(), meta.mtime_nsec(), meta.size()))
}

#[cfg(test)]
mod tests;
