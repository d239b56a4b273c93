//! The packages that an upgrade of quorate installs.

use crate::bundle::LocalArtifact;
use crate::failure::{Failure, Outcome};
use quorate_artifacts::compare_versions;
use quorate_proto::coordinators::{BRIDGE, PACKAGE};
use quorate_proto::environment;
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{ArtifactRef, Code, Problem};
use quorate_system::files;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

pub struct Packages {
    pub version: String,
    pub files: Vec<LocalArtifact>,
}

pub fn is_bridge(artifact: &ArtifactRef) -> bool {
    artifact.package == AGENT_PACKAGE && artifact.version.ends_with(BRIDGE)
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

    /// An upgrade of agents takes the newest artifact, which must be the admin's file.
    pub fn check_rivals(&self, stored: &[ArtifactRef]) -> Result<(), Problem> {
        let is_rival = |artifact: &&ArtifactRef| {
            [AGENT_PACKAGE, PACKAGE].contains(&artifact.package.as_str())
                && !is_bridge(artifact)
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

    /// Copies of the agent's packages that depend on the coordinator's. They last as long as the directory.
    pub fn bridges(&self) -> Result<(TempDir, Vec<LocalArtifact>), Problem> {
        let folder = tempfile::tempdir()
            .map_err(|error| files::problem("write", &std::env::temp_dir(), &error))?;
        let version = &self.version;
        let mut bridges = Vec::new();
        for agent in self
            .files
            .iter()
            .filter(|file| file.artifact.package == AGENT_PACKAGE)
        {
            let tree = folder
                .path()
                .join(format!("{AGENT_PACKAGE}-bridge-{}", bridges.len()));
            let control = tree.join("DEBIAN/control");
            let bridge = tree.with_extension("deb");
            dpkg_deb(&["--raw-extract"], &agent.path, &tree)?;
            let text = files::read_text(&control)?
                .replace(
                    &format!("\nVersion: {version}\n"),
                    &format!("\nVersion: {version}{BRIDGE}\n"),
                )
                .replace(
                    "\nDepends: ",
                    &format!("\nDepends: {PACKAGE} (>= {version}), "),
                );
            files::write_atomic(&control, text.as_bytes(), 0o644)?;
            dpkg_deb(
                &["--root-owner-group", "-Zgzip", "-z1", "--build"],
                &tree,
                &bridge,
            )?;
            bridges.push(LocalArtifact::of_file(bridge)?);
        }
        Ok((folder, bridges))
    }
}

fn dpkg_deb(options: &[&str], from: &Path, to: &Path) -> Result<(), Problem> {
    let output = environment::command("dpkg-deb")
        .args(options)
        .arg("--")
        .args([from, to])
        .output();
    let output = output.map_err(|error| files::problem("run", Path::new("dpkg-deb"), &error))?;
    output.status.success().then_some(()).ok_or_else(|| {
        Problem::new(
            Code::ArtifactUnreadable,
            "cannot repack the agent's package",
        )
        .at(from.display().to_string())
        .because(String::from_utf8_lossy(&output.stderr).trim())
        .next("download the package again, or set TMPDIR to a directory with more room")
    })
}
