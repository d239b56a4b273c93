//! Recognizes Helm charts, and finds the artifact that holds an add-on.

use crate::spec::addons::{Location, Source};
use flate2::read::GzDecoder;
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::{ArtifactKind, ArtifactRef};
use serde::Deserialize;
use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Far more than a chart unpacks to. An image archive is not read to its end.
const MAX_UNPACKED_BYTES: u64 = 64 * 1024 * 1024;

#[derive(Deserialize)]
pub struct Metadata {
    pub name: String,
    pub version: String,
}

/// `None` if the file is not a chart archive.
pub fn inspect(path: &Path) -> Option<Metadata> {
    let unpacked = GzDecoder::new(File::open(path).ok()?).take(MAX_UNPACKED_BYTES);
    let mut archive = tar::Archive::new(unpacked);
    let is_metadata = |path: &Path| {
        path.ends_with("Chart.yaml") && path.iter().filter(|it| *it != ".").count() == 2
    };
    let mut entries = archive.entries().ok()?.map_while(Result::ok);
    let entry = entries.find(|it| it.path().is_ok_and(|it| is_metadata(&it)))?;
    serde_saphyr::from_str(&std::io::read_to_string(entry.take(MAX_MESSAGE_BYTES as u64)).ok()?)
        .ok()
}

/// A URL is found by its digest, and a chart by its name and version. Of several, the newest one wins.
pub fn find_addon<'a>(all: &'a [ArtifactRef], source: &Source) -> Option<&'a ArtifactRef> {
    let holds = |it: &&ArtifactRef| match &source.location {
        Location::Path(_) => false,
        Location::Url { digest, .. } => it.digest == *digest,
        Location::Repository { version, .. } | Location::Registry { version, .. } => {
            it.kind() == ArtifactKind::Chart
                && it.package == source.base_name()
                && it.version.trim_start_matches('v') == version.trim_start_matches('v')
        }
    };
    all.iter().filter(holds).max_by_key(|it| it.sequence)
}
