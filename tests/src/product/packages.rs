//! The .debs under test: built once a test run, or given by `QUORATE_DEBS`.

use crate::lab::machine;
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

#[derive(Clone)]
pub struct Packages {
    pub agent: PathBuf,
    pub coordinator: PathBuf,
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
    build_into(build, "target/deb-test")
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
    let out = root().join(folder);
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
