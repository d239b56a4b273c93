//! The .debs under test: built once a test run, or given by `QUORATE_DEBS`.

use crate::lab::{Host, machine};
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

#[derive(Clone)]
pub struct Packages {
    pub agent: PathBuf,
    pub coordinator: PathBuf,
}

impl Packages {
    pub fn by_name(&self) -> [(&'static str, &Path); 2] {
        [
            ("quorate-agent", &self.agent),
            ("quorate-coordinator", &self.coordinator),
        ]
    }

    pub fn version(&self) -> Result<String> {
        let field = [Path::new("--field"), &self.agent, Path::new("Version")];
        Ok(machine::run("dpkg-deb", field)?.trim().to_owned())
    }

    /// Replaces the host's builds of this version. A test that has installed another version keeps it.
    pub fn replace_on(&self, host: &Host) -> Result<()> {
        let version = Some(self.version()?);
        let mut files = Vec::new();
        for (name, file) in self.by_name() {
            if host.package_version(name)? == version {
                files.push(file);
            }
        }
        match files.is_empty() {
            true => Ok(()),
            false => host.install_debs(&files),
        }
    }
}

/// Builds them with the same script that builds a release, in the profile that the tests are built in.
pub fn packages() -> Result<&'static Packages> {
    static BUILT: OnceLock<Result<Packages, String>> = OnceLock::new();
    let built = BUILT.get_or_init(|| build().map_err(|error| format!("{error:#}")));
    built
        .as_ref()
        .map_err(|error| anyhow::anyhow!("no packages to test: {error}"))
}

fn build() -> Result<Packages> {
    if let Some(folder) = std::env::var_os("QUORATE_DEBS") {
        return find(Path::new(&folder));
    }
    let mut build = build_command();
    build.args(["--of-tests", "yes"]);
    build_into(build, "deb-test")
}

/// Whether the packages under test are a debug build.
pub fn are_unoptimized() -> bool {
    std::env::var_os("QUORATE_UNOPTIMIZED").is_some()
}

/// The workspace's directory.
pub fn root() -> &'static Path {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    tests.parent().unwrap_or(tests)
}

/// Cargo's target directory.
pub fn target() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

pub(super) fn build_command() -> Command {
    let mut build = Command::new(root().join("packaging/build"));
    build.args(["--profile", "dev"]);
    // Remove the variables that Cargo sets for a test. A nested Cargo that saw them would rebuild everything.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            build.env_remove(&name);
        }
    }
    build
}

pub(super) fn build_into(mut build: Command, folder: &str) -> Result<Packages> {
    let out = target().join(folder);
    build.arg("--out").arg(&out);
    let status = build.status().context("cannot run packaging/build")?;
    if !status.success() {
        bail!("packaging/build failed: {status}");
    }
    find(&out)
}

/// The two packages in a folder.
pub fn find(folder: &Path) -> Result<Packages> {
    let files = machine::files(folder)?;
    let one = |prefix: &str| {
        let found = files.iter().filter(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.starts_with(prefix) && name.ends_with(".deb") && !name.contains("dbgsym")
        });
        let newest = found.max().cloned();
        newest.with_context(|| format!("no {prefix}*.deb in {}", folder.display()))
    };
    Ok(Packages {
        agent: one("quorate-agent_")?,
        coordinator: one("quorate-coordinator_")?,
    })
}
