//! What a vendor's build needs in a lab without internet access.

use super::kubernetes::with_lab_settings;
use super::packages::packages;
use crate::kit;
use crate::lab::apt::{self, Debian};
use anyhow::{Result, ensure};
use std::fs;
use std::path::{Path, PathBuf};

/// Creates the folder `artifacts` with quorate's packages, and with what [`add_downloads`] adds.
pub fn gather_artifacts(kubernetes: &Path, more: &[PathBuf], artifacts: &Path) -> Result<()> {
    fs::create_dir(artifacts)?;
    add_downloads(kubernetes, more, artifacts)?;
    fs::copy(&packages()?.agent, artifacts.join("agent.deb"))?;
    fs::copy(&packages()?.coordinator, artifacts.join("coordinator.deb"))?;
    Ok(())
}

/// Adds all that a build would download but Helm and the application's images, and the files of the folders `more`.
pub fn add_downloads(kubernetes: &Path, more: &[PathBuf], artifacts: &Path) -> Result<()> {
    let debs = kit::containerd::with_packages(&["haproxy", "keepalived", "etcd-server"])?;
    let folders = [
        kubernetes.join("bin"),
        kubernetes.join("images"),
        kit::busybox_image()?,
        debs,
        kit::nftables()?,
        // The hosts have it already, but the build cannot know that.
        apt::alone(&[Debian::Bookworm], &["iptables"])?,
    ];
    for folder in folders.iter().chain(more) {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let from = entry.path();
            let to = artifacts.join(entry.file_name());
            // A copy over a link would change the cache.
            ensure!(!to.exists(), "{} is there twice", to.display());
            fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop))?;
        }
    }
    Ok(())
}

/// Writes an installer's `cluster.yaml` with the lab's pod network and these further `fields`.
pub fn write_cluster_file(kubernetes: &Path, fields: &str, folder: &Path) -> Result<()> {
    let version = kit::version(kubernetes)?;
    let text = format!("version: {version}\n{fields}kubernetes:\n  addons: [cni.yaml]\n");
    fs::write(folder.join("cluster.yaml"), with_lab_settings(&text)?)?;
    Ok(fs::write(folder.join("cni.yaml"), kit::POD_NETWORK)?)
}
