//! Debian's releases, and the mirror that they come from.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::machine;

/// A Debian release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Debian {
    /// Debian 11, for older versions of single programs.
    Bullseye,
    /// Debian 12.
    Bookworm,
    /// Debian 13.
    Trixie,
    /// Debian 14, for newer versions of single programs.
    Forky,
}

impl Debian {
    pub(super) fn codename(self) -> &'static str {
        match self {
            Debian::Bullseye => "bullseye",
            Debian::Bookworm => "bookworm",
            Debian::Trixie => "trixie",
            Debian::Forky => "forky",
        }
    }
}

/// `QUORATE_LAB_MIRROR`, or the Debian archive in the machine's apt sources.
pub(super) fn mirror() -> Result<String> {
    if let Ok(mirror) = std::env::var("QUORATE_LAB_MIRROR") {
        return Ok(mirror);
    }
    let list = ["indextargets", "--format", "$(REPO_URI)", "Label: Debian"];
    let mut uris = machine::run("apt-get", list)?;
    if uris.is_empty() {
        // apt knows a source's label only once it has its index. Another source that fails does not matter.
        machine::output(Command::new("apt-get").args(["--quiet", "update"]), &[])?;
        uris = machine::run("apt-get", list)?;
    }
    // Debian's cloud images name a file that lists the mirrors.
    if let Some(file) = uris
        .lines()
        .next()
        .and_then(|it| it.strip_prefix("mirror+file:"))
    {
        uris = fs::read_to_string(file.trim_end_matches('/')).with_context(|| file.to_owned())?;
    }
    let lines = uris.lines().filter(|line| !line.starts_with('#'));
    let first = lines.flat_map(str::split_whitespace).next();
    let missing = "the machine's apt sources name no Debian mirror; set QUORATE_LAB_MIRROR to one";
    Ok(first.context(missing)?.trim_end_matches('/').to_owned())
}
