//! Builds the installer of a wiki without data.

use crate::support::wiki::{FIRST_VERSION, Release};
use anyhow::Result;
use quorate_tests::lab::Lab;
use quorate_tests::product::packages::root;
use std::path::PathBuf;

pub use crate::support::wiki::release::IMAGE;

const OWN_SOURCE: &str = "tests/it/three_control_planes/installer/visitors/wiki";

/// Returns the file's name. A kept lab keeps the file.
pub fn installer(lab: &Lab) -> Result<String> {
    let source =
        std::env::var_os("QUORATE_WIKI").map_or_else(|| root().join(OWN_SOURCE), PathBuf::from);
    let release = Release::new(FIRST_VERSION).with_source(source);
    release.with_helm("3.19").installer(lab)
}
