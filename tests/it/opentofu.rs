//! The OpenTofu module and its examples, without hosts.

use anyhow::{Result, ensure};
use quorate_tests::kit::opentofu;
use std::process::Command;

pub fn the_examples_are_valid_and_the_module_keeps_its_order() -> Result<()> {
    let folder = opentofu::folder(&[
        "terraform-provider-aws=6.46.0",
        "terraform-provider-google=7.33.0",
    ])?;
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/opentofu/check.sh");
    let status = Command::new("timeout")
        .args(["600", "bash", script])
        .arg(folder)
        .status()?;
    ensure!(status.success(), "{script}: {status}");
    Ok(())
}
