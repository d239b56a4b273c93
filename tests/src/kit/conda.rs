//! Installs programs from conda-forge, with micromamba or, on a machine without it, with rattler from PyPI.

use crate::lab::{cache, machine};
use anyhow::{Context, Result};
use std::path::Path;
use std::process::Command;

const CHANNEL: &str = "conda-forge";
const RATTLER: &str = "py-rattler==0.30.2";
/// Debian's own, for which tests/run installs pip.
const PYTHON: &str = "/usr/bin/python3";

/// The programs end up in `prefix/bin`.
pub fn install(prefix: &Path, packages: &[&str]) -> Result<()> {
    let mut command = match machine::run("micromamba", ["--version"]) {
        Ok(_) => micromamba(prefix),
        Err(_) => rattler(prefix)?,
    };
    machine::finish(command.args(packages), &[])
        .map(drop)
        .with_context(|| format!("cannot install {packages:?} from {CHANNEL}"))
}

fn micromamba(prefix: &Path) -> Command {
    let mut command = Command::new("micromamba");
    command.args(["create", "--quiet", "--yes", "--override-channels"]);
    command.args(["--channel", CHANNEL, "--prefix"]).arg(prefix);
    command
}

fn rattler(prefix: &Path) -> Result<Command> {
    let library = cache::folder("rattler", &[RATTLER], |folder| {
        let mut pip = Command::new(PYTHON);
        pip.args(["-m", "pip", "install", "--quiet", RATTLER, "--target"]);
        machine::finish(pip.arg(folder), &[]).map(drop)
    })?;
    let mut command = Command::new(PYTHON);
    command.env("PYTHONPATH", library);
    command.args(["-c", include_str!("conda.py")]);
    command.arg(prefix).arg(CHANNEL);
    Ok(command)
}
