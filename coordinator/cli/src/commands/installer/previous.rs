//! The installer that customers have, which `installer build` compares with the new one.

use super::checks::{self, Finding};
use super::{image_ids, later_revision, samples};
use crate::bundle::LocalArtifact;
use crate::download::cache::Cache;
use crate::download::render::{self, Rendered};
use quorate_installer::{Installer, SigningKey, check_updates, parse_version};
use quorate_proto::v1::{ApplicationRelease, Code, Manifest, Problem};
use quorate_spec::{addons, file};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::path::Path;

/// The `sampleValues` of the new installer, by chart.
pub type Answers<'a> = BTreeMap<&'a str, &'a Map<String, Value>>;

#[derive(Clone, Copy, PartialEq)]
pub enum Revision {
    First,
    Later,
}

pub struct Previous {
    release: ApplicationRelease,
    artifacts: Vec<LocalArtifact>,
}

impl Previous {
    /// Fails unless the file is an intact installer of the same application and vendor.
    pub fn open(path: &Path, name: &str, key: &SigningKey) -> Result<Self, Problem> {
        const NEXT: &str = "pass the last published installer of this application to --previous, or leave the option out";
        let place = path.display().to_string();
        let Installer { release, offsets } =
            quorate_installer::open(path).map_err(|problem| problem.at(&place).next(NEXT))?;
        let wrong = |what: String| Problem::new(Code::InvalidInstaller, what).at(&place);
        if release.name != name {
            return Err(wrong(format!(
                "the previous installer is for the application {}, not for {name}",
                release.name
            ))
            .next(NEXT));
        }
        if release.vendor_key != key.public() {
            return Err(wrong("the previous installer is signed with another key, so its installations would refuse the new one".to_owned())
                .because(format!("it is signed with {}, and --key has {}", release.vendor_key, key.public()))
                .next("pass the key of the previous installer to --key, or another installer to --previous"));
        }
        let located = release.artifacts.iter().cloned().zip(offsets);
        let artifacts = located
            .map(|(artifact, offset)| LocalArtifact {
                artifact,
                path: path.to_owned(),
                offset,
            })
            .collect();
        Ok(Previous { release, artifacts })
    }

    /// A customer's answers outlast an update, so each chart gets the `sampleValues` of its successor.
    pub async fn render(
        &self,
        cache: &Cache<'_>,
        helm: &Path,
        answers: &Answers<'_>,
        revision: Revision,
    ) -> Result<Vec<Rendered>, Problem> {
        let unreadable = |cause: String| {
            Problem::new(Code::InvalidInstaller, "it cannot be read").because(cause)
        };
        let cluster = file::parse(&self.release.cluster_file)
            .map_err(|error| unreadable(error.to_string()))?;
        let written = &cluster.kubernetes.addons;
        let mut all = Vec::new();
        for at in 0..written.len() {
            all.push(addons::resolve(written, at, &self.release.attachments).map_err(unreadable)?);
        }
        for chart in &self.release.charts {
            match answers.get(chart.name.as_str()) {
                Some(answers) => all.extend(
                    samples::of(&self.release, chart, answers)
                        .map_err(unreadable)?
                        .addons(&[]),
                ),
                // The update leaves this chart alone, so its objects do not matter.
                None => all.push(Manifest {
                    name: chart.name.clone(),
                    ..Manifest::default()
                }),
            }
        }
        if revision == Revision::Later {
            for chart in all.iter_mut().filter_map(|addon| addon.chart.as_mut()) {
                later_revision::pretend(chart).map_err(|error| unreadable(error.to_string()))?;
            }
        }
        render::addons(cache, helm, &all, &cluster.version.unwrap_or_default()).await
    }

    /// Whether an installation of the previous version takes the new one as an update.
    pub fn check_version(&self, next: &ApplicationRelease) -> Option<Finding> {
        let old = &self.release.version;
        let (what, remedy) = if parse_version(&next.version) <= parse_version(old) {
            (
                format!(
                    "the version {} is not higher than the previous installer's, {old}",
                    next.version
                ),
                "raise version before you publish the file",
            )
        } else {
            check_updates(next, old).err()?;
            (
                format!(
                    "an installation of {old} refuses this file, because updatesFrom is {}",
                    next.updates_from
                ),
                "lower updatesFrom, or pass an installer of that version to --previous",
            )
        };
        Some(Finding::of_whole(
            format!("application {}", next.name),
            what,
            remedy,
        ))
    }

    /// Reads only the archives that share a tag with a new one.
    pub fn check_tags(&self, next: &[LocalArtifact]) -> Result<Vec<Finding>, Problem> {
        let old = image_ids::read(rivals(&self.artifacts, next))?;
        let new = image_ids::read(rivals(next, &self.artifacts))?;
        Ok(checks::of_tags(&old, &new))
    }
}

/// The artifacts in `own` that have a tag which `others` has in another archive.
fn rivals<'a>(
    own: &'a [LocalArtifact],
    others: &[LocalArtifact],
) -> impl Iterator<Item = &'a LocalArtifact> {
    own.iter().filter(move |LocalArtifact { artifact, .. }| {
        let differing = others
            .iter()
            .filter(|other| other.artifact.digest != artifact.digest);
        let mut tags = differing.flat_map(|other| &other.artifact.images);
        tags.any(|tag| artifact.images.contains(tag))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_installer::testing::{file, key};

    #[test]
    fn the_previous_file_is_an_older_one_of_the_same_application_and_key() {
        let release = |version: &str, updates_from: &str| ApplicationRelease {
            name: "wiki".to_owned(),
            version: version.to_owned(),
            updates_from: updates_from.to_owned(),
            ..ApplicationRelease::default()
        };
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        std::fs::write(&path, file(1, release("1.1.0", ""), &[])).unwrap();
        let refusal = |name, vendor| {
            Previous::open(&path, name, &key(vendor))
                .err()
                .unwrap()
                .what
        };
        assert!(refusal("shop", 1).contains("the application wiki"));
        assert!(refusal("wiki", 2).contains("another key"));
        let previous = Previous::open(&path, "wiki", &key(1)).unwrap();
        let warns = |(version, oldest)| previous.check_version(&release(version, oldest)).is_some();
        assert_eq!(
            [("1.2.0", "1.1.0"), ("1.1.0", ""), ("1.3.0", "1.2.0")].map(warns),
            [false, true, true]
        );
    }
}
