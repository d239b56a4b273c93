//! A digest of what a step installs and runs. Its pass holds for as long as that digest stays the same.

use super::test::Test;
use crate::lab::machine;
use crate::product::packages::{Packages, root};
use anyhow::{Context, Result};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// What any step may run or read, beside the packages and its own module.
const SHARED: [&str; 7] = [
    "tests/src",
    "tests/it/support",
    "tests/opentofu",
    "packaging",
    "docs/install.md",
    "docs/quick-start.md",
    "Cargo.lock",
];
/// The starts of the environment variables that choose what is tested.
const SETTINGS: [&str; 3] = ["QUORATE_KUBERNETES", "QUORATE_RELEASED", "QUORATE_FAULTS_"];
/// No step depends on these files of a package, which change with every commit and every edit of the manual.
const MANUALS: [&str; 2] = ["usr/share/doc/", "usr/share/man/"];

/// The part that all steps share.
pub(super) struct Fingerprints(Sha256);

impl Fingerprints {
    pub fn new(packages: &Packages) -> Result<Self> {
        let mut digest = Sha256::new();
        for package in [&packages.agent, &packages.coordinator] {
            add_package(&mut digest, package)?;
        }
        for path in SHARED {
            add_files(&mut digest, &root().join(path))?;
        }
        let variables = std::env::vars_os()
            .map(|(name, value)| format!("{}={}", name.to_string_lossy(), value.to_string_lossy()));
        let is_setting = |line: &String| SETTINGS.iter().any(|start| line.starts_with(start));
        for setting in BTreeSet::from_iter(variables.filter(is_setting)) {
            digest.update(setting);
        }
        Ok(Fingerprints(digest))
    }

    /// Adds the modules of the test, of the step and of the steps that it needs.
    pub fn of(&self, test: &Test, step: usize) -> Result<String> {
        let steps = &test.body.steps;
        let needs = steps[step].needs.iter().map(|need| steps[*need].path);
        let functions = needs.chain([test.path, steps[step].path]);
        let mut digest = self.0.clone();
        for module in BTreeSet::from_iter(functions.map(module_of)) {
            let folder = root().join("tests/it").join(module);
            add_files(&mut digest, &folder.with_extension("rs"))?;
            add_files(&mut digest, &folder)?;
        }
        Ok(hex::encode(&digest.finalize()[..8]))
    }
}

/// The module that holds a function's test, as a path below `tests/it`.
fn module_of(function: &str) -> String {
    let segments = Vec::from_iter(function.split("::").skip(1));
    let depth = segments.len().saturating_sub(1).min(2);
    segments[..depth].join("/")
}

/// The package lists the digest of each of its files. Its scripts and fields come from `packaging/`.
fn add_package(digest: &mut Sha256, package: &Path) -> Result<()> {
    let arguments = [Path::new("--info"), package, Path::new("md5sums")];
    for line in machine::run("dpkg-deb", arguments)?.lines() {
        if !MANUALS.iter().any(|folder| line.contains(folder)) {
            digest.update(line);
        }
    }
    Ok(())
}

/// Adds a file, or all files below a directory. A missing path adds nothing.
fn add_files(digest: &mut Sha256, path: &Path) -> Result<()> {
    if path.is_dir() {
        for entry in BTreeSet::from_iter(machine::files(path)?) {
            add_files(digest, &entry)?;
        }
    } else if path.is_file() {
        let content = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        digest.update(content);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_belongs_to_the_module_of_its_test() {
        assert_eq!(module_of("it::smoke::boots"), "smoke");
        assert_eq!(module_of("it::etcd::joins::dies"), "etcd/joins");
        assert_eq!(module_of("it::etcd::joins::storage::fills"), "etcd/joins");
    }
}
