//! The packages that an upgrade of quorate installs.

use crate::bundle::LocalArtifact;
use crate::failure::{Failure, Outcome};
use quorate_artifacts::compare_versions;
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{ArtifactRef, Code, Problem};
use std::collections::BTreeSet;
use std::path::PathBuf;

pub struct Packages {
    pub version: String,
    pub files: Vec<LocalArtifact>,
}

impl Packages {
    pub fn read(paths: &[PathBuf]) -> Outcome<Self> {
        let files = paths.iter().cloned().map(LocalArtifact::of_file);
        let files = files.collect::<Result<Vec<_>, _>>()?;
        let versions = |package: &str| {
            let own = files.iter().filter(|file| file.artifact.package == package);
            BTreeSet::from_iter(own.map(|file| file.artifact.version.clone()))
        };
        let agents = versions(AGENT_PACKAGE);
        let coordinators = versions(PACKAGE);
        match agents.first().cloned() {
            Some(version) if agents.len() == 1 && agents == coordinators => {
                Ok(Packages { version, files })
            }
            Some(_) | None => Err(Failure::usage(
                "the files must be quorate-agent and quorate-coordinator in one version",
                "quorate coordinator upgrade ./quorate-*_VERSION_*.deb",
            )),
        }
    }

    /// A machine that enrolls or returns later takes the newest artifact, which must be the admin's file.
    pub fn check_rivals(&self, stored: &[ArtifactRef]) -> Result<(), Problem> {
        let is_rival = |artifact: &&ArtifactRef| {
            [AGENT_PACKAGE, PACKAGE].contains(&artifact.package.as_str())
                && compare_versions(&artifact.version, &self.version).is_ge()
                && self
                    .files
                    .iter()
                    .all(|file| file.artifact.digest != artifact.digest)
        };
        stored.iter().find(is_rival).map_or(Ok(()), |rival| {
            let what = format!(
                "the artifacts have another {} {}, which could be installed instead",
                rival.package, rival.version
            );
            Err(Problem::new(Code::RefusedCoordinators, what)
                .at(&rival.name)
                .next(format!(
                    "pass that file to the command, or: quorate artifacts remove {}",
                    rival.digest
                )))
        })
    }
}
