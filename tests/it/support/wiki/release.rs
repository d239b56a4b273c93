//! Builds installers of the wiki, in the storage that all hosts share. The host that builds them gets nothing installed.

use crate::support::fleets::FORM;
use crate::support::timing::timed;
use anyhow::{Context, Result};
use quorate_tests::kit;
use quorate_tests::lab::{Host, Lab, Output};
use quorate_tests::product::packages::{Packages, packages, root};
use quorate_tests::product::vendor::{add_downloads, write_cluster_file};
use std::fs;
use std::path::{Path, PathBuf};

/// The image of all the wiki's pods. It has a shell, `httpd`, `wget` and `nc`.
pub const IMAGE: &str = "docker.io/library/busybox:lab";
const SOURCE: &str = "tests/it/support/wiki/source";
const BUILD: &str = r#"trap 'rm -r artifacts coordinator' EXIT
dpkg-deb --extract artifacts/coordinator.deb coordinator
export PATH=$PWD/coordinator/usr/bin:$PATH
[ -e ../vendor.key ] || quorate installer key -o ../vendor.key
sed -i "s/^version: .*/version: $version/" installer.yaml chart/Chart.yaml
quorate installer build -f installer.yaml --key ../vendor.key -o "../$file" --offline artifacts"#;

/// A version of the wiki. Paths are relative to the vendor's directory, which has `installer.yaml`, `cluster.yaml`, `chart/` and `artifacts/`.
pub struct Release {
    pub version: String,
    source: PathBuf,
    helm: &'static str,
    /// The default is the packages under test.
    packages: Option<Packages>,
    files: Vec<(String, Vec<u8>)>,
}

impl Release {
    pub fn new(version: &str) -> Self {
        Release {
            version: version.to_owned(),
            source: root().join(SOURCE),
            helm: "4.2",
            packages: None,
            files: Vec::new(),
        }
    }

    /// Takes `installer.yaml` and `chart/` from another directory.
    pub fn with_source(self, source: PathBuf) -> Self {
        Release { source, ..self }
    }

    pub fn with_helm(self, helm: &'static str) -> Self {
        Release { helm, ..self }
    }

    /// These packages build the installer and are shipped in it, such as those of [`released_packages`](crate::support::fleets::released_packages).
    pub fn with_packages(self, packages: Packages) -> Self {
        let packages = Some(packages);
        Release { packages, ..self }
    }

    /// Adds a file, or replaces it.
    pub fn with_file(mut self, path: &str, content: impl Into<Vec<u8>>) -> Self {
        self.files.push((path.to_owned(), content.into()));
        self
    }

    pub fn file(&self) -> String {
        format!("wiki-{}.run", self.version)
    }

    pub fn is_built(&self, lab: &Lab) -> bool {
        lab.storage().join(self.file()).exists()
    }

    /// Returns the file's name. A version is built once, and a kept lab keeps its file.
    pub fn installer(&self, lab: &Lab) -> Result<String> {
        let file = self.file();
        if !self.is_built(lab) {
            timed(&file, || {
                let output = self.try_build(lab)?;
                println!("{}", output.printed());
                output.or_fail("the build").map(drop)
            })?;
        }
        Ok(file)
    }

    /// Returns what `quorate installer build` has printed, whether it succeeds or fails.
    pub fn try_build(&self, lab: &Lab) -> Result<Output> {
        let host = lab.all().into_iter().rfind(Host::running);
        let host = host.context("no host")?;
        let inside = format!("{}/build", Lab::STORAGE);
        let outside = lab.storage().join("build");
        host.ok(["rm", "-rf", &inside])?;
        host.push_dir(&self.source, &inside)?;
        let kubernetes = kit::folder()?;
        write_cluster_file(&kubernetes, "ingress: traefik\n", &outside)?;
        self.gather_artifacts(&kubernetes, &outside.join("artifacts"))?;
        for (path, content) in &self.files {
            replace(&outside.join(path), content)?;
        }
        let variables = format!("version={}; file={}", self.version, self.file());
        let script = format!("cd {inside}; {variables}; {BUILD}");
        host.run_within(FORM, ["sh", "-ec", &script])
    }

    fn gather_artifacts(&self, kubernetes: &Path, artifacts: &Path) -> Result<()> {
        let (shipped, traefik) = match &self.packages {
            Some(given) => (given, kit::traefik::released_image()?),
            None => (packages()?, kit::traefik::image()?),
        };
        fs::create_dir(artifacts)?;
        add_downloads(kubernetes, &[traefik], artifacts)?;
        fs::copy(&shipped.agent, artifacts.join("agent.deb"))?;
        fs::copy(&shipped.coordinator, artifacts.join("coordinator.deb"))?;
        fs::copy(kit::helm(self.helm)?, artifacts.join("helm"))?;
        pack_image(&artifacts.join("wiki.tar"))
    }
}

/// An artifact is a link into the cache, which must not change.
fn replace(file: &Path, content: &[u8]) -> Result<()> {
    if file.exists() {
        fs::remove_file(file)?;
    }
    fs::create_dir_all(file.parent().context("no directory")?)?;
    fs::write(file, content).with_context(|| file.display().to_string())
}

/// Upstream's busybox has a /tmp, and the lab's has none.
fn pack_image(archive: &Path) -> Result<()> {
    let top = tempfile::tempdir()?;
    fs::create_dir(top.path().join("tmp"))?;
    kit::image::pack(IMAGE, &[&kit::busybox()?, top.path()], &["sh"], archive)
}
