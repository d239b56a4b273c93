//! OpenTofu and its providers, from conda-forge.

use super::conda;
use crate::lab::cache;
use anyhow::Result;
use std::path::PathBuf;

/// A directory with `bin/tofu`, and with `plugins` that the module needs and those of these packages.
pub fn folder(providers: &[&str]) -> Result<PathBuf> {
    let mut packages = vec!["opentofu=1.11.5", "terraform-provider-external=2.4.0"];
    packages.extend_from_slice(providers);
    let folder = cache::folder("opentofu", &packages, |folder| {
        conda::install(&folder.join("prefix"), &packages)?;
        // The providers are packaged under Terraform's names.
        let under = |name: &str| folder.join("prefix/plugins").join(name);
        Ok(std::fs::rename(
            under("registry.terraform.io"),
            under("registry.opentofu.org"),
        )?)
    })?;
    Ok(folder.join("prefix"))
}
