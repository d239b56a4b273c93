//! Recognizes Helm charts, and finds the artifact that holds an add-on.

use quorate_proto::v1::{ArtifactKind, ArtifactRef};
use quorate_spec::addons::{Location, Source};
use quorate_spec::charts;
use serde::Deserialize;
use std::fs::File;
use std::path::Path;

#[derive(Deserialize)]
pub struct Metadata {
    pub name: String,
    pub version: String,
}

/// `None` if the file is not a chart archive.
pub fn inspect(path: &Path) -> Option<Metadata> {
    let metadata = charts::file(File::open(path).ok()?, |it| it == "Chart.yaml")?;
    quorate_proto::yaml::from_str(str::from_utf8(&metadata).ok()?).ok()
}

/// A URL is found by its digest, and a chart by its name and version. Of several, the newest one wins.
pub fn find_addon<'a>(all: &'a [ArtifactRef], source: &Source) -> Option<&'a ArtifactRef> {
    let holds = |it: &&ArtifactRef| match &source.location {
        Location::Path(_) => false,
        Location::Url { digest, .. } => it.digest == *digest,
        Location::Repository { version, .. } | Location::Registry { version, .. } => {
            it.kind() == ArtifactKind::Chart
                && has_name(it, source)
                && it.version.trim_start_matches('v') == version.trim_start_matches('v')
        }
    };
    all.iter().filter(holds).max_by_key(|it| it.sequence)
}

/// A pushed chart has only its own repository's name. Otherwise a push token could replace any add-on.
fn has_name(chart: &ArtifactRef, source: &Source) -> bool {
    match (&chart.pushed, &source.location) {
        (None, _) => chart.package == source.base_name(),
        (Some(pushed), Location::Registry { repository, .. }) => {
            pushed.chart_repositories.contains(repository)
        }
        (Some(_), _) => false,
    }
}
